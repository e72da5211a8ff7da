// Package actioncases lists the dashboard's actions on a group, each with a change between its count and its click. One
// suite plays them in a browser, and another over HTTP on every store.
package actioncases

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

// Case is played in the order of its fields. After Undo, the form is sent again, and must change nothing.
type Case struct {
	Name    string
	Prepare func(*Fixture)
	Page    string // of the confirmation
	Change  func(*Fixture)
	Button  string
	Message string
	Want    string // from Fixture.Describe
	Undo    func(*Fixture)
}

// Fixture is the unordered group billing of the stream orders. An event's key is the first letter of its ID.
type Fixture struct {
	t        *testing.T
	group    *rheo.Group
	receiver *rheo.Receiver
}

// NewFixture creates the stream and the group.
func NewFixture(t *testing.T, client *rheo.Client) *Fixture {
	t.Helper()
	f := &Fixture{t: t}
	stream, err := client.EnsureStream(t.Context(), "orders", &rheo.StreamConfig{Partitions: 2})
	f.must(err)
	f.group, err = stream.EnsureGroup(t.Context(), "billing", &rheo.GroupConfig{Ordering: rheo.OrderingNone, MinRetryDelay: time.Hour})
	f.must(err)
	f.receiver = rheo.NewReceiver(f.group, &rheo.ReceiverOptions{LeaseDuration: 10 * time.Minute})
	t.Cleanup(func() { _ = f.receiver.Close() })
	return f
}

func (f *Fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

var (
	errDown     = errors.New("down")
	errRejected = rheo.Reject(errDown)
	errInFlight = errors.New("leave the event in flight")
)

// add appends events, and settles them with the outcome.
func (f *Fixture) add(outcome error, ids ...string) {
	for _, id := range ids {
		_, err := f.group.Stream().Append(f.t.Context(), rheo.Event{ID: id, Key: id[:1], Timestamp: time.Now().Add(-time.Minute)})
		f.must(err)
	}
	f.settle(outcome, len(ids))
}

func (f *Fixture) settle(outcome error, count int) {
	for count > 0 {
		deliveries, err := f.receiver.Receive(f.t.Context(), count)
		f.must(err)
		count -= len(deliveries)
		if !errors.Is(outcome, errInFlight) {
			f.must(f.receiver.Settle(f.t.Context(), outcome, deliveries...))
		}
	}
}

func (f *Fixture) replay(ids ...string) {
	_, err := f.group.Replay(f.t.Context(), rheo.Filter{IDs: ids})
	f.must(err)
}

// Describe lists the events that aren't finished and the pauses, as in "a1:dead b1:due paused".
func (f *Fixture) Describe() string {
	ctx := f.t.Context()
	var words []string
	for letter, err := range f.group.DeadLetters(ctx, rheo.Filter{}) {
		f.must(err)
		words = append(words, letter.ID+":dead")
	}
	for e, err := range f.group.Pending(ctx) {
		f.must(err)
		words = append(words, e.ID+":"+describePending(&e))
	}
	info, err := f.group.Info(ctx)
	f.must(err)
	if info.Paused != "" {
		words = append(words, "paused")
	}
	limits, err := f.group.Limits(ctx, 10)
	f.must(err)
	for _, limit := range limits {
		words = append(words, limit.Key+":paused")
	}
	slices.Sort(words)
	return strings.Join(words, " ")
}

func describePending(e *rheo.PendingEvent) string {
	switch {
	case e.GivenUp:
		return "stopping"
	case e.Consumer != "":
		return "running"
	case time.Until(e.Until) > time.Minute:
		return "delayed"
	}
	return "due"
}

func add(outcome error, ids ...string) func(*Fixture) {
	return func(f *Fixture) { f.add(outcome, ids...) }
}

func settle(outcome error, count int) func(*Fixture) {
	return func(f *Fixture) { f.settle(outcome, count) }
}

// failAgain brings back events that the action has removed.
func failAgain(outcome error, ids ...string) func(*Fixture) {
	return func(f *Fixture) {
		f.replay(ids...)
		f.settle(outcome, len(ids))
	}
}

func pause(f *Fixture)     { f.must(f.group.Pause(f.t.Context(), "repairs", time.Time{})) }
func resume(f *Fixture)    { f.must(f.group.Resume(f.t.Context())) }
func pauseKey(f *Fixture)  { f.must(f.group.PauseKey(f.t.Context(), "a", "repairs", time.Time{})) }
func resumeKey(f *Fixture) { f.must(f.group.ResumeKey(f.t.Context(), "a")) }

const confirm = "confirm?stream=orders&group=billing&action="

// All has a case for each action.
var All = []Case{
	{
		"redrive", add(errRejected, "a1", "b1"), confirm + "redrive&reason=down", add(errRejected, "a2"),
		"Redrive 2 events", "2 events will be delivered again.", "a1:due a2:dead b1:due", settle(errRejected, 2),
	},
	{
		"discard", add(errRejected, "a1", "b1"), confirm + "discard&all=yes", add(errRejected, "a2"),
		"Discard 2 dead letters", "2 dead letters discarded.", "a2:dead", failAgain(errRejected, "a1"),
	},
	{
		"discard what has failed again", add(errRejected, "a1", "b1"), confirm + "discard&all=yes", failAgain(errRejected, "a1"),
		"Discard 2 dead letters", "1 of 2 dead letters discarded", "a1:dead", failAgain(errRejected, "b1"),
	},
	{
		"give up", add(errDown, "a1", "b1"), confirm + "give-up&reason=down", add(errDown, "a2"),
		"Give up on 2 events", "2 events given up.", "a1:dead a2:delayed b1:dead", failAgain(errDown, "a1"),
	},
	{
		"give up too late", add(errDown, "a1"), confirm + "give-up&reason=down", failAgain(errInFlight, "a1"),
		"Give up on 1 event", "has begun its next attempt", "a1:running", failAgain(errDown, "a1"),
	},
	{
		"give up in flight", add(errInFlight, "a1"), confirm + "give-up-in-flight&event=0-1&event=1-1", add(errInFlight, "b1", "c1", "d1", "e1"),
		"Give up on 1 event in flight", "1 event given up.", "a1:stopping b1:running c1:running d1:running e1:running", failAgain(errInFlight, "a1"),
	},
	{
		"retry", add(errDown, "a1", "b1"), confirm + "retry-now", add(errDown, "a2"),
		"Retry 2 events now", "2 events will be retried immediately.", "a1:due a2:delayed b1:due", settle(errDown, 2),
	},
	{
		"retry a key", add(errDown, "a1", "b1"), confirm + "retry-key&key=a", add(errDown, "a2"),
		"Retry 1 event now", "1 event will be retried immediately.", "a1:due a2:delayed b1:delayed", settle(errDown, 1),
	},
	{
		"give up on a key", add(errDown, "a1", "b1"), confirm + "give-up-key&key=a", add(errDown, "a2"),
		"Give up on 1 event", "1 event given up.", "a1:dead a2:delayed b1:delayed", failAgain(errDown, "a1"),
	},
	{
		"replay", add(nil, "a1", "b1"), "replay?stream=orders&group=billing&since=1h", add(nil, "a2", "b2"),
		"Replay 2 events", "2 events will be delivered again.", "a1:due b1:due", settle(nil, 2),
	},
	{"pause", add(nil), confirm + "pause", add(nil, "a1"), "Pause", "You have paused the group.", "paused", resume},
	{"resume", pause, confirm + "resume", pauseKey, "Resume", "You have resumed the group.", "a:paused", pause},
	{"resume another pause", add(nil), confirm + "resume", pause, "Resume", "repairs", "paused", add(nil)},
	{"pause a key", add(nil), confirm + "pause-key&key=a", add(nil, "a1"), "Pause the key", "You have paused the key.", "a:paused", resumeKey},
	{"resume a key", pauseKey, confirm + "resume-key&key=a", pause, "Resume the key", "You have resumed the key.", "paused", pauseKey},
}
