//go:build unix

package cli

import (
	"context"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"unicode"

	"github.com/rheo-go/rheo"
)

// exportInShell runs a script in a new directory, and returns its output. In the script, "export_to FILE" exports an event with the ID e-1.
func exportInShell(t *testing.T, script string) string {
	t.Helper()
	s := newShell(t)
	s.ok("stream", "create", "s")
	s.stdin = `{"id":"e-1"}`
	s.ok("append", "s", "--id", "id")
	const setUp = `set -e; export_to() { "$0" export s "$1" --plain; }; `
	cmd := exec.CommandContext(t.Context(), "bash", "-c", setUp+script, value(os.Executable())(t))
	cmd.Dir = t.TempDir()
	cmd.Env = append(cmd.Environ(), "RHEO_STORE="+s.store)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if left := value(filepath.Glob(filepath.Join(cmd.Dir, "*.part-*")))(t); len(left) > 0 {
		t.Errorf("temporary files are left: %q", left)
	}
	return string(out)
}

func TestExportTargets(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ script, want string }{
		"strict umask":  {"umask 077; export_to f; ls -l f", "-rw-------"},
		"loose umask":   {"umask 002; export_to f; ls -l f", "-rw-------"},
		"old mode":      {"umask 077; touch f; chmod 640 f; export_to f; grep -q e-1 f; ls -l f", "-rw-r-----"},
		"link":          {"mkdir d; touch d/f; ln -s d/f l; export_to l; test -L l; cat d/f", "e-1"},
		"link to none":  {"mkdir -p d/e; ln -s d/e e; ln -s ../f d/e/l; export_to e/l; test -L e/l; cat d/f", "e-1"},
		"hard link":     {"seq 1000 >f; ln f g; export_to g; tail -n 1 f", "e-1"},
		"named pipe":    {"mkfifo p; cat p >f & export_to p; test -p p || kill $!; wait; cat f", "e-1"},
		"stdout":        {"echo first >f; export_to /dev/stdout >>f; cut -c -11 f; echo end", "first\n{\"id\":\"e-1\"\nend"},
		"directory":     {"mkdir d; ! export_to d", "d is a directory"},
		"failed export": {`echo old >f; ! "$0" export other f; cat f`, "\nold\n"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			contains(t, exportInShell(t, c.script), c.want)
		})
	}
}

func TestNewStoresArePrivate(t *testing.T) {
	t.Parallel()
	const script = `umask 022; mkdir new; "$0" --store sqlite:new/s.db stream create s; "$0" --store file:new/f stream create s; ` +
		`test -s new/s.db; echo "readable: $(find new/* -perm -040 -o -perm -004)."`
	contains(t, exportInShell(t, script), "readable: .")
}

func TestExportKeepsOwner(t *testing.T) {
	t.Parallel()
	name := writeFile(t, "old", "")
	_ = os.Chown(name, 1234, 5678) // without the permission, the file keeps our own IDs
	owner := func(info fs.FileInfo) [2]uint32 {
		stat := info.Sys().(*syscall.Stat_t)
		return [2]uint32{stat.Uid, stat.Gid}
	}
	before := owner(value(os.Stat(name))(t))
	must(t, writeOutputFile(t.Context(), name, func(io.Writer) error { return nil }))
	if after := owner(value(os.Stat(name))(t)); after != before {
		t.Errorf("the owner is %v, and was %v", after, before)
	}
}

// hostileText would end a row, reverse the text, clear the screen, and run commands.
const hostileText = "a\r\nb\u202e\x1b[2J\u009b\t'; $(exit 1) `exit 1` \\' \"!c"

func TestRowsInAPipe(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "s")
	s.stdin = string(rheo.JSON(map[string]string{"id": "e-1", "key": "acme" + hostileText}))
	s.ok("append", "s", "--id", "id", "--key", "key")
	s.stdin = strings.Replace(s.stdin, "e-1", "e-2", 1)
	s.ok("append", "s", "--id", "id", "--key", "key", "--delay", "1d")
	s.ok("group", "create", "s", "waits", "--min-retry-delay", "1h", "--ordering", "none")
	s.ok("group", "create", "s", "dead", "--max-attempts", "1", "--ordering", "none")
	for _, group := range []string{"waits", "dead"} {
		s.ok("consume", "s", group, "--limit", "1", "--exec", `printf '%s declined' "$RHEO_KEY" >&2; false`)
	}
	for command, cells := range map[string][]string{
		"query s":                            {"acme", "e-1", `{"id"`},
		"tail s --start beginning --limit 1": {"acme", "e-1", `{"id"`},
		"scheduled s":                        {"acme", "e-2", `{"id"`},
		"pending s waits":                    {"acme", "e-1", "declined"},
		"dead-letters s dead --each":         {"acme", "e-1", "declined"},
		"dead-letters s dead":                {"acme", "declined"},
	} {
		out := s.ok(strings.Fields(command)...)
		lines := slices.Collect(strings.Lines(out))
		if len(lines) != 2 {
			t.Fatalf("%s: want the titles and one row:\n%s", command, out)
		}
		contains(t, lines[1], cells...)
		expectPrintable(t, command, out)
	}
	s.ok("group", "pause", "s", "waits", "--reason", strings.ReplaceAll(hostileText, "\x1b", ""))
	s.ok("group", "create", "s", "filtered", "--key", hostileText)
	for _, command := range []string{"group info s waits", "group info s filtered", "lag", "doctor", "cancel s e-2", "query s --where payload.other=1", "query s --json"} {
		r := s.runInTerminal(strings.Fields(command)...)
		expectPrintable(t, command, r.stdout+r.stderr)
	}
}

func expectPrintable(t *testing.T, command, output string) {
	t.Helper()
	if strings.ContainsFunc(output, func(c rune) bool { return c != '\n' && !unicode.IsPrint(c) }) {
		t.Errorf("%s prints %q", command, output)
	}
}

// TestSuggestedCommands lets a shell read what we suggest, also after a terminal has broken its lines.
func TestSuggestedCommands(t *testing.T) {
	t.Parallel()
	for _, word := range []string{hostileText, "it's", `\'; exit 1; \`, "$HOME *  ~ {a,b}", "~", "=ls", "", "zoë", "\xff", "--store=memory:", "-\n"} {
		command := new(app).formatCommand("cancel", "s", quoteWord(word), "--key", quoteWord(word))
		expectPrintable(t, word, command)
		if strings.Contains(command, "\n") {
			t.Errorf("%q has several lines", command)
		}
		script := `rheo() { printf '%s\0' "$@"; }; ` + wrapLines("  "+command, 20)
		out := value(exec.CommandContext(t.Context(), "bash", "-c", script).Output())(t)
		args := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")

		cmd, rest, err := new(app).newRootCommand().Find(args)
		must(t, err)
		must(t, cmd.ParseFlags(rest))
		expect(t, command, append(cmd.Flags().Args(), cmd.Flag("key").Value.String()), "s", word, word)
	}
}

func TestExportStopsWaitingForAReader(t *testing.T) {
	t.Parallel()
	pipe := filepath.Join(t.TempDir(), "pipe")
	must(t, exec.CommandContext(t.Context(), "mkfifo", pipe).Run())
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := writeOutputFile(ctx, pipe, func(io.Writer) error { return nil }); err == nil {
		t.Error("the export has not waited")
	}
	must(t, value(os.Open(pipe))(t).Close()) // ends the goroutine that waits
}
