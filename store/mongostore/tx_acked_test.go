package mongostore_test

import (
	"context"
	"errors"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
	"github.com/rheo-go/rheo/store/storetest"
)

// beginEffect begins a transaction that has written the effect of an event, so it has its snapshot.
func (s *process) beginEffect(t *testing.T, d *rheo.Delivery) (tx storetest.Transaction, ack func() error) {
	t.Helper()
	ctx, session := context.WithoutCancel(t.Context()), s.startSession(t)
	if err := session.StartTransaction(); err != nil {
		t.Fatal(err)
	}
	if _, err := s.collection("effects").InsertOne(mongo.NewSessionContext(ctx, session), bson.M{"event": d.ID}); err != nil {
		t.Fatal(err)
	}
	tx = storetest.Transaction{
		Commit:   func() error { return session.CommitTransaction(ctx) },
		Rollback: func() error { return session.AbortTransaction(ctx) },
	}
	return tx, func() error {
		bound, err := mongostore.SessionTx(session).Bind(s.Store)
		if err != nil {
			return err
		}
		errs, err := bound.Settle(ctx, store.SettleRequest{Stream: "s", Group: "g", Settlements: acknowledge([]*rheo.Delivery{d})})
		return errors.Join(append(errs, err)...)
	}
}

// commitEffect handles an event in a transaction, and does not tell the store afterwards, like a process that is killed.
func (s *process) commitEffect(t *testing.T, d *rheo.Delivery) error {
	t.Helper()
	tx, ack := s.beginEffect(t, d)
	if err := ack(); err != nil {
		_ = tx.Rollback() // a conflict has ended it already
		return err
	}
	return tx.Commit()
}

func newProcessWithEffects(t *testing.T) *process {
	t.Helper()
	s := newProcessWithEvents(t)
	noError(t, s.database.CreateCollection(t.Context(), s.collection("effects").Name()))
	return s
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (s *process) expectNoNotes(t *testing.T) {
	t.Helper()
	s.expectDocuments(t, "ledgers", bson.M{"acked": bson.M{"$exists": true}}, 0)
}

// TestAcknowledgementsDoNotConflict keeps two transactions open, while the group renews, fetches and settles in their partition.
func TestAcknowledgementsDoNotConflict(t *testing.T) {
	t.Parallel()
	s := newProcessWithEffects(t)
	held := s.fetch(t, "s")
	first, ackFirst := s.beginEffect(t, held[0])
	second, ackSecond := s.beginEffect(t, held[1])
	noError(t, s.tryRenew(t.Context(), "s", held...))
	noError(t, errors.Join(ackFirst(), ackSecond(), s.tryRenew(t.Context(), "s", held...)))
	s.append(t, "s", eventsFor(0, "c")...)
	noError(t, s.tryAcknowledge(t.Context(), "s", s.fetch(t, "s")...))
	noError(t, errors.Join(second.Commit(), first.Commit()))
	noError(t, s.FinishTx(t.Context(), "s", "g", []store.Lease{held[0].Lease, held[1].Lease}))
	s.expectNoNotes(t)
	s.expectDocuments(t, "ledgers", bson.M{"frontier": 3}, 1)
}

// TestTwoHolders lets the lease of a process expire at each step of its transaction. Another process gets the event, and handles it as long as it comes.
// Exactly one of them may commit.
func TestTwoHolders(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, when := range []string{"before AckTx", "before the commit", "before the rollback", "before the commit, and the other fails", "after the commit"} {
		t.Run(when, func(t *testing.T) {
			t.Parallel()
			s := newProcessWithEffects(t)
			other, held := s.newNeighbor(t), s.fetch(t, "s")
			noError(t, s.tryAcknowledge(t.Context(), "s", held[1]))
			tx, ack := s.beginEffect(t, held[0])
			takeOver := func() []*rheo.Delivery {
				s.clock.Advance(leaseDuration)
				return other.fetch(t, "s")
			}
			finish := func() { noError(t, other.FinishTx(t.Context(), "s", "g", []store.Lease{held[0].Lease})) }
			var taken []*rheo.Delivery
			switch when {
			case "before AckTx":
				noError(t, other.commitEffect(t, takeOver()[0]))
				finish()
				s.expectNoNotes(t)
				if err := ack(); !errors.Is(err, rheo.ErrStaleLease) && !errors.Is(err, rheo.ErrUnavailable) {
					t.Errorf("the first holder has got %v", err)
				}
				_ = tx.Rollback() // a conflict has ended it already
			case "after the commit":
				noError(t, errors.Join(ack(), tx.Commit()))
				if len(takeOver()) > 0 {
					t.Error("the event has come again")
				}
			default:
				noError(t, ack())
				taken = takeOver()
				expectError(t, other.commitEffect(t, taken[0]), rheo.ErrUnavailable, "")
				if when == "before the commit, and the other fails" {
					noError(t, other.trySettle(t.Context(), "s", store.Settlement{Lease: taken[0].Lease, Outcome: store.Retry, InTx: true}))
				}
				if when == "before the rollback" {
					noError(t, errors.Join(tx.Rollback(), other.commitEffect(t, taken[0])))
					break
				}
				noError(t, tx.Commit())
				if when == "before the commit, and the other fails" {
					s.expectLag(t, "s", 2)
					taken = other.fetch(t, "s")
				}
				expectError(t, other.commitEffect(t, taken[0]), rheo.ErrStaleLease, "")
			}
			s.expectLag(t, "s", 0)
			s.expectDocuments(t, "effects", bson.M{}, 1)
			finish()
			s.expectNoNotes(t)
		})
	}
}

// TestReplayAfterNote replays events whose notes are still there: one that the ledger has not got yet, and one that nobody has deleted afterwards.
func TestReplayAfterNote(t *testing.T) {
	t.Parallel()
	s := newProcessWithEffects(t)
	held := s.fetch(t, "s")
	noError(t, s.commitEffect(t, held[0]))
	s.proxy.setFate(func(command string) fate {
		if command == "delete" {
			return loseRequest
		}
		return pass
	})
	noError(t, s.FinishTx(t.Context(), "s", "g", []store.Lease{held[0].Lease}))
	s.proxy.setFate(nil)
	noError(t, s.commitEffect(t, held[1]))
	noError(t, s.tryRepair(t.Context(), "s", store.Replay, 2, map[int][]store.Range{0: rangeFrom(1)}))
	for _, d := range s.fetch(t, "s") {
		noError(t, s.commitEffect(t, d))
	}
	s.expectDocuments(t, "effects", bson.M{}, 4)
	noError(t, s.DeleteGroup(t.Context(), "s", "g"))
	s.expectNoNotes(t)
}

// TestWatchingWritesNothing watches a group with two notes: one that the ledger has not got yet, and one that nobody has deleted afterwards.
func TestWatchingWritesNothing(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	ctx := t.Context()
	s := newProcessWithEffects(t)
	s.append(t, "s", eventsFor(0, "c")...)
	held := s.fetch(t, "s")
	noError(t, s.commitEffect(t, held[0]))
	s.proxy.setFate(func(command string) fate {
		if command == "delete" {
			return loseRequest
		}
		return pass
	})
	noError(t, s.FinishTx(ctx, "s", "g", []store.Lease{held[0].Lease}))
	s.proxy.setFate(nil)
	noError(t, s.commitEffect(t, held[1]))

	s.proxy.takeCounts()
	group := rheo.New(s.Store, nil).Stream("s").Group("g")
	noError(t, group.Wait(ctx, held[0].Event, held[1].Event))
	s.expectLag(t, "s", 1)
	if pending, err := rheo.Collect(group.Pending(ctx)); err != nil || len(pending) != 1 {
		t.Errorf("%d events are pending, %v; want 1", len(pending), err)
	}
	if all, err := s.GroupsOf(ctx, "s"); err != nil || len(all) != 1 || all[0].InFlight != 1 {
		t.Errorf("the overview has %+v, %v; want 1 event in flight", all, err)
	}
	counts := s.proxy.takeCounts()
	if counts["insert"]+counts["update"]+counts["delete"]+counts["findAndModify"] > 0 {
		t.Errorf("the commands were %v, want no writes", counts)
	}
}
