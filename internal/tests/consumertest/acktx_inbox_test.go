package consumertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/observe"
)

// fakeInbox has the events whose transactions were committed.
type fakeInbox struct{ committed []string }

// fakeInboxTx is a transaction on another database than the store, as package inbox has it.
type fakeInboxTx struct {
	inbox *fakeInbox
	noted []string
}

func (tx *fakeInboxTx) Bind(rheo.Store) (rheo.Store, error) { return nil, rheo.ErrUnsupported }

func (tx *fakeInboxTx) NoteEvents(_ context.Context, stream, group string, events []observe.Event) ([]bool, error) {
	if stream != "stream" || group != "group" {
		return nil, fmt.Errorf("got stream %q and group %q", stream, group)
	}
	isRepeated := make([]bool, len(events))
	for i, e := range events {
		isRepeated[i] = slices.Contains(slices.Concat(tx.inbox.committed, tx.noted), e.ID)
		tx.noted = append(tx.noted, e.ID)
	}
	return isRepeated, nil
}

func (tx *fakeInboxTx) commit() { tx.inbox.committed = append(tx.inbox.committed, tx.noted...) }

// If an event was committed and comes again, the consumer finishes it without a second commit, even if the handler ignores the error
// of AckTx.
func TestInbox(t *testing.T) {
	t.Parallel()
	for name, returned := range map[string]func(err error) error{
		"as it is":   func(err error) error { return err },
		"as text":    func(err error) error { return errors.New(err.Error()) },
		"rejected":   rheo.Reject,
		"panicked":   func(err error) error { panic(err) },
		"not at all": func(error) error { return nil },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 2}, func(b *testbed) {
				inbox, seen := &fakeInbox{}, newCalls()
				run := b.start(seen.of(func(ctx context.Context, d *rheo.Delivery) error {
					tx := &fakeInboxTx{inbox: inbox}
					if err := rheo.AckTx(ctx, tx, d); err != nil {
						return returned(err)
					}
					tx.commit()
					return errCommit // the reply to the commit was lost
				}), nil)
				b.append("e")
				b.pass(time.Minute)
				run.stop()
				expectEqual(b.t, "handled", seen.events(), []string{"e/1", "e/2"})
				expectEqual(b.t, "committed", inbox.committed, []string{"e"})
				expectEqual(b.t, "settled", b.settlements(), []string{"retry e", "acknowledge e"})
				expectEqual(b.t, "dead letters", b.deadLetters(), nil)
				if logged := b.logs.at(slog.LevelInfo, "event"); len(logged) != 2 || !strings.Contains(logged[1], "skipped because it was already handled") {
					b.t.Errorf("logged: %v", logged)
				}
				b.expectLag(0)
			})
		})
	}
}

// If the inbox has some events of a batch, those are finished. The others come again at once, and the attempt does not count.
func TestInboxHasPartOfBatch(t *testing.T) {
	t.Parallel()
	for _, ordering := range []rheo.Ordering{rheo.OrderingNone, rheo.OrderingPartition} {
		t.Run(string(ordering), func(t *testing.T) {
			t.Parallel()
			withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 1, Ordering: ordering}, func(b *testbed) {
				b.append("e1", "e2", "e3", "e4")
				inbox := &fakeInbox{committed: []string{"e2", "e4"}}
				run := b.startBatches(func(ctx context.Context, batch []*rheo.Delivery) error {
					tx := &fakeInboxTx{inbox: inbox}
					err := rheo.AckTx(ctx, tx, batch...)
					if err == nil {
						tx.commit()
					}
					return err
				}, &rheo.ConsumerOptions{BatchSize: 4})
				b.pass(time.Minute)
				run.stop()
				expectEqual(b.t, "committed", inbox.committed, []string{"e2", "e4", "e1", "e3"})
				expectEqual(b.t, "settled", b.settlements(), []string{
					"release e1", "acknowledge e2", "release e3", "acknowledge e4", "acknowledge e1", "acknowledge e3",
				})
				expectEqual(b.t, "dead letters", b.deadLetters(), nil)
				b.expectLag(0)
			})
		})
	}
}

// If a handler notes an event twice in its transaction, the inbox has the event, but the transaction rolls back. So the event is not
// finished.
func TestInboxTwiceInTransaction(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 1}, func(b *testbed) {
		b.append("e")
		run := b.start(func(ctx context.Context, d *rheo.Delivery) error {
			tx := &fakeInboxTx{inbox: &fakeInbox{}}
			b.must(rheo.AckTx(ctx, tx, d))
			return rheo.AckTx(ctx, tx, d)
		}, nil)
		b.pass(time.Minute)
		run.stop()
		if letters := b.deadLetters(); len(letters) != 1 || !strings.Contains(letters[0], "call AckTx once") {
			b.t.Errorf("dead letters: %v", letters)
		}
	})
}
