package cli

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/cmd/rheo/demo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// patience is how long a test waits for something that always happens.
const patience = 20 * time.Second

// asCommand makes the test program behave like the command. Processes that the tests and the command start inherit it.
const asCommand = "RHEO_TEST_AS_COMMAND"

func TestMain(m *testing.M) {
	isTest := len(os.Args) > 1 && strings.HasPrefix(os.Args[1], "-test.") // or one of its fuzz workers
	if os.Getenv(asCommand) != "" && !isTest {
		os.Exit(Run(context.Background(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
	}
	if err := errors.Join(os.Unsetenv("RHEO_STORE"), os.Unsetenv(dashboardPasswordVariable), os.Setenv(asCommand, "1")); err != nil {
		panic(err)
	}
	goleak.VerifyTestMain(withServers(m))
}

// withServers returns m, extended by the end of the servers that tests have started.
var withServers = func(m *testing.M) goleak.TestingM { return m }

// result has the output and the exit code of a command.
type result struct {
	code           int
	stdout, stderr string
}

// shellOf runs commands on one store.
type shellOf struct {
	t     *testing.T
	store string
	stdin string
}

func newShell(t *testing.T) *shellOf {
	t.Helper()
	return &shellOf{t: t, store: newStores["file"](t)}
}

func newSQLite(t *testing.T) *shellOf {
	t.Helper()
	return &shellOf{t: t, store: newStores["sqlite"](t)}
}

// newStores has a function for each kind of durable store. It returns the URL of a new store.
var newStores = map[string]func(*testing.T) string{
	"file":   func(t *testing.T) string { t.Helper(); return "file:" + filepath.Join(t.TempDir(), "store") },
	"sqlite": func(t *testing.T) string { t.Helper(); return "sqlite:" + filepath.Join(t.TempDir(), "store.db") },
}

// onEach runs a test with a new store of each kind. The shell has the test as s.t. The commands are the same for every
// store, so the servers are left to the long tier.
func onEach(t *testing.T, test func(s *shellOf)) {
	t.Helper()
	kinds := maps.Clone(newStores)
	if !tier.IsLong() {
		delete(kinds, "postgres")
		delete(kinds, "redis")
	}
	onStores(t, kinds, test)
}

// onAnyStore is like onEach, for a costly test that doesn't depend on the kind of store. Only the long tier tries them all.
func onAnyStore(t *testing.T, test func(s *shellOf)) {
	t.Helper()
	if tier.IsLong() {
		onEach(t, test)
		return
	}
	test(newShell(t))
}

// onStores is like onEach, for a test whose result depends on the kind of store.
func onStores(t *testing.T, kinds map[string]func(*testing.T) string, test func(s *shellOf)) {
	t.Helper()
	for kind, newStore := range kinds {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			test(&shellOf{t: t, store: newStore(t)})
		})
	}
}

func (s *shellOf) args(args []string) []string {
	return append([]string{"--store", s.store}, args...)
}

func (s *shellOf) run(args ...string) result {
	s.t.Helper()
	var stdout, stderr bytes.Buffer
	code := Run(s.t.Context(), s.args(args), strings.NewReader(s.stdin), &stdout, &stderr)
	return result{code, stdout.String(), stderr.String()}
}

// ok runs a command that must succeed, and returns its output.
func (s *shellOf) ok(args ...string) string {
	s.t.Helper()
	r := s.run(args...)
	if r.code != exitDone {
		s.t.Fatalf("rheo %s: exit %d\n%s%s", strings.Join(args, " "), r.code, r.stdout, r.stderr)
	}
	return r.stdout
}

// json runs a command with --json and decodes its output, which must be one value with known fields.
func (s *shellOf) json(to any, args ...string) {
	s.t.Helper()
	out := s.ok(append(args, "--json")...)
	d := json.NewDecoder(strings.NewReader(out))
	d.DisallowUnknownFields()
	if err := d.Decode(to); err != nil {
		s.t.Fatalf("rheo %s --json: %v in %s", strings.Join(args, " "), err, out)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		s.t.Fatalf("rheo %s --json: more than one value: %s", strings.Join(args, " "), out)
	}
}

// start runs the command in a process of its own.
func (s *shellOf) start(args ...string) *process {
	s.t.Helper()
	cmd := exec.CommandContext(s.t.Context(), os.Args[0], s.args(args)...)
	p := &process{t: s.t, Cmd: cmd}
	cmd.Stderr = &p.stderr
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	p.lines = bufio.NewScanner(stdout)
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		if cmd.ProcessState == nil {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		}
	})
	return p
}

type process struct {
	*exec.Cmd
	t      *testing.T
	lines  *bufio.Scanner
	stderr bytes.Buffer
}

// line returns the next line of the output.
func (p *process) line() string {
	p.t.Helper()
	if !p.lines.Scan() {
		_ = p.Wait()
		p.t.Fatalf("the process has ended its output: %v\n%s", p.lines.Err(), &p.stderr)
	}
	return p.lines.Text()
}

// rest returns the other lines of the output and the exit code.
func (p *process) rest() (lines []string, code int) {
	for p.lines.Scan() {
		lines = append(lines, p.lines.Text())
	}
	_ = p.Wait()
	return lines, p.ProcessState.ExitCode()
}

func contains(t *testing.T, text string, wanted ...string) {
	t.Helper()
	for _, w := range wanted {
		if !strings.Contains(text, w) {
			t.Errorf("lacks %q:\n%s", w, text)
		}
	}
}

// feed returns the earthquakes as a file and as decoded lines.
func feed(t *testing.T) (file string, quakes []map[string]any) {
	t.Helper()
	ndjson, err := demo.Feed()
	if err != nil {
		t.Fatal(err)
	}
	for line := range bytes.Lines(ndjson) {
		var quake map[string]any
		if err := json.Unmarshal(line, &quake); err != nil {
			t.Fatal(err)
		}
		quakes = append(quakes, quake)
	}
	return writeFile(t, "quakes.ndjson", string(ndjson)), quakes
}

func writeFile(t *testing.T, name, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// appendFeed creates the stream quakes and unordered groups, and appends the feed.
func (s *shellOf) appendFeed(groups ...string) (quakes []map[string]any) {
	s.t.Helper()
	file, quakes := feed(s.t)
	s.ok("stream", "create", "quakes", "--partitions", "4")
	for _, group := range groups {
		s.ok("group", "create", "quakes", group, "--ordering", "none")
	}
	s.ok(appendQuakes(file)...)
	return quakes
}

// createOne creates a stream n with one event, and a group g.
func (s *shellOf) createOne(t *testing.T) {
	t.Helper()
	s.ok("stream", "create", "n")
	s.ok("group", "create", "n", "g")
	s.stdin = "1"
	s.ok("append", "n")
}

func appendQuakes(file string) []string {
	return []string{
		"append", "quakes", file, "--id", "id", "--key", "properties.net", "--type", "properties.type", "--time", "properties.time",
	}
}

// eventLine is an event as it is printed.
type eventLine struct {
	ID        string            `json:"id"`
	Stream    string            `json:"stream"`
	Partition int               `json:"partition"`
	Sequence  int64             `json:"sequence"`
	Timestamp time.Time         `json:"timestamp"`
	Key       string            `json:"key"`
	Type      string            `json:"type"`
	Metadata  map[string]string `json:"metadata,omitempty"`
	Payload   json.RawMessage   `json:"payload"`
}

// events decodes a list of events. They may have no other fields, and metadata is never null.
func events(t *testing.T, lines string) []eventLine {
	t.Helper()
	var found []eventLine
	for line := range strings.Lines(lines) {
		var e eventLine
		d := json.NewDecoder(strings.NewReader(line))
		d.DisallowUnknownFields()
		if err := d.Decode(&e); err != nil {
			t.Fatalf("%v in %s", err, line)
		}
		if strings.Contains(line, `"metadata":null`) {
			t.Fatalf("metadata is null in %s", line)
		}
		found = append(found, e)
	}
	return found
}

func ids(events []eventLine) map[string]bool {
	set := make(map[string]bool)
	for _, e := range events {
		set[e.ID] = true
	}
	return set
}
