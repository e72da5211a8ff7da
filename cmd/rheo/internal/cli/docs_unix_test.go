//go:build unix

package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/docpages"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/filestore"
)

const docsRoot = "../../../.."

// docCommandsNotRun matches the commands of the docs that TestDocsCommandsRun leaves out. TestDocsCommandsExist and internal/tests/archtest
// still check their flags, targets and packages.
var docCommandsNotRun = regexp.MustCompile(strings.Join([]string{
	`^(cd \S+ && )?(\w+=(\S+|\$\(.*\)) )*(go|make|git|bash) `, // build or change a project
	`\brheo .*(\bdashboard|\btail|--watch|--web)\b`,           // run until Ctrl-C
	`\brheo .*\b(bench|prove)\b`,                              // take long
	`^(measure|compare)\b`,                                    // run the benchmarks
	`^docker `,                                                // needs a container engine
	`^goose `,                                                 // is not a dependency of this project
	`^curl `,                                                  // needs the service of the reader
}, "|"))

// TestDocsCommandsRun runs the commands of each page in order, in a directory of its own. docs/design/repository.md has the rules.
func TestDocsCommandsRun(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, page := range docpages.Read(t, docsRoot) {
		commands := slices.DeleteFunc(page.Commands(), func(c docpages.Command) bool { return docCommandsNotRun.MatchString(c.Text) })
		if len(commands) == 0 {
			continue
		}
		t.Run(page.Path, func(t *testing.T) {
			t.Parallel()
			shell := newDocShell(t)
			for _, command := range commands {
				output, err := shell.runLine(t, command.Text)
				if err != nil {
					t.Fatalf("%s: %v\n%s\nEach command of a page must succeed without a question. It finds the store that fillDocShop makes, and "+
						"what earlier commands of the page have left. If a test cannot run it, add it to docCommandsNotRun.", command.Text, err, output)
				}
				if !maskNumbers(output).HasExcerpt(maskNumbers(command.Output)) {
					t.Errorf("%s prints\n%s\nbut the page shows\n%s\nNumbers may differ, and a line \"...\" stands for other lines.",
						command.Text, output, command.Output)
				}
			}
		})
	}
}

// maskNumbers hides durations, and numbers other than 0.
func maskNumbers(output string) docpages.Text {
	return docpages.NewText(regexp.MustCompile(`([\d.]+([mµ]?s|m|h|d))+|\d([.,]?\d)+|[1-9]`).ReplaceAllString(output, "N"))
}

// docShell is the terminal of somebody who reads a page.
type docShell struct {
	dir     string
	exports string
	urls    map[string]string // of test servers, by scheme
}

func newDocShell(t *testing.T) *docShell {
	t.Helper()
	dir, bin := t.TempDir(), t.TempDir()
	program, errProgram := os.Executable()
	sources, errSources := filepath.Abs(docsRoot + "/cmd") // the command-line guide reads the earthquakes there
	store := filestore.New(filepath.Join(dir, "shop-data"), nil)
	err := errors.Join(errProgram, errSources,
		os.Symlink(program, filepath.Join(bin, "rheo")), os.Symlink(sources, filepath.Join(dir, "cmd")),
		fillDocShop(t.Context(), store), store.Close())
	if err != nil {
		t.Fatal(err)
	}
	exports := "export RHEO_STORE=file:shop-data GORACE=atexit_sleep_ms=0 PATH='" + bin + "':$PATH\n"
	return &docShell{dir: dir, exports: exports, urls: map[string]string{}}
}

// runLine runs a line with bash. The URL of a database leads to a test server.
func (s *docShell) runLine(t *testing.T, line string) (string, error) {
	t.Helper()
	line = regexp.MustCompile(`'\w+://[^']*'|\w+://\S*`).ReplaceAllStringFunc(line, func(url string) string {
		scheme, _, _ := strings.Cut(strings.Trim(url, "'"), ":")
		if newStores[scheme] == nil {
			t.Fatalf("%s: newStores has no server for %s", line, scheme)
		}
		if s.urls[scheme] == "" {
			s.urls[scheme] = "'" + newStores[scheme](t) + "'"
		}
		return s.urls[scheme]
	})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-e", "-o", "pipefail", "-c", s.exports+line)
	cmd.Dir, cmd.SysProcAttr = s.dir, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	output, err := cmd.CombinedOutput()
	if strings.HasPrefix(line, "export ") {
		s.exports += line + "\n"
	}
	return string(output), err
}

// fillDocShop creates the stream orders with the events o-1 to o-40, one each hour from 14 March 2026 on. In the group billing, o-17 to
// o-19 are dead letters, o-39 and o-40 wait for a retry, and the others are finished.
func fillDocShop(ctx context.Context, store rheo.Store) error {
	orders, err := rheo.New(store, &rheo.Options{Logger: slog.New(slog.DiscardHandler)}).EnsureStream(ctx, "orders", nil)
	if err != nil {
		return err
	}
	billing, err := orders.EnsureGroup(ctx, "billing", &rheo.GroupConfig{Ordering: rheo.OrderingNone})
	if err != nil {
		return err
	}
	events, results := make([]rheo.Event, 40), make(rheo.BatchErrors, 40)
	for i := range events {
		events[i] = rheo.Event{
			ID: fmt.Sprint("o-", i+1), Type: "order.placed", Key: fmt.Sprint("customer-", i%10),
			Timestamp: time.Date(2026, time.March, 14, i, 0, 0, 0, time.UTC), Payload: rheo.JSON(map[string]int{"total": 10 * i}),
		}
		switch events[i].ID {
		case "o-17", "o-18", "o-19":
			results[i] = rheo.Reject(errors.New("no such customer"))
		case "o-39", "o-40":
			results[i] = rheo.RetryAfter(time.Hour, errors.New("card service: connection refused"))
		}
	}
	if _, err := orders.Append(ctx, events...); err != nil {
		return err
	}
	receiver := rheo.NewReceiver(billing, nil)
	defer receiver.Close()
	deliveries, err := receiver.Receive(ctx, len(events))
	if err != nil {
		return err
	}
	return receiver.Settle(ctx, results, deliveries...)
}

// TestDocsCommandsExist checks the names of commands and flags, also in sentences and tables.
func TestDocsCommandsExist(t *testing.T) {
	t.Parallel()
	for _, page := range docpages.Read(t, docsRoot) {
		for _, words := range listDocCommands(page) {
			if err := checkDocCommand(words); err != nil {
				t.Errorf("%s: rheo %s: %v", page.Path, strings.Join(words, " "), err)
			}
		}
	}
	for _, wrong := range []string{"lags", "group infos a b", "--store a lag --colour", "jobs shows ID", "jobs exports --state failed"} {
		if checkDocCommand(strings.Fields(wrong)) == nil {
			t.Errorf("rheo %s passes the check", wrong)
		}
	}
}

// listDocCommands returns the arguments of each call of rheo on a page.
func listDocCommands(page docpages.Page) (calls [][]string) {
	call := regexp.MustCompile(`(?:^|\| |&& |go run \./cmd/)rheo ([^|>&]+)`)
	quoted := regexp.MustCompile(`'[^']*'|"[^"]*"`)
	for _, text := range page.CommandsAndSpans() {
		for _, match := range call.FindAllStringSubmatch(quoted.ReplaceAllString(text, "TEXT"), -1) {
			calls = append(calls, strings.Fields(match[1]))
		}
	}
	return calls
}

func checkDocCommand(words []string) error {
	root := (&app{stores: storeKinds}).newRootCommand()
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	root.InitDefaultVersionFlag()
	cmd, rest, err := root.Find(words)
	if err != nil {
		return err
	}
	cmd.InitDefaultHelpFlag()
	// "rheo jobs" and "rheo queues" have both subcommands and an argument.
	takesStream := strings.Contains(cmd.Use, "STREAM") || strings.Contains(cmd.Use, "QUEUE")
	if takesStream && cmd.HasSubCommands() && cmd.ParseFlags(rest) == nil {
		return cmd.ValidateArgs(cmd.Flags().Args())
	}
	for _, word := range rest {
		flag, isFlag := strings.CutPrefix(word, "--")
		flag, _, _ = strings.Cut(flag, "=")
		isCommand := cmd.HasSubCommands() && !takesStream && regexp.MustCompile(`^[a-z][a-z-]*$`).MatchString(word)
		if isCommand || isFlag && cmd.Flag(flag) == nil {
			return fmt.Errorf("%s has no %s", cmd.CommandPath(), word)
		}
	}
	return nil
}
