package mongostore_test

import (
	"errors"
	"slices"
	"sync"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/mongostore"
)

func (s *process) expectStaging(t *testing.T, want bool) {
	t.Helper()
	isStaging, err := s.IsStaging(t.Context())
	if err != nil || isStaging != want {
		t.Errorf("IsStaging returned %t, %v, want %t", isStaging, err, want)
	}
}

// isTransient reports whether WithTransaction would start over after err.
func isTransient(err error) bool {
	labeled, ok := errors.AsType[mongo.LabeledError](err)
	return ok && labeled.HasErrorLabel("TransientTransactionError")
}

func TestOnlyANewDatabaseStagesFromTheStart(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, existing := range []string{"orders", "log", "schema"} {
		t.Run(existing, func(t *testing.T) {
			t.Parallel()
			s := &process{database: shared.open(t), options: mongostore.Options{Prefix: newPrefix()}}
			s.open(t)
			noError(t, s.database.CreateCollection(t.Context(), s.options.Prefix+existing))
			var starting sync.WaitGroup
			for range 3 {
				other := s.newStore(t)
				starting.Go(func() {
					if err := other.EnsureSchema(t.Context()); err != nil {
						t.Error(err)
					}
				})
			}
			starting.Wait()
			isNew := existing == "orders" // the application's own collection
			s.expectStaging(t, isNew)
			indexes, err := s.collection("scheduled").Indexes().ListSpecifications(t.Context())
			noError(t, err)
			hasIndex := slices.ContainsFunc(indexes, func(i mongo.IndexSpecification) bool { return i.Name == "staged_order" })
			if hasIndex != isNew {
				t.Errorf("the index for staged events exists: %t, want %t", hasIndex, isNew)
			}

			noError(t, s.SetStaging(t.Context(), false))
			noError(t, s.EnsureSchema(t.Context()))
			s.expectStaging(t, false)
		})
	}
}

func TestRunningProcessFollowsTheSwitch(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	forgetStaging(t, s.collection("schema"))
	s.create(t, "s", 1)
	operator := s.newNeighbor(t)
	s.commit(t, eventsFor(0, "a")...)
	s.expectDocuments(t, "scheduled", bson.M{}, 0)
	s.expectDocuments(t, "log", bson.M{}, 1) // and no marker

	noError(t, operator.SetStaging(t.Context(), true))
	s.commit(t, eventsFor(0, "b")...)
	s.expectDocuments(t, "scheduled", bson.M{}, 1)

	noError(t, operator.SetStaging(t.Context(), false))
	s.expectDocuments(t, "scheduled", bson.M{}, 0)
	s.commit(t, eventsFor(0, "c")...)
	s.expectDocuments(t, "scheduled", bson.M{}, 0)
	s.expectLog(t, "s", 0, "a", "b", "c")
}

// Two transactions have staged events when staging is turned off. One of them goes on appending, and the other commits
// after a third has begun.
func TestSwitchOffKeepsTheOrder(t *testing.T) {
	t.Parallel()
	s := newProcessWithEvents(t)
	client := s.database.Client()
	goesOn := beginTransaction(t, client)
	commits := beginTransaction(t, client)
	noError(t, s.appendIn(t.Context(), goesOn, eventsFor(0, "first half")...))
	noError(t, s.appendIn(t.Context(), commits, eventsFor(0, "straggler")...))
	noError(t, s.SetStaging(t.Context(), false))

	err := s.appendIn(t.Context(), goesOn, eventsFor(0, "second half")...)
	if !isTransient(err) || !errors.Is(err, rheo.ErrUnavailable) {
		t.Errorf("after staging an event of its own, the transaction got %v, want to start over", err)
	}
	noError(t, goesOn.Rollback())

	third := beginTransaction(t, client)
	noError(t, s.appendIn(t.Context(), third, eventsFor(0, "a")...)) // a duplicate, which only takes the snapshot
	noError(t, commits.Commit())
	err = s.appendIn(t.Context(), third, eventsFor(0, "c")...)
	if !isTransient(err) {
		t.Errorf("after another's commit, the transaction got %v, want to start over", err)
	}
	noError(t, third.Rollback())
	s.commit(t, eventsFor(0, "c")...)
	s.expectLog(t, "s", 0, "a", "b", "straggler", "c")
}
