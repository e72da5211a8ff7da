package mongostore_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/mongostore"
)

func (s *process) dropLogIndex(t *testing.T) {
	t.Helper()
	if err := s.collection("log").Indexes().DropOne(t.Context(), "place"); err != nil {
		t.Fatal(err)
	}
}

// TestEnsureSchema checks that EnsureSchema creates all of Indexes, and that a second call creates nothing.
func TestEnsureSchema(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newProcess(t, mongostore.Options{Prefix: newPrefix(), PayloadIndex: true})
	indexes, err := mongostore.Indexes(&s.options)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range indexes {
		existing, err := s.database.Collection(want.Collection).Indexes().ListSpecifications(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		found := false
		for _, i := range existing {
			found = found || i.Name == want.Name && want.Unique == (i.Unique != nil && *i.Unique)
		}
		if !found {
			t.Errorf("%s does not have the index %s", want.Collection, want.Name)
		}
	}
	s.proxy.takeCounts()
	if err := s.EnsureSchema(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n := s.proxy.takeCounts()["createIndexes"]; n > 0 {
		t.Errorf("the second call created %d indexes", n)
	}
	if err := s.Ping(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestDroppedLogIndex checks that a new process appends nothing as long as the unique index is missing.
func TestDroppedLogIndex(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{Prefix: newPrefix()})
	s.create(t, "s", 1, "g")
	s.append(t, "s", eventsFor(0, "a")...)
	s.dropLogIndex(t)
	other := s.newStore(t)
	_, _, err := other.tryAppend(t.Context(), "s", eventsFor(0, "b")...)
	expectError(t, err, rheo.ErrRefused, "unique index")
	expectError(t, other.Ping(t.Context()), rheo.ErrRefused, "unique index")
	if err := other.EnsureSchema(t.Context()); err != nil {
		t.Fatal(err)
	}
	other.append(t, "s", eventsFor(0, "b")...)
	s.expectLog(t, "s", 0, "a", "b")
}

// TestLogIndexNotUnique checks that another index with the same name does not count.
func TestLogIndexNotUnique(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{Prefix: newPrefix()})
	s.dropLogIndex(t)
	keys := bson.D{{Key: "stream", Value: 1}, {Key: "partition", Value: 1}, {Key: "first", Value: 1}}
	if _, err := s.collection("log").Indexes().CreateOne(t.Context(), mongo.IndexModel{Keys: keys, Options: options.Index().SetName("place")}); err != nil {
		t.Fatal(err)
	}
	expectError(t, s.EnsureSchema(t.Context()), rheo.ErrRefused, "drop it")
	s.create(t, "s", 1)
	_, _, err := s.newStore(t).tryAppend(t.Context(), "s", eventsFor(0, "a")...)
	expectError(t, err, rheo.ErrRefused, "drop it")
}

// TestTwoCommitsInOnePlace checks that EnsureSchema reports two commits that begin with the same sequence. They can exist only if
// the unique index was missing.
func TestTwoCommitsInOnePlace(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{Prefix: newPrefix()})
	s.dropLogIndex(t)
	for _, id := range []string{"x", "y"} {
		d := bson.D{{Key: "_id", Value: id}, {Key: "stream", Value: "s"}, {Key: "partition", Value: 0}, {Key: "first", Value: int64(1)}}
		if _, err := s.collection("log").InsertOne(t.Context(), d); err != nil {
			t.Fatal(err)
		}
	}
	expectError(t, s.EnsureSchema(t.Context()), rheo.ErrRefused, "")
}

func TestWithoutSchema(t *testing.T) {
	t.Parallel()
	s := &process{database: shared.open(t), options: mongostore.Options{Prefix: newPrefix()}}
	s.open(t)
	if _, err := s.client.Stream("s").Info(t.Context()); !errors.Is(err, rheo.ErrNotFound) {
		t.Errorf("an unknown stream: %v", err)
	}
	s.create(t, "s", 1)
	_, _, err := s.tryAppend(t.Context(), "s", eventsFor(0, "a")...)
	expectError(t, err, rheo.ErrRefused, "EnsureSchema")
	expectError(t, s.Ping(t.Context()), rheo.ErrRefused, "EnsureSchema")
}

// At version 2, a database staged only if it had the setting, and had the indexes for staged events only then.
func TestMigrationFromVersion2(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for name, settings := range map[string][]bson.M{"never staged": nil, "switched off": {{"_id": "staging", "on": false}}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := &process{database: shared.open(t), options: mongostore.Options{Prefix: newPrefix()}}
			s.open(t)
			_, err := s.collection("schema").InsertMany(t.Context(), append(settings, bson.M{"_id": "version", "version": 2}))
			noError(t, err)
			expectError(t, s.Ping(t.Context()), rheo.ErrRefused, "version 2, but this program needs version 3; call EnsureSchema")

			errs := make([]error, 3)
			var starting sync.WaitGroup
			for i := range errs {
				other := s.newStore(t)
				starting.Go(func() { errs[i] = other.EnsureSchema(t.Context()) })
			}
			starting.Wait()
			noError(t, errors.Join(errs...))
			noError(t, s.Ping(t.Context()))
			s.expectDocuments(t, "schema", bson.M{"_id": "version", "version": 3}, 1)
			s.expectDocuments(t, "schema", bson.M{"_id": "staging", "on": true}, 1)
			noError(t, s.collection("scheduled").Indexes().DropOne(t.Context(), "staged_order"))
			noError(t, s.collection("scheduled").Indexes().DropOne(t.Context(), "staged_ids"))
		})
	}
}

// A migration tool that creates only the Indexes stores no version.
func TestSchemaWithoutVersion(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	_, err := s.collection("schema").DeleteMany(t.Context(), bson.M{})
	noError(t, err)
	noError(t, s.newStore(t).Ping(t.Context()))
}

func TestNewerSchema(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	change := bson.D{{Key: "$set", Value: bson.D{{Key: "version", Value: 99}}}}
	if _, err := s.collection("schema").UpdateOne(t.Context(), bson.D{{Key: "_id", Value: "version"}}, change); err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{s.newStore(t).EnsureSchema(t.Context()), s.newStore(t).Ping(t.Context())} {
		expectError(t, err, rheo.ErrRefused, "a newer version wrote this: the schema has version 99")
		if text := fmt.Sprint(err); strings.Contains(text, "damage") || strings.Contains(text, "backup") {
			t.Errorf("the error blames the data: %v", err)
		}
	}
}

// TestRestoredLog deletes the last commits, like somebody who restores a backup, while a process remembers them.
func TestRestoredLog(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 2, "g")
	for _, id := range []string{"a", "b", "c", "d"} {
		s.append(t, "s", append(eventsFor(0, id), eventsFor(1, id)...)...)
	}
	last := bson.D{{Key: "stream", Value: "s"}, {Key: "first", Value: bson.D{{Key: "$gt", Value: int64(2)}}}}
	if _, err := s.collection("log").DeleteMany(t.Context(), last); err != nil {
		t.Fatal(err)
	}
	s.append(t, "s", eventsFor(0, "e")...)
	s.append(t, "s", eventsFor(1, "f")...)
	s.expectLog(t, "s", 0, "a", "b", "e")
	s.expectLog(t, "s", 1, "a", "b", "f")
	deliveries := s.fetch(t, "s")
	if len(deliveries) != 6 || deliveries[2].ID != "e" && deliveries[2].ID != "f" {
		t.Errorf("the deliveries are %v", deliveries)
	}
}

// TestDeletedGroup checks that a process does not create the ledgers of a group again that somebody has deleted.
func TestDeletedGroup(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1, "g")
	s.append(t, "s", eventsFor(0, "a")...)
	for _, name := range []string{"groups", "ledgers"} {
		if _, err := s.collection(name).DeleteMany(t.Context(), bson.D{}); err != nil {
			t.Fatal(err)
		}
	}
	infos, err := s.Groups(t.Context(), "s", "g")
	if err != nil || len(infos) > 0 {
		t.Errorf("the groups are %v, %v", infos, err)
	}
	_, err = s.tryFetch(t.Context(), "s", 1)
	expectError(t, err, rheo.ErrNotFound, "EnsureGroup")
	s.create(t, "s", 1, "g")
	if deliveries := s.fetch(t, "s"); len(deliveries) != 1 {
		t.Errorf("there are %d deliveries", len(deliveries))
	}
}

// TestMissingLedgers creates a group in a process that is killed before it has created the ledgers. Another call creates them.
func TestMissingLedgers(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 2)
	s.append(t, "s", append(eventsFor(0, "a", "b"), eventsFor(1, "c")...)...)
	inserts := 0
	s.proxy.setFate(func(command string) fate {
		if command == "insert" {
			inserts++
		}
		if inserts > 1 {
			return loseRequest
		}
		return pass
	})
	err := s.EnsureGroup(t.Context(), "s", "g", rheo.GroupConfig{}, []int64{1, 1})
	expectError(t, err, rheo.ErrAmbiguous, "repeat it") // it has not fenced the trims
	s.proxy.setFate(nil)
	if n, err := s.collection("ledgers").CountDocuments(t.Context(), bson.D{}); err != nil || n > 0 {
		t.Fatalf("there are %d ledgers, %v", n, err)
	}
	deliveries := s.fetch(t, "s")
	if len(deliveries) != 1 || deliveries[0].ID != "b" {
		t.Errorf("the deliveries are %v", deliveries)
	}
	if err := s.Seek(t.Context(), "s", "g", []int64{1, 1}); err != nil {
		t.Fatal(err)
	}
	s.expectLag(t, "s", 1)
}
