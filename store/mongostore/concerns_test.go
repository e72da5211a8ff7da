package mongostore_test

import (
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"
	"go.mongodb.org/mongo-driver/v2/mongo/readpref"
	"go.mongodb.org/mongo-driver/v2/mongo/writeconcern"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
)

// useUnsafeOptions sets the options that are fast and lose data.
func useUnsafeOptions(o *options.ClientOptions) {
	o.SetWriteConcern(writeconcern.Unacknowledged()).SetReadConcern(readconcern.Available()).
		SetReadPreference(readpref.SecondaryPreferred()).SetBSONOptions(&options.BSONOptions{
		OmitEmpty: true, NilSliceAsEmpty: true, UseJSONStructTags: true, IntMinSize: true,
	})
}

// TestConcerns checks that each command has the read or write concern that durability needs, even if the client has other options.
func TestConcerns(t *testing.T) {
	t.Parallel()
	s := newProcessAt(t, newProxy(t), useUnsafeOptions, mongostore.Options{})
	seen := make(map[string]int)
	s.proxy.watchRequests(func(command string, body bson.Raw) {
		seen[command]++
		switch command {
		case "insert", "update", "delete", "findAndModify":
			w, _ := body.LookupErr("writeConcern", "w")
			j, _ := body.LookupErr("writeConcern", "j")
			if level, _ := w.StringValueOK(); level != "majority" {
				t.Errorf("%s has w: %v", command, w)
			}
			if journaled, _ := j.BooleanOK(); !journaled {
				t.Errorf("%s has j: %v", command, j)
			}
		case "find", "aggregate":
			r, _ := body.LookupErr("readConcern", "level")
			if level, _ := r.StringValueOK(); level != "majority" {
				t.Errorf("%s has level: %v", command, r)
			}
		}
	})
	s.finishAll(t, "s")
	if err := s.tryRepair(t.Context(), "s", store.Replay, 4, map[int][]store.Range{0: rangeFrom(1), 1: rangeFrom(1)}); err != nil {
		t.Error(err)
	}
	deliveries := s.fetch(t, "s")
	if err := s.tryRenew(t.Context(), "s", deliveries...); err != nil {
		t.Error(err)
	}
	if err := s.tryAcknowledge(t.Context(), "s", deliveries...); err != nil {
		t.Error(err)
	}
	s.expectLag(t, "s", 0)
	s.expectDeadLetters(t, "s")
	if _, _, err := s.Query(t.Context(), store.QueryRequest{Stream: "s", Limit: 10}); err != nil {
		t.Error(err)
	}
	for _, command := range []string{"insert", "update", "find"} {
		if seen[command] == 0 {
			t.Errorf("there was no %s", command)
		}
	}
}
