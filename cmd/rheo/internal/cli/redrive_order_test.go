package cli

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"regexp"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/inbox"
	"github.com/rheo-go/rheo/store/memstore"
)

// rejectSecond is a handler that prints the events that it applies, and rejects each key's second event.
const rejectSecond = `case $RHEO_ID in *-2) exit 65;; esac; echo $RHEO_ID`

// appendPrices appends k0-1, k1-1 and so on, and then the second and third events of these keys.
func (s *shellOf) appendPrices(keys int) {
	s.t.Helper()
	s.ok("stream", "create", "prices", "--partitions", "3")
	for n := 1; n <= 3; n++ {
		for key := range keys {
			s.stdin += fmt.Sprintf(`{"key":"k%d","id":"k%[1]d-%d"}`+"\n", key, n)
		}
	}
	s.ok("append", "prices", "--id", "id", "--key", "key")
}

// expectLastApplied checks that each key's second event was applied, and that its third was applied last.
func expectLastApplied(t *testing.T, applied string, keys int) {
	t.Helper()
	for key := range keys {
		got := strings.Join(regexp.MustCompile(fmt.Sprintf(`k%d-\d`, key)).FindAllString(applied, -1), " ")
		if !strings.HasSuffix(got, fmt.Sprintf("k%d-2 k%[1]d-3", key)) {
			t.Errorf("the events of a key were applied in the order %s", got)
		}
	}
}

// overtakePrices creates the ordered group g, in which each key's third event has overtaken its second.
func (s *shellOf) overtakePrices(ordering string, keys int) {
	s.t.Helper()
	s.appendPrices(keys)
	s.ok("group", "create", "prices", "g", "--ordering", ordering)
	contains(s.t, s.run("consume", "prices", "g", "--drain", "--exec", rejectSecond).stderr, "run rheo redrive")
}

// findWayOn returns the arguments of the first suggested command with the given name.
func findWayOn(t *testing.T, output, command string) []string {
	t.Helper()
	_, advice, found := strings.Cut(output, " "+command+" prices g ")
	if !found {
		t.Fatalf("%s is not suggested:\n%s", command, output)
	}
	advice, _, _ = strings.Cut(advice, "\n")
	args := append(strings.Fields(command), "prices", "g")
	for _, word := range regexp.MustCompile(`'[^']*'|\S+`).FindAllString(advice, -1) {
		args = append(args, strings.Trim(word, "'"))
	}
	return args
}

func TestAdviceToRedeliverInOrder(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		ordering, command string
		keys              int
	}{
		"few keys":     {"key", "replay", 2},
		"many keys":    {"key", "group seek", 5},
		"by partition": {"partition", "group seek", 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShell(t)
			s.overtakePrices(c.ordering, c.keys)
			s.stdin = `{"key":"k0","id":"last-2"}`
			s.ok("append", "prices", "--id", "id", "--key", "key")
			s.ok("consume", "prices", "g", "--drain", "--exec", rejectSecond)

			result := s.run("redrive", "prices", "g", "--confirm")
			if result.code != exitFailed {
				t.Errorf("exit %d", result.code)
			}
			contains(t, result.stdout, "1 dead letter of stream prices will be delivered")
			contains(t, result.stderr, fmt.Sprint(c.keys, " dead letters were not redriven"), "same "+c.ordering, "repeats the later events")
			contains(t, result.stderr, "docs/guides/inbox.md")

			s.ok(append(findWayOn(t, result.stderr, c.command), "--confirm")...)
			applied := s.ok("consume", "prices", "g", "--drain", "--exec", "echo $RHEO_ID")
			expectLastApplied(t, applied, c.keys)
			contains(t, applied, "last-2")
			contains(t, s.run("dead-letters", "prices", "g").stderr, "no dead letters")
		})
	}
}

func TestAdviceForAnInbox(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	s.appendPrices(2)
	db, _ := s.openDatabase()
	must(t, inbox.EnsureTable(t.Context(), db))
	conn, err := (&app{stores: storeKinds, stderr: io.Discard}).connect(t.Context(), s.store, using)
	must(t, err)
	t.Cleanup(func() { must(t, conn.close()) })
	group, err := rheo.New(conn.store, &rheo.Options{Logger: slog.New(slog.DiscardHandler)}).Stream("prices").EnsureGroup(t.Context(), "g", nil)
	must(t, err)
	drain := func(rejected string) (applied string) {
		_, err := rheo.NewConsumer(group, inbox.HandleSQLTx(db, func(_ context.Context, _ *sql.Tx, d *rheo.Delivery, _ json.RawMessage) error {
			if d.ID == rejected {
				return rheo.Reject(errors.New("a bug"))
			}
			applied += d.ID + " "
			return nil
		}), &rheo.ConsumerOptions{Concurrency: 1}).Drain(t.Context())
		must(t, err)
		return applied
	}
	drain("k0-2")

	advice := s.run("redrive", "prices", "g", "--id", "k0-2").stderr
	s.ok(findWayOn(t, advice, "group pause")...)
	advice = s.run(findWayOn(t, advice, "redrive")...).stderr
	deletion, err := db.ExecContext(t.Context(), regexp.MustCompile(`DELETE .*;`).FindString(advice))
	must(t, err)
	if rows, _ := deletion.RowsAffected(); rows != 1 {
		t.Errorf("this advice has deleted %d rows:\n%s", rows, advice)
	}
	s.ok(append(findWayOn(t, advice, "replay"), "--confirm")...)
	contains(t, advice, "group resume prices g")
	s.ok("group", "resume", "prices", "g")
	if applied := drain(""); applied != "k0-2 k0-3 " {
		t.Errorf("the replay has applied %s", applied)
	}
}

func TestAdviceToRedriveOutOfOrder(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.overtakePrices("key", 2)
	s.stdin = `{"key":"k9","id":"k9-2"}`
	s.ok("append", "prices", "--id", "id", "--key", "key")
	s.ok("consume", "prices", "g", "--drain", "--exec", rejectSecond)

	result := s.run("redrive", "prices", "g", "--id", "k9-2", "--id", "k0-2", "--json")
	if want := `{"group":"g","left":1,"redriven":1,"stream":"prices"}` + "\n"; result.code != exitFailed || result.stdout != want {
		t.Errorf("exit %d, output %s", result.code, result.stdout)
	}
	result = s.run(append(findWayOn(t, result.stderr, "redrive"), "--json")...)
	if result.code != exitDone {
		t.Errorf("with --out-of-order: exit %d", result.code)
	}
	contains(t, result.stdout, `"left":0,"redriven":1`)
	contains(t, result.stderr, "after later events of its key")
	contains(t, s.ok("consume", "prices", "g", "--drain", "--exec", "echo $RHEO_ID"), "k0-2", "k9-2")
	contains(t, s.ok("dead-letters", "prices", "g", "--each"), "k1-2")
}

// A seek would not reach dead letters that are no longer in the log.
func TestAdviceForTrimmedDeadLetters(t *testing.T) {
	t.Parallel()
	const keys = 5
	s := newShell(t)
	s.ok("stream", "create", "prices", "--max-events", "5")
	for n := 2; n <= 3; n++ {
		for key := range keys {
			s.stdin += fmt.Sprintf(`{"key":"k%d","id":"k%[1]d-%d"}`+"\n", key, n)
		}
	}
	s.ok("append", "prices", "--id", "id", "--key", "key")
	s.ok("group", "create", "prices", "g", "--ordering", "key")
	s.ok("consume", "prices", "g", "--drain", "--exec", rejectSecond)
	s.ok("trim", "prices")

	s.ok(findWayOn(t, s.run("redrive", "prices", "g").stderr, "replay")...)
	expectLastApplied(t, s.ok("consume", "prices", "g", "--drain", "--exec", "echo $RHEO_ID"), keys)
}

// A replay would deliver the dead letter without the later event of its key, so it must not be offered as the safe way.
func TestAdviceForTrimmedLaterEvents(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "prices", "--max-events", "1")
	s.stdin = `{"key":"k0","id":"k0-2"}` + "\n" + `{"key":"k0","id":"k0-3"}` + "\n" + `{"key":"k1","id":"k1-1"}`
	s.ok("append", "prices", "--id", "id", "--key", "key")
	s.ok("group", "create", "prices", "g")
	s.ok("consume", "prices", "g", "--drain", "--exec", rejectSecond)
	s.ok("trim", "prices")

	advice := s.run("redrive", "prices", "g").stderr
	contains(t, advice, "Even a replay can therefore overwrite newer data")
	if strings.Contains(advice, "in order") {
		t.Errorf("the replay is said to be in order:\n%s", advice)
	}
}

// letterCounter counts the dead letters that are read from a store.
type letterCounter struct {
	rheo.Store
	read int
}

func (c *letterCounter) Unwrap() rheo.Store { return c.Store }

func (c *letterCounter) DeadLetters(ctx context.Context, stream, group string, after *rheo.DeadLetter, limit int) ([]rheo.DeadLetter, error) {
	letters, err := c.Store.DeadLetters(ctx, stream, group, after, limit)
	c.read += len(letters)
	return letters, err
}

// rejectPrices returns a store whose ordered group g has one dead letter for each of the keys k0, k1 and so on.
func rejectPrices(t *testing.T, keys int) *letterCounter {
	t.Helper()
	memory := memstore.New(nil)
	client := rheo.New(memory, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
	stream, err := client.EnsureStream(t.Context(), "prices", nil)
	must(t, err)
	group, err := stream.EnsureGroup(t.Context(), "g", &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	must(t, err)
	events := make([]rheo.Event, keys)
	for i := range events {
		events[i].Key = fmt.Sprint("k", i)
	}
	_, err = stream.Append(t.Context(), events...)
	must(t, err)
	reject := func(context.Context, *rheo.Delivery) error { return rheo.Reject(errors.New("no price")) }
	_, err = rheo.NewConsumer(group, reject, nil).Drain(t.Context())
	must(t, err)
	return &letterCounter{Store: memory}
}

func TestDeadLettersAreReadOnce(t *testing.T) {
	t.Parallel()
	for flags, count := range map[string]string{"": "3", "--key k1": "1"} {
		counter := rejectPrices(t, 3)
		out := onCall{t, counter}.run(strings.Fields("dead-letters prices g " + flags)...)
		contains(t, out, "\n    "+count+"  ", "redrive prices g")
		if counter.read != 3 {
			t.Errorf("with the flags %q, %d dead letters were read, want 3", flags, counter.read)
		}
	}
}

func TestStrictOrderFlag(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.appendPrices(2)
	s.refused(exitUsage, "needs --ordering key", "group", "create", "prices", "g", "--strict-order", "--ordering", "none")
	s.ok("group", "create", "prices", "g", "--ordering", "key", "--min-retry-delay", "1h")
	s.refused(exitUsage, "leave out --max-attempts", "group", "set", "prices", "g", "--strict-order", "--max-attempts", "3")
	s.refused(exitUsage, "needs --ordering key", "group", "set", "prices", "g", "--strict-order", "--ordering", "none")
	s.ok("group", "set", "prices", "g", "--strict-order")
	s.refused(exitUsage, "such as --max-attempts 25", "group", "set", "prices", "g", "--strict-order=false")

	s.ok("consume", "prices", "g", "--drain", "--exec", rejectSecond)
	contains(t, s.ok("group", "info", "prices", "g"), "4 events unfinished", "0 dead letters", "strict order")
	s.ok("retry-now", "prices", "g")
	expectLastApplied(t, s.ok("consume", "prices", "g", "--drain", "--exec", "echo $RHEO_ID"), 2)

	contains(t, s.run("group", "set", "prices", "g", "--max-attempts", "25").stderr, "later events can overtake a failed one")
}

func TestRedriveWarnsOfStrandedLettersAndPauses(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.appendPrices(2)
	s.ok("group", "create", "prices", "g")
	s.ok("consume", "prices", "g", "--drain", "--exec", "exit 65")
	s.ok("group", "pause", "prices", "g", "--key", "k0")
	contains(t, s.run("redrive", "prices", "g", "--id", "k0-3").stderr, "This will overtake 2 earlier dead letters", `The key "k0" is paused`)

	s.ok("group", "pause", "prices", "g")
	notes := s.run("redrive", "prices", "g", "--key", "k1").stderr
	contains(t, notes, "The group is paused")
	if strings.Contains(notes, "overtake") {
		t.Errorf("a redrive of a whole key has a warning: %s", notes)
	}
}

func TestSuggestedSeekHasACount(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.overtakePrices("key", 5)
	contains(t, strings.Join(strings.Fields(s.run("redrive", "prices", "g").stderr), " "), "(up to 10 events in all)")
}
