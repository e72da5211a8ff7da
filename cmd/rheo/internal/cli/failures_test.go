package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
)

// TestFailures looks at events that fail, and repairs them.
func TestFailures(t *testing.T) {
	t.Parallel()
	onStores(t, newStores, checkFailures)
}

func checkFailures(s *shellOf) {
	t := s.t
	s.ok("stream", "create", "orders", "--partitions", "2")
	s.ok("group", "create", "orders", "billing", "--min-retry-delay", "71h", "--max-retry-delay", "71h") // minus up to a quarter
	for i := range 10 {
		s.stdin += fmt.Sprintf("{\"id\":\"o-%d\"}\n", i)
	}
	s.ok("append", "orders", "--id", "id")
	// Of 10 orders, 6 have no address, and for 3 the card service fails.
	const script = `case $RHEO_ID in o-[0-5]) echo "order $RHEO_ID has no address" >&2; exit 65;;
		o-[6-8]) echo "card service: status 503" >&2; exit 1;; esac`
	s.ok("consume", "orders", "billing", "--limit", "10", "--exec", script)

	info := s.ok("group", "info", "orders", "billing")
	contains(t, info, "3 events unfinished: 3 waiting for a time; 6 dead letters", "\n    3     in 2 days  card service: status 503 (exit status 1)\n")
	contains(t, s.ok("lag", "orders"), "orders  billing           3          0        3")
	s.expectPending("o-6 o-7 o-8")
	contains(t, s.ok("pending", "orders", "billing", "--limit", "1"), "NEXT ATTEMPT", "  in 2 days  ", "card service: status 503")

	contains(t, s.ok("retry-now", "orders", "billing", "--id", "o-6"), "1 event of stream orders")
	contains(t, s.ok("pending", "orders", "billing", "--id", "o-6"), "  now  ")
	s.refused(exitUsage, "this makes dead letters of 3 events", "give-up", "orders", "billing")
	contains(t, s.ok("give-up", "orders", "billing", "--id", "o-7", "--confirm"), "gave up 1 event of stream orders in group billing")
	s.expectPending("o-6 o-8")
	contains(t, s.ok("retry-now", "orders", "billing", "--reason", "503"), "1 event of")
	contains(t, s.ok("consume", "orders", "billing", "--until-empty", "--exec", "echo $RHEO_ID $RHEO_ATTEMPT"), "o-6 2\n", "o-8 2\n")

	contains(t, s.ok("dead-letters", "orders", "billing"), "\n    6  ", " ago  order … has no address (exit status 65)\n", "\n    1  ", "card service")
	contains(t, s.ok("redrive", "orders", "billing", "--id", "o-1", "--id", "o-2"), "2 dead letters")
	s.refused(exitUsage, "this removes 4 dead letters of group billing", "discard", "orders", "billing", "--reason", "order … has no")
	contains(t, s.ok("discard", "orders", "billing", "--reason", "order … has no", "--confirm"), "removed 4 dead letters")
	s.expectPending("o-1 o-2")
	if left := s.ok("dead-letters", "orders", "billing", "--each", "--json"); strings.Count(left, "\n") != 1 || !strings.Contains(left, `"id":"o-7"`) {
		t.Errorf("the dead letters are %s", left)
	}
}

// expectPending checks the IDs of the events that the group billing has begun and not finished.
func (s *shellOf) expectPending(want string) {
	s.t.Helper()
	var got []string
	for line := range strings.Lines(s.ok("pending", "orders", "billing", "--json")) {
		_, id, _ := strings.Cut(line, `"id":"`)
		id, _, _ = strings.Cut(id, `"`)
		got = append(got, id)
	}
	slices.Sort(got)
	if strings.Join(got, " ") != want {
		s.t.Errorf("the pending events are %v, want %s", got, want)
	}
}

// TestUntilEmptyExplains checks that a consumer says what it waits for.
func TestUntilEmptyExplains(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "n")
	s.ok("group", "create", "n", "g", "--min-retry-delay", "1h")
	s.stdin = "1\n2\n"
	s.ok("append", "n")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	stderr, output := io.Pipe()
	code := make(chan int)
	go func() {
		ended := Run(ctx, s.args([]string{"consume", "n", "g", "--until-empty", "--exec", "echo connection refused >&2; exit 1"}), nil, io.Discard, output)
		output.Close()
		code <- ended
	}()
	var said strings.Builder
	buffer := make([]byte, 1000)
	for !strings.Contains(said.String(), "2 events wait for a retry; the next at ") {
		n, err := stderr.Read(buffer)
		if err != nil {
			t.Fatalf("%v after %s", err, &said)
		}
		said.Write(buffer[:n])
	}
	contains(t, said.String(), "Z: connection refused (exit status 1)\n")
	stop()
	if _, err := io.Copy(&said, stderr); err != nil {
		t.Fatal(err)
	}
	if got := <-code; got != exitFailed {
		t.Errorf("exit %d\n%s", got, &said)
	}
}

func TestUntilEmptyNamesAPausedKey(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "n")
	s.ok("group", "create", "n", "g", "--ordering", "none")
	s.ok("group", "pause", "n", "g", "--key", "acme")
	s.stdin = `{"customer": "acme"}`
	s.ok("append", "n", "--key", "customer")
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	stderr, output := io.Pipe()
	go func() {
		Run(ctx, s.args([]string{"consume", "n", "g", "--until-empty"}), nil, io.Discard, output)
		output.Close()
	}()
	var said strings.Builder
	for lines := bufio.NewScanner(stderr); lines.Scan(); {
		said.WriteString(lines.Text() + "\n")
		if strings.Contains(lines.Text(), "group resume") {
			stop()
		}
	}
	t.Log(&said)
	contains(t, said.String(), "--key acme")
}

func TestConfirm(t *testing.T) {
	t.Parallel()
	for answer, want := range map[string]error{"y\n": nil, "Yes\n": nil, "n\n": errNotConfirmed, "\n": errNotConfirmed, "": errNotConfirmed} {
		var said strings.Builder
		a := &app{stdin: strings.NewReader(answer), stderr: &said, canAsk: true}
		if err := a.confirm(t.Context(), "this removes it"); err != want { //nolint:errorlint // exactly this one
			t.Errorf("%q: %v, want %v", answer, err, want)
		}
		if said.String() != "This removes it.\nGo on? [y/N] " {
			t.Errorf("it asks %q", &said)
		}
	}
}

func TestSimilarReasons(t *testing.T) {
	t.Parallel()
	counts := make(reasonCounts)
	for i := range 100 {
		counts.add(fmt.Sprintf("order o-%d: card service 10.0.0.%d:443 replied %d", i, i%9, []int{404, 503, 503}[i%3]), time.Unix(int64(i), 0))
	}
	counts.add("no address", time.Unix(0, 0))
	var got []string
	for _, r := range counts.listSimilar() {
		got = append(got, fmt.Sprintf("%d %s %d-%d", r.Count, r.Reason, r.First.Unix(), r.Last.Unix()))
	}
	want := []string{"66 order …: card service … replied 503 1-98", "34 order …: card service … replied 404 0-99", "1 no address 0-0"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestContainsReason(t *testing.T) {
	t.Parallel()
	const reason = "order o-7:\nno address"
	for text, want := range map[string]bool{
		"": true, "o-7": true, "order …: no address": true, "order o-7: no add…": true, "… address": true,
		"o-8": false, "address … order": false, "order … order": false,
	} {
		if got := reasons.Contains(reason, text); got != want {
			t.Errorf("%q: %v", text, got)
		}
	}
}

func TestDescribePending(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // the clock stands still, so the printed times are exact
		later := time.Now().Add(90 * time.Second)
		for want, e := range map[string]rheo.PendingEvent{
			"in flight, handled by c":              {Consumer: "c", Until: later},
			"in flight, handled by c; before: no":  {Consumer: "c", Until: later, Attempts: 1, LastError: "no"},
			"in 1m30s, no":                         {Until: later, Attempts: 1, LastError: "no"},
			"now, no":                              {Attempts: 1, LastError: "no"},
			"in 1m30s, no error text":              {Until: later, Attempts: 1},
			"now, waits for a consumer":            {},
			"in 1m30s, deferred without a failure": {Until: later},
		} {
			if got := formatNextAttempt(&e) + ", " + describePending(&e); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}
