package mongostore_test

import (
	"bytes"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"
	"go.mongodb.org/mongo-driver/v2/mongo/readpref"
	"go.mongodb.org/mongo-driver/v2/mongo/writeconcern"

	"github.com/rheo-go/rheo"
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

// A group skips the events that its search doesn't find, so the search must not read old data. A secondary can lag, and
// so can a new primary's majority reads.
func TestFilterSearchesTheLatestData(t *testing.T) {
	t.Parallel()
	s := newProcessAt(t, newProxy(t), useUnsafeOptions, mongostore.Options{})
	s.create(t, "s", 1)
	config := rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"refunded"}}}
	if err := s.EnsureGroup(t.Context(), "s", "g", config, []int64{0}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.newNeighbor(t).client.Stream("s").Append(t.Context(), make([]rheo.Event, 1000)...); err != nil {
		t.Fatal(err)
	}
	var searches atomic.Int64
	s.proxy.watchRequests(func(command string, body bson.Raw) {
		mode, _ := body.Lookup("$readPreference", "mode").StringValueOK()
		if strings.HasPrefix(mode, "secondary") {
			t.Errorf("%s has the read preference %s", command, mode)
		}
		if command != "find" || !bytes.Contains(body, []byte("refunded")) {
			return
		}
		searches.Add(1)
		level, _ := body.Lookup("readConcern", "level").StringValueOK()
		if level != "local" {
			t.Errorf("the search has the read concern %q, want local", level)
		}
	})
	defer s.proxy.watchRequests(nil)
	request := store.FetchRequest{Stream: "s", Group: "g", Consumer: "test", Max: 1, LeaseDuration: time.Minute, StoredFilter: true}
	if _, _, err := s.Fetch(t.Context(), request); err != nil {
		t.Fatal(err)
	}
	if searches.Load() == 0 {
		t.Error("the fetch did not search the log")
	}
}
