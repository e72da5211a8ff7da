package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestBadInput checks that each message says what is wrong and what to do.
func TestBadInput(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "quakes", "--partitions", "4")
	s.ok("group", "create", "quakes", "alarms")
	s.stdin = "1"
	store := s.store
	long := strings.Repeat("x", 256)
	for _, test := range []struct {
		args []string
		code int
		want []string
	}{
		{[]string{"append", "nope", "-"}, 1, []string{`there is no stream "nope", only quakes`, "stream create nope", store}},
		{[]string{"query", "nope"}, 1, []string{`there is no stream "nope"`}},
		{[]string{"tail", "nope"}, 1, []string{`there is no stream "nope"`}},
		{[]string{"consume", "nope", "g"}, 1, []string{`there is no stream "nope"`}},
		{[]string{"consume", "quakes", "nope"}, 1, []string{`stream "quakes" has no group "nope", only alarms`, "group create quakes nope"}},
		{[]string{"consume", "quakes", "nope", "--until-empty"}, 1, []string{`no group "nope"`}},
		{[]string{"lag", "quakes", "a b"}, 1, []string{`no group "a b"`, "group create quakes 'a b'"}},
		{[]string{"stream", "create", "quakes", "--partitions", "8"}, 1, []string{"conflict", `"quakes"`, "leave out --partitions"}},
		{[]string{"stream", "create", long}, 1, []string{"stream name has 256 bytes, must have 1 to 255"}},
		{[]string{"group", "create", "quakes", long}, 1, []string{"group name has 256 bytes"}},
		{[]string{"stream", "create", "a\x00b"}, 1, []string{"printable"}},
		{[]string{"append", "quakes", "--partition", "4"}, 1, []string{"partition is 4, must be 0 to 3"}},
		{[]string{"consume", "quakes", "alarms", "--partitions", "9"}, 1, []string{"has 9, the stream has partitions 0 to 3"}},
		{[]string{"query", "quakes", "--where", "payload.a..b = 1"}, 1, []string{"empty part"}},
		{[]string{"query", "quakes", "--where", "payload.a > true"}, 1, []string{"only numbers and strings have an order"}},
		{[]string{"query", "quakes", "--where", "mag > 5"}, 1, []string{`"mag" is unknown`, `write "payload.mag"`}},
		{[]string{"tail", "quakes", "--start", "7"}, 1, []string{"does not belong to this stream, which has 4 partitions"}},
		{[]string{"append", "quakes", "/nowhere/at/all"}, 1, []string{"/nowhere/at/all"}},
		{[]string{"append", "quakes", filepath.Dir(strings.TrimPrefix(store, "file:"))}, 1, []string{"is a directory"}},
		{[]string{"--store", "file:" + filepath.Join(t.TempDir(), "none"), "stream", "list"}, 1, []string{"there is no store in", "stream create NAME"}},
		{[]string{"demo"}, 1, []string{"already has a stream named quakes", "a store without it"}},

		{[]string{"--store", "quakes", "stream", "list"}, 2, []string{
			`"quakes" must begin with one of embedded:, file:, memory:, mongodb:, mongodb+srv:, mysql:, postgres:, postgresql:, redis:, redis+cluster:, ` +
				`rediss:, rediss+cluster:, sqlite:`,
		}},
		{[]string{"--store", "pg://u:s3cret@h/db", "stream", "list"}, 2, []string{"pg://u:xxxxx@h/db"}},
		{[]string{"--store", "file:", "stream", "list"}, 2, []string{"needs a directory"}},
		{[]string{"postgres://u:s3cret@h/db"}, 2, []string{"postgres://u:xxxxx@h/db"}},
		{[]string{"migrate", "--index", "payload"}, 2, []string{"file: has no index for the payload"}},
		{[]string{"migrate", "--index", "all"}, 2, []string{"must be payload"}},
		{[]string{"--store", "memory:", "demo"}, 2, []string{"file:DIR"}},
		{[]string{"strem"}, 2, []string{"did you mean stream or trim?"}},
		{[]string{"stream"}, 2, []string{"needs a command: create, delete, info, list"}},
		{[]string{"stream", "make", "x"}, 2, []string{`no command "make"`}},
		{[]string{"stream", "create"}, 2, []string{"accepts 1 arg"}},
		{[]string{"stream", "create", "x", "--partitions", "0"}, 2, []string{"a whole number from 1 to 1024"}},
		{[]string{"group", "create", "quakes", "g", "--ordering", "random"}, 2, []string{"must be key, partition or none"}},
		{[]string{"group", "create", "quakes", "g", "--start", "soon"}, 2, []string{"must be beginning, end, a time"}},
		{[]string{"append", "quakes", "--bogus"}, 2, []string{"unknown flag: --bogus", "rheo append --help"}},
		{[]string{"append", "quakes", "--batch-size", "10001"}, 2, []string{"from 1 to 10000"}},
		{[]string{"append", "quakes", "--id", "a..b"}, 2, []string{"a dot-separated path"}},
		{[]string{"query", "quakes", "--where", "payload.mag == 5"}, 2, []string{"write = instead"}},
		{[]string{"query", "quakes", "--since", "noon"}, 2, []string{`"noon" is not a time`}},
		{[]string{"consume", "quakes", "alarms", "--stop-timeout", "1us"}, 2, []string{"must be a duration from 1ms to"}},
		{[]string{"consume", "quakes", "alarms", "--concurrency", "9", "--max-in-flight", "2"}, 2, []string{"--max-in-flight is 2, must be at least"}},
		{[]string{"replay", "quakes", "alarms"}, 2, []string{"say which events", "group seek quakes alarms beginning --confirm"}},
		{[]string{"group", "seek", "quakes", "alarms", "end"}, 2, []string{"add --confirm"}},
		{[]string{"pending", "quakes", "nope"}, 1, []string{`no group "nope"`}},
		{[]string{"retry-now", "quakes", "nope"}, 1, []string{`no group "nope"`}},
		{[]string{"retry-now", "quakes", "alarms", "--id", "x"}, 1, []string{`no such event with the ID "x"; nothing has changed`}},
		{[]string{"give-up", "quakes", "alarms", "--id", "x"}, 1, []string{`no such event with the ID "x"`}},
		{[]string{"redrive", "quakes", "alarms", "--id", "x"}, 1, []string{`no such dead letter with the ID "x"`}},
		{[]string{"discard", "quakes"}, 2, []string{"also name the group"}},
		{[]string{"group", "seek", "quakes", "alarms", "soon", "--confirm"}, 2, []string{"must be beginning, end, a time"}},
	} {
		r := s.run(test.args...)
		if r.code != test.code || r.stdout != "" {
			t.Errorf("%.100q: exit %d, want %d; stdout %q, stderr %s", test.args, r.code, test.code, r.stdout, r.stderr)
		}
		contains(t, r.stderr, append(test.want, "rheo: ")...)
		if strings.Contains(r.stderr, "s3cret") || strings.Contains(r.stderr, "rheo: rheo:") {
			t.Errorf("%q: %s", test.args, r.stderr)
		}
	}
}

// TestInUse runs commands on a directory that another process uses.
func TestInUse(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.createOne(t)
	holder := s.start("consume", "n", "g")
	holder.line() // now it has opened the store
	s.stdin = `"from another process"`
	s.ok("append", "n")
	contains(t, holder.line(), s.stdin)
	contains(t, s.ok("query", "n"), s.stdin)

	dir := strings.TrimPrefix(s.store, "file:")
	if err := os.Remove(filepath.Join(dir, "rheo.sock")); err != nil {
		t.Fatal(err)
	}
	r := s.run("lag")
	if r.code != exitFailed {
		t.Errorf("without a socket: exit %d", r.code)
	}
	contains(t, r.stderr, dir, "in use by process", fmt.Sprint(holder.Process.Pid))
	if err := holder.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if _, code := holder.rest(); code != exitDone {
		t.Errorf("holder: exit %d\n%s", code, &holder.stderr)
	}
	s.ok("stream", "list")
}
