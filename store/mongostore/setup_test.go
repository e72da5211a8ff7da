package mongostore_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
	"github.com/rheo-go/rheo/store/storetest"
)

// connect returns a client that is connected through the proxy. The function adjust may change its options.
func connect(tb testing.TB, p *proxy, adjust func(*options.ClientOptions)) *mongo.Client {
	tb.Helper()
	return connectTo(tb, p.url(), adjust)
}

func connectTo(tb testing.TB, uri string, adjust func(*options.ClientOptions)) *mongo.Client {
	tb.Helper()
	o := options.Client().ApplyURI(uri)
	if adjust != nil {
		adjust(o)
	}
	client, err := mongo.Connect(o)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(tb.Context()), 10*time.Second)
		defer cancel()
		if err := client.Disconnect(ctx); err != nil {
			tb.Error(err)
		}
	})
	return client
}

// process is a store as one of several processes has it, with its own client and proxy.
type process struct {
	*mongostore.Store
	client   *rheo.Client
	database *mongo.Database
	proxy    *proxy
	options  mongostore.Options
	clock    *storetest.Clock // moves only when the test says so
}

// newProcess opens a store with empty collections. If the test changes their indexes, it must set o.Prefix to newPrefix().
func newProcess(tb testing.TB, o mongostore.Options) *process {
	tb.Helper()
	return newProcessAt(tb, newProxy(tb), nil, o)
}

// newProcessAt opens a store through the proxy. The function adjust may change the options of the client.
func newProcessAt(tb testing.TB, p *proxy, adjust func(*options.ClientOptions), o mongostore.Options) *process {
	tb.Helper()
	clock := storetest.NewClock()
	o.Clock = clock
	if o.Prefix == "" {
		o.Prefix = shared.borrowPrefix(tb, o)
	}
	s := &process{proxy: p, database: connect(tb, p, adjust).Database(shared.open(tb).Name()), options: o, clock: clock}
	s.open(tb)
	if err := s.EnsureSchema(tb.Context()); err != nil {
		tb.Fatal(err)
	}
	return s
}

// open makes the store and its client.
func (s *process) open(tb testing.TB) {
	tb.Helper()
	own := mongostore.New(s.database, &s.options)
	s.Store, s.client = own, rheo.New(own, nil)
	tb.Cleanup(func() {
		if err := own.Close(); err != nil {
			tb.Error(err)
		}
	})
}

// newStore opens the same collections a second time, through the same connections.
func (s *process) newStore(tb testing.TB) *process {
	tb.Helper()
	other := *s
	other.open(tb)
	return &other
}

// newNeighbor opens the same collections in another process.
func (s *process) newNeighbor(tb testing.TB) *process {
	tb.Helper()
	other := *s
	other.proxy = newProxyTo(tb, s.proxy.server.String())
	other.database = connect(tb, other.proxy, nil).Database(s.database.Name())
	other.open(tb)
	return &other
}

// collection returns one of the store's collections.
func (s *process) collection(suffix string) *mongo.Collection {
	return s.database.Collection(s.options.Prefix + suffix)
}

// create creates a stream and its groups.
func (s *process) create(tb testing.TB, stream string, partitions int, groups ...string) {
	tb.Helper()
	created, err := s.client.EnsureStream(tb.Context(), stream, &rheo.StreamConfig{Partitions: partitions})
	if err != nil {
		tb.Fatal(err)
	}
	for _, group := range groups {
		if _, err := created.EnsureGroup(tb.Context(), group, &rheo.GroupConfig{Ordering: rheo.OrderingNone}); err != nil {
			tb.Fatal(err)
		}
	}
}

// eventsFor returns events with these IDs for a partition.
func eventsFor(partition int, ids ...string) []rheo.Event {
	events := make([]rheo.Event, len(ids))
	for i, id := range ids {
		events[i] = rheo.Event{ID: id, Partition: partition, Timestamp: time.Unix(1_700_000_000, 0), Payload: []byte("null")}
	}
	return events
}

func (s *process) tryAppend(ctx context.Context, stream string, events ...rheo.Event) (stored []rheo.Event, duplicates int, err error) {
	return s.Append(ctx, store.AppendRequest{Stream: stream}, events)
}

func (s *process) append(t *testing.T, stream string, events ...rheo.Event) {
	t.Helper()
	if _, _, err := s.tryAppend(t.Context(), stream, events...); err != nil {
		t.Fatal(err)
	}
}

// leaseDuration is the duration of all leases. The clock of the tests does not pass it by itself.
const leaseDuration = time.Minute

// tryFetch fetches for group "g".
func (s *process) tryFetch(ctx context.Context, stream string, limit int) ([]*rheo.Delivery, error) {
	deliveries, _, err := s.Fetch(ctx, store.FetchRequest{Stream: stream, Group: "g", Consumer: "c", Max: limit, LeaseDuration: leaseDuration})
	return deliveries, err
}

// tryFetchAlone fetches a suspect.
func (s *process) tryFetchAlone(ctx context.Context, stream string) ([]*rheo.Delivery, error) {
	deliveries, _, err := s.Fetch(ctx, store.FetchRequest{Stream: stream, Group: "g", Consumer: "c", Alone: true, LeaseDuration: leaseDuration})
	return deliveries, err
}

func (s *process) fetch(t *testing.T, stream string) []*rheo.Delivery {
	t.Helper()
	deliveries, err := s.tryFetch(t.Context(), stream, 1000)
	if err != nil {
		t.Fatal(err)
	}
	return deliveries
}

func (s *process) tryRenew(ctx context.Context, stream string, deliveries ...*rheo.Delivery) error {
	leases := make([]store.Lease, len(deliveries))
	for i, d := range deliveries {
		leases[i] = d.Lease
	}
	errs, err := s.Renew(ctx, store.RenewRequest{Stream: stream, Group: "g", Leases: leases, LeaseDuration: 2 * leaseDuration})
	return errors.Join(append(errs, err)...)
}

func (s *process) trySettle(ctx context.Context, stream string, settlements ...store.Settlement) error {
	errs, err := s.Settle(ctx, store.SettleRequest{Stream: stream, Group: "g", Settlements: settlements})
	return errors.Join(append(errs, err)...)
}

func (s *process) tryAcknowledge(ctx context.Context, stream string, deliveries ...*rheo.Delivery) error {
	return s.trySettle(ctx, stream, acknowledge(deliveries)...)
}

func acknowledge(deliveries []*rheo.Delivery) []store.Settlement {
	settlements := make([]store.Settlement, len(deliveries))
	for i, d := range deliveries {
		settlements[i] = store.Settlement{Lease: d.Lease, Outcome: store.Acknowledge}
	}
	return settlements
}

func (s *process) groupInfo(t *testing.T, stream string) rheo.GroupInfo {
	t.Helper()
	infos, err := s.Groups(t.Context(), stream, "g")
	if err != nil || len(infos) != 1 {
		t.Fatalf("the groups are %v, %v", infos, err)
	}
	return infos[0]
}

// checkLog returns the IDs of a partition. It fails the test if a sequence is missing or an ID is there twice.
func (s *process) checkLog(t *testing.T, stream string, partition int) (ids []string) {
	t.Helper()
	events, err := s.Read(t.Context(), store.ReadRequest{Stream: stream, Partition: partition, Limit: store.MaxBatch})
	if err != nil {
		t.Fatal(err)
	}
	for i, e := range events {
		if e.Sequence != int64(i+1) {
			t.Fatalf("event %d of partition %d has sequence %d", i+1, partition, e.Sequence)
		}
		if slices.Contains(ids, e.ID) {
			t.Fatalf("partition %d has the ID %q twice", partition, e.ID)
		}
		ids = append(ids, e.ID)
	}
	return ids
}

func (s *process) expectLog(t *testing.T, stream string, partition int, want ...string) {
	t.Helper()
	expectIDs(t, fmt.Sprint("partition ", partition), s.checkLog(t, stream, partition), want)
}

func (s *process) expectLag(t *testing.T, stream string, want int64) {
	t.Helper()
	if lag := s.groupInfo(t, stream).Lag; lag != want {
		t.Errorf("the lag is %d, want %d", lag, want)
	}
}

func (s *process) expectDeadLetters(t *testing.T, stream string, want ...string) {
	t.Helper()
	var got []string
	for letter, err := range s.client.Stream(stream).Group("g").DeadLetters(t.Context(), rheo.Filter{}) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, letter.ID)
	}
	expectIDs(t, "dead letters", got, want)
	if n := s.groupInfo(t, stream).DeadLetters; n != int64(len(want)) {
		t.Errorf("the group counts %d dead letters, want %d", n, len(want))
	}
}

func (s *process) expectDocuments(t *testing.T, collection string, filter bson.M, want int64) {
	t.Helper()
	if n, err := s.collection(collection).CountDocuments(t.Context(), filter); err != nil || n != want {
		t.Errorf("%s has %d documents with %v, want %d: %v", collection, n, filter, want, err)
	}
}

func expectIDs(t *testing.T, what string, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// expectError checks that err wraps kind and that its text contains says.
func expectError(t *testing.T, err, kind error, says string) {
	t.Helper()
	if !errors.Is(err, kind) || !strings.Contains(err.Error(), says) {
		t.Errorf("the error is %v, want one that wraps %q and says %q", err, kind, says)
	}
}
