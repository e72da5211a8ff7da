package mongostore_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/event"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
	"github.com/rheo-go/rheo/store/storetest"
)

// appendIn appends events to the stream "s" in a transaction.
func (s *process) appendIn(ctx context.Context, tx storetest.Transaction, events ...rheo.Event) error {
	bound, err := tx.Tx.Bind(s.Store)
	if err != nil {
		return err
	}
	_, _, err = bound.Append(ctx, store.AppendRequest{Stream: "s"}, events)
	return err
}

// commit appends events to the stream "s" in a transaction of their own, which must succeed at the first try.
func (s *process) commit(t *testing.T, events ...rheo.Event) {
	t.Helper()
	tx := beginTransaction(t, s.database.Client())
	noError(t, s.appendIn(t.Context(), tx, events...))
	noError(t, tx.Commit())
}

// tryMove moves the staged events of the stream "s", as any read does.
func (s *process) tryMove(ctx context.Context) error {
	_, err := s.Streams(ctx, "s")
	return err
}

// Both transactions have their snapshots before any of the events exists.
func TestPublishersDoNotConflict(t *testing.T) {
	t.Parallel()
	s := newProcessWithEvents(t)
	other := s.newNeighbor(t)
	sessions := []*mongo.Session{s.startSession(t), s.startSession(t)}
	for _, session := range sessions {
		noError(t, session.StartTransaction())
		noError(t, s.collection("streams").FindOne(mongo.NewSessionContext(t.Context(), session), bson.D{}).Err())
	}
	other.append(t, "s", eventsFor(0, "plain")...)
	other.commit(t, eventsFor(0, "moved")...)
	noError(t, other.tryMove(t.Context()))
	for i, session := range sessions {
		noError(t, s.client.Stream("s").AppendTx(t.Context(), mongostore.SessionTx(session), rheo.Event{ID: fmt.Sprint("tx ", i)}))
	}
	for _, session := range sessions {
		noError(t, session.CommitTransaction(t.Context()))
	}
	s.expectLog(t, "s", 0, "a", "b", "plain", "moved", "tx 0", "tx 1")
}

func TestStagedEventKeepsItsID(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	seat := eventsFor(0, "seat 12")[0]
	seat.Key = "alice"
	first := beginTransaction(t, s.database.Client())
	noError(t, s.appendIn(t.Context(), first, seat))
	err := s.appendIn(t.Context(), beginTransaction(t, s.database.Client()), seat)
	if !isTransient(err) {
		t.Errorf("a concurrent transaction with the same event got %v, want to start over", err)
	}
	noError(t, first.Commit())

	later := beginTransaction(t, s.database.Client())
	forBob := seat
	forBob.Key = "bob"
	expectError(t, s.appendIn(t.Context(), later, forBob), rheo.ErrConflict, "key differs")
	noError(t, s.appendIn(t.Context(), later, seat, eventsFor(0, "next")[0]))
	noError(t, later.Commit())
	s.expectLog(t, "s", 0, "seat 12", "next")
}

// The event is moved between the two reads in which a transaction looks for its ID.
func TestIDIsFoundDuringItsMove(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	s.commit(t, eventsFor(0, "a")...)
	mover := s.newNeighbor(t)
	reads := 0
	s.proxy.watchRequests(func(_ string, body bson.Raw) {
		name, _ := body.Lookup("find").StringValueOK()
		if name != s.collection("log").Name() && name != s.collection("scheduled").Name() {
			return
		}
		reads++
		if reads == 2 {
			noError(t, mover.tryMove(t.Context()))
		}
	})
	defer s.proxy.watchRequests(nil)
	other := eventsFor(0, "a")[0]
	other.Type = "other"
	expectError(t, s.appendIn(t.Context(), beginTransaction(t, s.database.Client()), other), rheo.ErrConflict, "type differs")
}

// Concurrent transactions share their read of the log. Each must still stage its own event, although the others have the
// same ID, because any of them may be the one that commits.
func TestSharedCheckKeepsTransactionsApart(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	const publishers = 8
	var want []string
	for round := range 2 * publishers {
		id := fmt.Sprint(round)
		want = append(want, id)
		hasSameContent := round%2 == 0
		errs := make([]error, publishers)
		txs := make([]storetest.Transaction, publishers)
		var appending sync.WaitGroup
		for i := range txs {
			txs[i] = beginTransaction(t, s.database.Client())
			events := eventsFor(0, id)
			if !hasSameContent {
				events[0].Key = fmt.Sprint(i)
			}
			appending.Go(func() { errs[i] = s.appendIn(t.Context(), txs[i], events[0], events[0]) })
		}
		appending.Wait()
		var succeeded []storetest.Transaction
		for i, err := range errs {
			if err == nil {
				succeeded = append(succeeded, txs[i])
			} else if !hasSameContent || !isTransient(err) {
				t.Fatal(err)
			}
		}
		if hasSameContent && len(succeeded) != 1 {
			t.Fatalf("%d transactions with the same event can commit, want 1", len(succeeded))
		}
		noError(t, succeeded[round%len(succeeded)].Commit())
	}
	s.expectLog(t, "s", 0, want...)
}

// Neither the log's length nor a backlog of staged events makes a transaction more expensive.
func TestCostOfStaging(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	mover := s.newNeighbor(t)
	s.append(t, "s", eventsFor(0, "first")...)
	s.commit(t, eventsFor(0, "with the marker")...)
	for i := range 40 {
		documents := s.countDocuments(func() {
			s.expectCommands(t, "a transaction", 4, func() error {
				s.commit(t, eventsFor(0, fmt.Sprint(i))...)
				return nil
			})
		})
		if documents > 4 {
			t.Fatalf("transaction %d has read %d documents", i, documents)
		}
		if i < 20 {
			noError(t, mover.tryMove(t.Context()))
		}
	}
}

func TestFindIDsMovesStagedEventsOnlyForItsOwnIDs(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	s.commit(t, eventsFor(0, numberIDs("e", 20)...)...)
	s.expectCommands(t, "another ID", 2, func() error {
		_, err := s.FindIDs(t.Context(), "s", map[int][]string{0: {"other"}})
		return err
	})
	found, err := s.FindIDs(t.Context(), "s", map[int][]string{0: {"e7"}})
	if err != nil || len(found) != 1 || found[0].Sequence != 8 {
		t.Errorf("found %+v, %v; want the staged event with sequence 8", found, err)
	}
}

// Once the staged events have been moved, only an append still pays for them.
func TestCommandsAfterStaging(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1, "g")
	s.commit(t, eventsFor(0, "a")...)
	s.append(t, "s", eventsFor(0, "b")...)
	noError(t, s.tryAcknowledge(t.Context(), "s", s.fetch(t, "s")...))
	s.expectCommands(t, "fetch of nothing", 2, func() error {
		_, err := s.tryFetch(t.Context(), "s", 1)
		return err
	})
	s.expectCommands(t, "poll", 2, func() error {
		_, err := s.FindDue(t.Context(), []store.GroupName{{Stream: "s", Group: "g"}})
		return err
	})
	s.expectCommands(t, "append", 3, func() error {
		_, _, err := s.tryAppend(t.Context(), "s", eventsFor(0, "c")...)
		return err
	})
}

func TestSurveyMovesEveryStream(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	names := []string{"orders", "payments", "quiet"}
	for _, name := range names {
		s.create(t, name, 2, "g")
	}
	publish := func() {
		tx := beginTransaction(t, s.database.Client())
		for _, name := range names[:2] {
			noError(t, s.client.Stream(name).AppendTx(t.Context(), tx.Tx, make([]rheo.Event, 2)...))
		}
		noError(t, tx.Commit())
	}
	publish()
	counts, err := s.CountScheduledOf(t.Context(), names...)
	noError(t, err)
	next, _, err := s.NextScheduled(t.Context(), names)
	noError(t, err)
	if len(counts) > 0 || len(next) > 0 {
		t.Errorf("staged events count as scheduled: %v, %v", counts, next)
	}
	streams, err := s.Streams(t.Context())
	noError(t, err)
	publish()
	groups, err := s.GroupsOf(t.Context())
	noError(t, err)
	for i, want := range []int64{2, 2, 0} {
		if streams[i].Events != want || groups[i].Lag != 2*want {
			t.Errorf("%s had %d events, and then a lag of %d, want %d and %d", names[i], streams[i].Events, groups[i].Lag, want, 2*want)
		}
	}
}

func TestLargeStagedEventsTakeSeveralSteps(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	for i, size := range []int{3 << 20, 14 << 20, 3 << 20, 3 << 20} {
		events := eventsFor(0, fmt.Sprint(i))
		events[0].Payload = rheo.JSON(strings.Repeat("x", size))
		s.commit(t, events...)
	}
	s.expectLog(t, "s", 0, "0", "1", "2", "3")
}

// The mover loses its connection at each of its commands in turn. Retention then runs before anybody else has moved.
//
//nolint:tparallel // each subtest finds out whether another is needed
func TestMoverIsKilledAtEachStep(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, f := range []fate{loseRequest, loseReply} {
		for nth, wasKilled := 1, true; wasKilled; nth++ {
			t.Run(fmt.Sprintf("fate %d at command %d", f, nth), func(t *testing.T) {
				s := newProcess(t, mongostore.Options{WithoutChangeStream: true})
				s.create(t, "s", 2)
				s.commit(t, append(eventsFor(0, "a", "b"), eventsFor(1, "c")...)...)
				s.commit(t, eventsFor(0, "d")...)
				mover := s.newNeighbor(t)
				noError(t, mover.Ping(t.Context()))
				ctx, kill := context.WithCancel(t.Context())
				defer kill()
				reached := mover.proxy.loseCommand(nth, f, loseRequest, func() {})
				mover.proxy.watchRequests(func(string, bson.Raw) {
					if reached() {
						kill()
					}
				})
				err := mover.tryMove(ctx)
				wasKilled = reached()
				if errors.Is(err, rheo.ErrAmbiguous) || !wasKilled && err != nil {
					t.Errorf("the read returned %v", err)
				}
				mover.proxy.watchRequests(nil)
				mover.proxy.setFate(nil)

				_, err = s.Trim(store.AllowPending(t.Context()), store.TrimRequest{Stream: "s", Through: []int64{0, 1}, Limit: 10})
				noError(t, err)
				s.append(t, "s", eventsFor(0, "e")...)
				s.expectLog(t, "s", 0, "a", "b", "d", "e")
				s.expectEnds(t, 4, 1)
				s.expectDocuments(t, "scheduled", bson.M{}, 0)
			})
		}
	}
}

// expectEnds checks where the partitions of the stream "s" end.
func (s *process) expectEnds(t *testing.T, want ...int64) {
	t.Helper()
	infos, err := s.Streams(t.Context(), "s")
	noError(t, err)
	if fmt.Sprint(infos[0].Last) != fmt.Sprint(want) {
		t.Errorf("the partitions end at %v, want %v", infos[0].Last, want)
	}
}

// One mover stalls after each of its commands in turn. Meanwhile, another moves the events, and retention forgets their
// IDs.
//
//nolint:tparallel // each subtest finds out whether another is needed
func TestStalledMoverDoesNotAppendAgain(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for stallAfter, hasStalled := int64(1), true; hasStalled; stallAfter++ {
		t.Run(fmt.Sprint(stallAfter), func(t *testing.T) {
			var left atomic.Int64
			var meanwhile func()
			monitor := &event.CommandMonitor{Succeeded: func(context.Context, *event.CommandSucceededEvent) {
				if left.Add(-1) == 0 {
					meanwhile()
				}
			}}
			slow := newProcessAt(t, newProxy(t), func(o *options.ClientOptions) { o.SetMonitor(monitor) }, mongostore.Options{})
			slow.create(t, "s", 1)
			other := slow.newNeighbor(t)
			other.commit(t, eventsFor(0, "a", "b")...)
			hasStalled = false
			meanwhile = func() {
				hasStalled = true
				other.commit(t, eventsFor(0, "c")...)
				other.append(t, "s", eventsFor(0, "d")...)
				_, err := other.Trim(t.Context(), store.TrimRequest{Stream: "s", Through: []int64{4}, Limit: 10})
				noError(t, err)
				slow.clock.Advance(time.Minute)
			}
			left.Store(stallAfter)
			err := slow.tryMove(t.Context())
			left.Store(0)
			if err != nil && !errors.Is(err, rheo.ErrUnavailable) {
				t.Error(err)
			}
			if hasStalled {
				other.expectEnds(t, 4)
				other.expectLog(t, "s", 0)
			}
			other.expectDocuments(t, "scheduled", bson.M{}, 0)
		})
	}
}

// A mover has appended the event, but died before deleting its document. The trim's first read comes too early to notice.
func TestTrimFinishesTheMove(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	s.commit(t, eventsFor(0, "a")...)
	undoDeletion := sync.OnceFunc(backUp(t, s.collection("scheduled")))
	noError(t, s.tryMove(t.Context()))
	trimmer := s.newNeighbor(t)
	trimmer.proxy.watchRequests(func(_ string, body bson.Raw) {
		if name, _ := body.Lookup("find").StringValueOK(); name == s.collection("groups").Name() {
			undoDeletion()
		}
	})
	_, err := trimmer.Trim(t.Context(), store.TrimRequest{Stream: "s", Through: []int64{1}, Limit: 10})
	noError(t, err)
	s.expectEnds(t, 1)
}

// The holder of the lease has stopped responding. A watcher leaves the move to it, until the lease has expired.
func TestMoverWaitsForTheLease(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	watching := s.newNeighbor(t)
	noError(t, watching.tryMove(t.Context()))
	hints, stop := watching.Notify("s")
	defer stop()
	<-hints // the change stream is open

	const milliseconds = 1000
	var dead, next struct {
		Holder int64     `bson:"mover"`
		Until  time.Time `bson:"mover_until"`
	}
	takeLease := bson.A{bson.M{"$set": bson.M{"mover": 1, "mover_until": bson.M{"$add": bson.A{"$$NOW", milliseconds}}}}}
	after := options.FindOneAndUpdate().SetReturnDocument(options.After)
	noError(t, s.collection("streams").FindOneAndUpdate(t.Context(), bson.M{}, takeLease, after).Decode(&dead))
	s.commit(t, eventsFor(0, "a")...)
	await.Until(t, "the event is in the log", func() bool {
		return s.collection("log").FindOne(t.Context(), bson.M{"ids": "a"}).Err() == nil
	})
	noError(t, s.collection("streams").FindOne(t.Context(), bson.M{}).Decode(&next))
	takenAt := next.Until.Add(-milliseconds * time.Millisecond)
	if next.Holder == dead.Holder || takenAt.Before(dead.Until) {
		t.Errorf("the event was moved under the lease %+v, which follows %+v", next, dead)
	}
}

// The watcher never reads, so only the change stream can have made its process move the event.
func TestChangeStreamStartsTheMover(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	watching := s.newStore(t)
	noError(t, watching.tryMove(t.Context()))
	hints, stop := watching.Notify("s")
	defer stop()
	<-hints // the change stream is open
	s.commit(t, eventsFor(0, "a")...)
	await.Until(t, "the event is in the log", func() bool {
		return s.collection("log").FindOne(t.Context(), bson.M{"ids": "a"}).Err() == nil
	})
}

// The transaction commits only after the publisher's first look for staged events.
func TestPublisherMovesWithoutConsumers(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.options.Clock = nil
	s.open(t)
	s.create(t, "s", 1)
	var hasLooked atomic.Bool
	s.proxy.watchRequests(func(_ string, body bson.Raw) {
		if !body.Lookup("filter", "place").IsZero() {
			hasLooked.Store(true)
		}
	})
	tx := beginTransaction(t, s.database.Client())
	noError(t, s.appendIn(t.Context(), tx, eventsFor(0, "a")...))
	await.Until(t, "the publisher looks for staged events", hasLooked.Load)
	noError(t, tx.Commit())
	isMoved := func(id string) bool { return s.collection("log").FindOne(t.Context(), bson.M{"ids": id}).Err() == nil }
	await.Until(t, "the event is in the log", func() bool { return isMoved("a") })

	noError(t, s.Close())

	// Close gives up after a second, so a busy machine may need several tries.
	await.Until(t, "a publisher has moved its event before closing", func() bool {
		shortLived := s.newStore(t)
		id := rand.Text()
		shortLived.commit(t, eventsFor(0, id)...)
		noError(t, shortLived.Close())
		return isMoved(id)
	})
}

func TestSecondCloseDoesNotCancelTheMove(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.options.Clock = nil
	s.create(t, "s", 1)
	closeTwice := func() (isMoved bool) {
		shortLived := s.newStore(t)
		id := rand.Text()
		shortLived.commit(t, eventsFor(0, id)...)
		var closing sync.WaitGroup
		closing.Go(func() { _ = shortLived.Close() })
		closing.Go(func() { _ = shortLived.Close() })
		closing.Wait()
		return s.collection("log").FindOne(t.Context(), bson.M{"ids": id}).Err() == nil
	}
	// The two calls don't always overlap, so one success proves nothing. A busy machine may need several tries.
	inARow := 0
	await.Until(t, "five publishers in a row have moved their events", func() bool {
		inARow++
		if !closeTwice() {
			inARow = 0
		}
		return inARow == 5
	})
}

// Earlier releases took the mark off a staged event whose ID was taken, and may then have trimmed the other event.
func TestStagedEventWithoutItsMarkIsMoved(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	s.commit(t, eventsFor(0, "a")...)
	_, err := s.collection("scheduled").UpdateMany(t.Context(), bson.M{}, bson.M{"$unset": bson.M{"moving": ""}})
	noError(t, err)
	s.expectLog(t, "s", 0, "a")
}

func TestDeletedStreamLeavesNothingStaged(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	s.commit(t, eventsFor(0, "a")...)
	late := beginTransaction(t, s.database.Client())
	noError(t, s.appendIn(t.Context(), late, eventsFor(0, "late")...))
	other := s.newNeighbor(t)
	noError(t, other.DeleteStream(t.Context(), "s"))
	s.expectDocuments(t, "scheduled", bson.M{}, 0)
	s.expectDocuments(t, "log", bson.M{}, 1) // the closing commit

	noError(t, late.Commit())
	other.create(t, "s", 1)
	err := s.appendIn(t.Context(), beginTransaction(t, s.database.Client()), eventsFor(0, "for the old stream")...)
	expectError(t, err, rheo.ErrNotFound, "stream")
	s.commit(t, eventsFor(0, "b")...)
	s.expectLog(t, "s", 0, "b")
}

// A restore removes the marker, although the publisher has seen it.
func TestMarkerIsWrittenAgain(t *testing.T) {
	t.Parallel()
	s := newProcessWithEvents(t)
	restore := backUp(t, s.collection("log"))
	s.commit(t, eventsFor(0, "lost")...)
	s.commit(t, eventsFor(0, "lost too")...)
	noError(t, s.tryMove(t.Context()))
	restore()
	s.commit(t, eventsFor(0, "c")...)
	s.newNeighbor(t).append(t, "s", eventsFor(0, "d")...)
	s.expectLog(t, "s", 0, "a", "b", "c", "d")
}

// An append takes the ID of one staged event before its transaction commits, so the mover has to split its batch.
func TestStagedEventsKeepOrderAroundADroppedOne(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	ids := []string{"a", "b", "c", "d", "e"}
	s.create(t, "s", len(ids))
	for i, taken := range ids {
		tx := beginTransaction(t, s.database.Client())
		noError(t, s.appendIn(t.Context(), tx, eventsFor(i, ids...)...))
		conflicting := eventsFor(i, taken)
		conflicting[0].Type = "other"
		s.append(t, "s", conflicting...)
		noError(t, tx.Commit())
		s.append(t, "s", eventsFor(i, "last")...)
		s.expectLog(t, "s", i, slices.Concat([]string{taken}, ids[:i], ids[i+1:], []string{"last"})...)
	}
}

// Each time the mover checks that its events are still staged, the oldest has gone, as if another process had moved it
// and retention had removed it.
func TestAppendWaitsForAMoverThatIsOftenOvertaken(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	s.commit(t, eventsFor(0, "a", "b", "c", "d", "e")...)
	scheduled := s.newNeighbor(t).collection("scheduled")
	var checks atomic.Int64
	s.proxy.watchRequests(func(_ string, body bson.Raw) {
		name, _ := body.Lookup("aggregate").StringValueOK()
		if name != scheduled.Name() || checks.Add(1) > 3 {
			return
		}
		isStaged := bson.D{{Key: "staged", Value: bson.D{{Key: "$exists", Value: true}}}}
		oldest := options.FindOneAndDelete().SetSort(bson.D{{Key: "arrival", Value: 1}})
		if err := scheduled.FindOneAndDelete(t.Context(), isStaged, oldest).Err(); err != nil {
			t.Error(err)
		}
	})
	defer s.proxy.watchRequests(nil)
	s.append(t, "s", eventsFor(0, "last")...)
	s.expectLog(t, "s", 0, "d", "e", "last")
}
