package mongostore_test

import (
	"bufio"
	"encoding/json"
	"errors"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
)

// TestGroupsWithoutConfig opens collections as they were written before groups had the field config. The stream "orders" has the
// events e1, e3 and e5 in partition 0, and e2, e4 and e6 in partition 1. The group "billing" has finished e1, e2 and e4, and
// rejected e3. The group "half" read only partition 1, after e2.
func TestGroupsWithoutConfig(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.insertDocuments(t, "testdata/without_config.ndjson")
	if err := s.EnsureSchema(t.Context()); err != nil {
		t.Fatal(err)
	}
	orders, err := s.client.EnsureStream(t.Context(), "orders", &rheo.StreamConfig{Partitions: 2})
	if err != nil {
		t.Fatal(err)
	}
	billing, err := orders.EnsureGroup(t.Context(), "billing", &rheo.GroupConfig{MaxAttempts: 3, Ordering: rheo.OrderingPartition})
	if err != nil {
		t.Fatal(err)
	}
	info, err := billing.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	want := rheo.GroupConfig{MaxAttempts: 3, Ordering: rheo.OrderingPartition, MinRetryDelay: time.Second, MaxRetryDelay: time.Hour}
	if !reflect.DeepEqual(info.Config, want) || info.Unfinished != 2 || info.DeadLetters != 1 || info.Idle != 0 {
		t.Errorf("the group billing is %+v", info)
	}
	letters, err := rheo.Collect(billing.DeadLetters(t.Context(), rheo.Filter{}))
	if err != nil || len(letters) != 1 || letters[0].ID != "e3" || letters[0].Reason != "negative total" || letters[0].Metadata["tenant.name"] != "a" {
		t.Errorf("the dead letters are %+v, %v", letters, err)
	}
	if n, err := billing.Redrive(t.Context(), letters...); err != nil || n != 1 {
		t.Errorf("%d dead letters were delivered again, %v", n, err)
	}
	expectIDs(t, "billing", s.consumeAll(t, "orders", "billing"), []string{"e3", "e5", "e6"})
	expectIDs(t, "half", s.consumeAll(t, "orders", "half"), []string{"e1", "e3", "e4", "e5", "e6"})
}

// insertDocuments inserts documents from a file. Each line has a document in MongoDB's extended JSON, and the collection for it.
func (s *process) insertDocuments(t *testing.T, name string) {
	t.Helper()
	file, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	for lines.Scan() {
		var line struct {
			Collection string          `json:"collection"`
			Document   json.RawMessage `json:"document"`
		}
		var document bson.D
		if err := json.Unmarshal(lines.Bytes(), &line); err != nil {
			t.Fatal(err)
		}
		if err := bson.UnmarshalExtJSON(line.Document, true, &document); err != nil {
			t.Fatal(err)
		}
		filter := bson.D{{Key: "_id", Value: document[0].Value}}
		o := options.Replace().SetUpsert(true)
		if _, err := s.collection(line.Collection).ReplaceOne(t.Context(), filter, document, o); err != nil {
			t.Fatal(err)
		}
	}
	if err := lines.Err(); err != nil {
		t.Fatal(err)
	}
}

// consumeAll acknowledges everything that a group has to finish, and returns the sorted IDs.
func (s *process) consumeAll(t *testing.T, stream, group string) (ids []string) {
	t.Helper()
	for {
		deliveries, _, err := s.Fetch(t.Context(), store.FetchRequest{Stream: stream, Group: group, Consumer: "c", Max: 100, LeaseDuration: leaseDuration})
		if err != nil {
			t.Fatal(err)
		}
		if len(deliveries) == 0 {
			slices.Sort(ids)
			return ids
		}
		errs, err := s.Settle(t.Context(), store.SettleRequest{Stream: stream, Group: group, Settlements: acknowledge(deliveries)})
		if err := errors.Join(append(errs, err)...); err != nil {
			t.Fatal(err)
		}
		for _, d := range deliveries {
			ids = append(ids, d.ID)
		}
	}
}
