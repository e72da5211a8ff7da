//go:build unix

package cli

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// TestKilledConsumer kills a consumer in the middle of its work. The next one handles all events that are left.
func TestKilledConsumer(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	onEach(t, checkKilledConsumer)
}

func checkKilledConsumer(s *shellOf) {
	t := s.t
	s.appendFeed("alarms")
	killed := s.start("consume", "quakes", "alarms", "--lease-duration", "1s")
	var printed []string
	for range 800 {
		printed = append(printed, killed.line())
	}
	if err := killed.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	rest, code := killed.rest()
	if code != -1 {
		t.Fatalf("it ended by itself, with %d", code)
	}
	if n := len(rest); n > 0 && !json.Valid([]byte(rest[n-1])) { // incomplete
		rest = rest[:n-1]
	}
	seen := ids(events(t, strings.Join(append(printed, rest...), "\n")))

	var info groupWithLimits
	s.json(&info, "lag", "quakes", "alarms")
	if info.Unfinished < 100 || info.Unfinished > 1707-600 {
		t.Errorf("%d unfinished after the kill at %d", info.Unfinished, len(seen))
	}
	again := ids(events(t, s.ok("consume", "quakes", "alarms", "--until-empty")))
	if int64(len(again)) < info.Unfinished {
		t.Errorf("%d came after the restart, of %d unfinished", len(again), info.Unfinished)
	}
	for id := range again {
		seen[id] = true
	}
	if len(seen) != 1707 {
		t.Errorf("the two saw %d IDs, want 1707", len(seen))
	}
	s.json(&info, "lag", "quakes", "alarms")
	if info.Lag != 0 || info.Unfinished != 0 {
		t.Errorf("lag %d, unfinished %d, want 0", info.Lag, info.Unfinished)
	}
}

func TestLimit(t *testing.T) {
	t.Parallel()
	onEach(t, checkLimit)
}

func checkLimit(s *shellOf) {
	t := s.t
	s.appendFeed("g")
	seen := make(map[string]bool)
	for _, args := range [][]string{{"--limit", "7"}, {"--limit", "250", "--concurrency", "8"}, {"--limit", "1", "--max-in-flight", "500"}} {
		found := events(t, s.ok(append([]string{"consume", "quakes", "g"}, args...)...))
		if want, _ := strconv.Atoi(args[1]); len(found) != want {
			t.Errorf("%v printed %d", args, len(found))
		}
		for _, e := range found {
			if seen[e.ID] {
				t.Errorf("%s came twice", e.ID)
			}
			seen[e.ID] = true
		}
	}
	var info groupWithLimits
	s.json(&info, "group", "info", "quakes", "g")
	if info.InFlight != 0 || info.Unfinished != int64(1707-len(seen)) {
		t.Errorf("after %d: %+v", len(seen), info)
	}
}

func TestConsumePartitions(t *testing.T) {
	t.Parallel()
	onEach(t, checkConsumePartitions)
}

func checkConsumePartitions(s *shellOf) {
	t := s.t
	s.appendFeed("g")
	for _, e := range events(t, s.ok("consume", "quakes", "g", "--partitions", "1,2", "--until-empty")) {
		if e.Partition != 1 && e.Partition != 2 {
			t.Errorf("%+v", e)
		}
	}
	var info groupWithLimits
	s.json(&info, "group", "info", "quakes", "g")
	for _, p := range info.Partitions {
		if read := p.Partition == 1 || p.Partition == 2; read != (p.Unfinished == 0) {
			t.Errorf("%+v", p)
		}
	}
}

// TestExec checks what commands rely on: exit codes, standard streams, environment.
func TestExec(t *testing.T) {
	t.Parallel()
	onEach(t, checkExec)
}

func checkExec(s *shellOf) {
	t := s.t
	s.ok("stream", "create", "jobs", "--partitions", "1")
	s.ok("group", "create", "jobs", "g", "--max-attempts", "2", "--min-retry-delay", "10ms")
	s.stdin = `{"id":"good","t":"x"}` + "\n" + `{"id":"refused","t":"x"}` + "\n" + `{"id":"flaky","t":"x"}` + "\n" + `{"id":"doomed","t":"x"}` + "\n"
	s.ok("append", "jobs", "--id", "id", "--key", "id", "--type", "t")
	const script = `read -r payload; echo "out $RHEO_ID $RHEO_ATTEMPT $payload"; echo "err of $RHEO_ID" >&2
		case $RHEO_ID in good) exit 0;; refused) exit 65;; flaky) [ "$RHEO_ATTEMPT" = 2 ];; *) exit 3;; esac`
	r := s.run("consume", "jobs", "g", "--until-empty", "--exec", script, "--concurrency", "2")
	if r.code != exitDone {
		t.Fatalf("exit %d: %s", r.code, r.stderr)
	}
	contains(t, r.stdout, "out good 1 {", "out flaky 2", "out doomed 2")
	_, payload, _ := strings.Cut(r.stdout, "out good 1 ")
	var good map[string]any // a store may change the order of the keys
	if err := json.NewDecoder(strings.NewReader(payload)).Decode(&good); err != nil || len(good) != 2 || good["id"] != "good" || good["t"] != "x" {
		t.Errorf("standard input was %.100s", payload)
	}
	contains(t, r.stderr, "err of good\n", "handled 6 events: 2 acknowledged, 3 failed, 1 rejected; 2 had failed before")
	contains(t, r.stderr, "Z an event has become a dead letter", ": err of refused (exit status 65) [event refused, ", " group info jobs g\n")
	if strings.Contains(r.stdout, "flaky 3") || strings.Contains(r.stdout, "refused 2") {
		t.Errorf("too many attempts:\n%s", r.stdout)
	}
	reasons := make(map[string]string)
	for line := range strings.Lines(s.ok("dead-letters", "jobs", "g", "--each", "--json")) {
		var l rheo.DeadLetter
		if err := json.Unmarshal([]byte(line), &l); err != nil {
			t.Fatal(err)
		}
		reasons[l.ID] = strconv.Itoa(l.Attempts) + " " + l.Reason
	}
	if len(reasons) != 2 || reasons["refused"] != "1 err of refused (exit status 65)" || reasons["doomed"] != "2 err of doomed (exit status 3)" {
		t.Errorf("dead letters: %q", reasons)
	}
	contains(t, s.ok("dead-letters", "jobs", "g"), "refused", "exit status 3")

	contains(t, s.ok("redrive", "jobs", "g", "--id", "doomed"), "1 dead letter of stream jobs")
	env := s.ok("consume", "jobs", "g", "--until-empty", "--exec", "env | grep ^RHEO_ | sort")
	contains(t, env, "RHEO_ATTEMPT=1\n", "RHEO_GROUP=g\n", "RHEO_ID=doomed\n", "RHEO_KEY=doomed\n", "RHEO_METADATA={}\n", "RHEO_PARTITION=0\n",
		"RHEO_SEQUENCE=4\n", "RHEO_STREAM=jobs\n", "RHEO_TIMESTAMP=20", "RHEO_TYPE=x\n")
	if r := s.run("redrive", "jobs", "g", "--id", "refused", "--id", "nobody"); r.code != exitFailed {
		t.Errorf("%+v", r)
	} else {
		contains(t, r.stderr, `"nobody"`, "nothing has changed")
	}
}

// TestExecBatch checks that a command gets several events at once, and that its exit code applies to all of them.
func TestExecBatch(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "n")
	s.ok("group", "create", "n", "g", "--min-retry-delay", "10ms")
	s.stdin = "1\n2\n3\n4\n5"
	s.ok("append", "n")
	again := filepath.Join(t.TempDir(), "again")
	r := s.run("consume", "n", "g", "--until-empty", "--batch-size", "5", "--exec", "cat; [ -e "+again+" ] || { touch "+again+"; exit 1; }")
	contains(t, r.stderr, "5 acknowledged", "5 failed", "5 had failed before")
	if seen := events(t, r.stdout); len(seen) != 10 || len(ids(seen)) != 5 {
		t.Errorf("the commands got %+v", seen)
	}
}

// TestExecLeavesNothing checks that processes end which a command has left in the background.
func TestExecLeavesNothing(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.createOne(t)
	out := s.ok("consume", "n", "g", "--limit", "1", "--exec", "sleep 600 & echo $!")
	await.Within(t, patience, "the command's own child has ended", func() bool { return gone(strings.TrimSpace(out)) })
}

func gone(pid string) bool {
	n, err := strconv.Atoi(pid)
	if err != nil {
		return false
	}
	// A zombie has ended, too.
	status, err := os.ReadFile("/proc/" + pid + "/stat")
	return errors.Is(syscall.Kill(n, 0), syscall.ESRCH) || err == nil && strings.Contains(string(status), ") Z ")
}

// TestInterrupt checks that the first signal lets the command finish, and that its event is acknowledged.
func TestInterrupt(t *testing.T) {
	t.Parallel()
	for _, sig := range []os.Signal{os.Interrupt, syscall.SIGTERM} {
		s := newShell(t)
		s.createOne(t)
		done := filepath.Join(t.TempDir(), "done")
		p := s.start("consume", "n", "g", "--exec", "echo begun; until [ -e "+done+" ]; do sleep 0.02; done; echo finished")
		if got := p.line(); got != "begun" {
			t.Fatal(got)
		}
		if err := p.Process.Signal(sig); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(done, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		rest, code := p.rest()
		if code != exitDone || len(rest) != 1 || rest[0] != "finished" {
			t.Errorf("%v: exit %d, output %q\n%s", sig, code, rest, &p.stderr)
		}
		contains(t, p.stderr.String(), "1 acknowledged")
		var info groupWithLimits
		s.json(&info, "lag", "n", "g")
		if info.Lag != 0 || info.Unfinished != 0 {
			t.Errorf("%v: %+v", sig, info)
		}
	}
}

// TestInterruptedBeforeDone checks that a consumer fails if it is stopped before it has reached its limit.
func TestInterruptedBeforeDone(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.createOne(t)
	p := s.start("consume", "n", "g", "--limit", "2")
	p.line()
	if err := p.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if _, code := p.rest(); code != exitFailed {
		t.Errorf("exit %d", code)
	}
	contains(t, p.stderr.String(), "interrupted before all was done")
}

// TestClosedOutput checks that events are not finished if they cannot be printed.
func TestClosedOutput(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.appendFeed("g")
	var stderr strings.Builder
	code := Run(t.Context(), s.args([]string{"consume", "quakes", "g"}), nil, &closedAfter{10}, &stderr)
	if code != exitFailed {
		t.Errorf("exit %d", code)
	}
	contains(t, stderr.String(), "cannot write the output: broken pipe", "handled 10 events")
	var info groupWithLimits
	s.json(&info, "group", "info", "quakes", "g")
	if info.InFlight != 0 {
		t.Errorf("%+v", info)
	}
	if left := events(t, s.ok("consume", "quakes", "g", "--until-empty")); len(left) != 1697 {
		t.Errorf("%d are left, want 1697", len(left))
	}
}

// closedAfter is a pipe whose reader closes it after some writes.
type closedAfter struct{ writes int }

func (c *closedAfter) Write(p []byte) (int, error) {
	c.writes--
	if c.writes < 0 {
		return 0, syscall.EPIPE
	}
	return len(p), nil
}
