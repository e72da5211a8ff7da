package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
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
			s.appendPrices(c.keys)
			s.ok("group", "create", "prices", "g", "--ordering", c.ordering)
			contains(t, s.run("consume", "prices", "g", "--drain", "--exec", rejectSecond).stderr, "a redrive would break the order")
			contains(t, s.run("dead-letters", "prices", "g").stderr, "A redrive breaks the order of group g", "StrictOrder")

			// The advice that a script's redrive prints still repairs the damage afterwards.
			redriven := s.run("redrive", "prices", "g", "--id", "k0-2")
			contains(t, redriven.stdout, "1 dead letter")
			s.ok("consume", "prices", "g", "--drain")
			_, advice, _ := strings.Cut(redriven.stderr, c.command+" prices g ")
			args := append(strings.Fields(c.command), "prices", "g")
			for _, word := range regexp.MustCompile(`'[^']*'|\S+`).FindAllString(advice, -1) {
				args = append(args, strings.Trim(word, "'"))
			}
			if c.command == "group seek" {
				args = append(args, "--confirm")
			}
			s.ok(args...)
			expectLastApplied(t, s.ok("consume", "prices", "g", "--drain", "--exec", "echo $RHEO_ID"), c.keys)
			contains(t, s.run("dead-letters", "prices", "g").stderr, "no dead letters")
		})
	}
}

func TestRedriveAsksOnlyInOrderedGroups(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.appendPrices(1)
	for ordering, want := range map[string]int{"key": exitFailed, "none": exitDone} {
		s.ok("group", "create", "prices", ordering, "--ordering", ordering)
		s.ok("consume", "prices", ordering, "--drain", "--exec", rejectSecond)
		var text strings.Builder
		out := &sharedWriter{w: &text}
		a := &app{stdin: strings.NewReader("n\n"), stdout: out, stderr: out, stores: storeKinds, canAsk: true}
		if code := a.run(t.Context(), s.args([]string{"redrive", "prices", ordering})); code != want {
			t.Errorf("ordering %s: exit %d\n%s", ordering, code, &text)
		}
	}
	contains(t, s.ok("dead-letters", "prices", "key", "--each"), "k0-2")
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
		// The advice covers all the dead letters, even if the table doesn't.
		contains(t, out, "\n    "+count+"  ", "replay prices g --key k0 --key k1 --key k2")
		if counter.read != 3 {
			t.Errorf("with the flags %q, %d dead letters were read, want 3", flags, counter.read)
		}
	}
}

func TestRedriveAmongManyDeadLetters(t *testing.T) {
	t.Parallel()
	operator := onCall{t, rejectPrices(t, 1001)}
	const seek = "rheo --store memory: group seek prices g 0\n"

	out := operator.run("redrive", "prices", "g", "--key", "k7")
	contains(t, strings.Join(strings.Fields(out), " "), "A redrive breaks the order of group g", "1 dead letter",
		"their effects. This command reads all the dead letters, and tells you how: rheo --store memory: dead-letters prices g")
	contains(t, operator.run("dead-letters", "prices", "g"), seek)

	// With 1,000 left, the redrive itself can give the advice.
	contains(t, operator.run("redrive", "prices", "g", "--key", "k8"), seek)
}

func TestStrictOrderFlag(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.appendPrices(2)
	s.refused(exitUsage, "needs --ordering key", "group", "create", "prices", "g", "--strict-order")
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
