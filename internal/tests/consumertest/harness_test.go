package consumertest

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/testhook"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// storeKind says how the store of a testbed behaves.
type storeKind string

const (
	// likePostgres is what most users run: the client polls for all idle groups, and a fetch reports what it has left.
	likePostgres storeKind = "postgres"
	// plain is a store with a ledger and few optional interfaces. Each idle consumer polls with a fetch.
	plain storeKind = "plain"
)

var usualStore = flag.String("store", string(likePostgres), "how the store of most tests behaves: postgres or plain")

// testbed has a stream and a group in a memory store that a test can make fail. It lives in a bubble of testing/synctest, where
// time passes when all goroutines wait.
type testbed struct {
	t      *testing.T
	kind   storeKind
	store  *faultstore.Store // what consumers call; inject faults here
	inner  *faultstore.Store // the calls that have got through the faults
	timing store.Timing      // set it before you start a consumer
	logs   *logRecords

	client *rheo.Client // calls store
	group  *rheo.Group
	direct *rheo.Group // the same group without faults

	mu  sync.Mutex
	ids map[[2]int64]string // event IDs by partition and sequence
}

// withGroup runs a test with a stream of one partition, and an unordered group with the other defaults.
func withGroup(t *testing.T, test func(b *testbed)) {
	t.Helper()
	withConfig(t, 1, rheo.GroupConfig{}, test)
}

func withConfig(t *testing.T, partitions int, config rheo.GroupConfig, test func(b *testbed)) {
	t.Helper()
	withStore(t, storeKind(*usualStore), partitions, config, test)
}

func withStore(t *testing.T, kind storeKind, partitions int, config rheo.GroupConfig, test func(b *testbed)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(newTestbed(t, kind, partitions, config)) })
}

// withPlainStore is like withGroup, for a rule that does not apply to PostgreSQL.
func withPlainStore(t *testing.T, test func(b *testbed)) {
	t.Helper()
	withStore(t, plain, 1, rheo.GroupConfig{}, test)
}

// withEachStore is like withGroup, for a test that depends on who polls, or on the prefetch.
func withEachStore(t *testing.T, test func(b *testbed)) {
	t.Helper()
	for _, kind := range []storeKind{likePostgres, plain} {
		t.Log("with the store", kind)
		withStore(t, kind, 1, rheo.GroupConfig{}, test)
	}
}

func newTestbed(t *testing.T, kind storeKind, partitions int, config rheo.GroupConfig) *testbed {
	t.Helper()
	inner := faultstore.New(memstore.New(nil))
	if kind == likePostgres {
		inner = faultstore.New(faultstore.LikePostgres(memstore.New(nil)))
	}
	b := &testbed{t: t, kind: kind, store: faultstore.New(inner), inner: inner, logs: &logRecords{}, ids: make(map[[2]int64]string)}
	stream, err := inOwnProcess(rheo.New(b.connect(inner), nil)).EnsureStream(t.Context(), "stream", &rheo.StreamConfig{Partitions: partitions})
	b.must(err)
	config.Ordering = cmp.Or(config.Ordering, rheo.OrderingNone)
	b.direct, err = stream.EnsureGroup(t.Context(), "group", &config)
	b.must(err)
	b.client = b.newClient(nil)
	b.group = groupOf(b.client)
	return b
}

// newClient returns another client of the store, as another process has one.
func (b *testbed) newClient(options *rheo.Options) *rheo.Client {
	if options == nil {
		options = &rheo.Options{}
	}
	options.Logger = slog.New(b.logs)
	return inOwnProcess(rheo.New(b.connect(b.store), options))
}

// inOwnProcess makes the client belong to a process of its own, and returns it.
func inOwnProcess(c *rheo.Client) *rheo.Client {
	testhook.SimulateProcess(c)
	return c
}

func groupOf(c *rheo.Client) *rheo.Group { return c.Stream("stream").Group("group") }

// connect returns what a client of the testbed gets as its store. Its calls pass the faults of s.
func (b *testbed) connect(s *faultstore.Store) rheo.Store {
	if b.kind == likePostgres {
		return timedStore{s.WithOptional(), b}
	}
	return timedStore{s, b}
}

// pollOperation returns the call by which an idle consumer looks for events.
func (b *testbed) pollOperation() faultstore.Op {
	if b.kind == likePostgres {
		return faultstore.FindDue
	}
	return faultstore.Fetch
}

// timedStore tells consumers the timing of the testbed.
type timedStore struct {
	rheo.Store
	testbed *testbed
}

func (s timedStore) Unwrap() rheo.Store { return s.Store }

func (s timedStore) Capabilities() store.Capabilities {
	c := s.Store.Capabilities()
	c.Timing = s.testbed.timing
	return c
}

// withoutHints returns the group in a store that gives no hints.
func (b *testbed) withoutHints() *rheo.Group {
	return groupOf(inOwnProcess(rheo.New(struct{ rheo.Store }{timedStore{b.store, b}}, nil)))
}

func (b *testbed) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// append adds events to partition 0.
func (b *testbed) append(ids ...string) {
	b.t.Helper()
	b.appendTo(0, ids...)
}

func (b *testbed) appendTo(partition int, ids ...string) {
	b.t.Helper()
	events := make([]rheo.Event, len(ids))
	for i, id := range ids {
		events[i].ID = id
	}
	stored, err := b.direct.Stream().AppendTo(b.t.Context(), partition, events...)
	b.must(err)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range stored {
		b.ids[[2]int64{int64(e.Partition), e.Sequence}] = e.ID
	}
}

// eventOf returns the ID of the event that a lease belongs to.
func (b *testbed) eventOf(l store.Lease) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.ids[[2]int64{int64(l.Partition), l.Sequence}]
}

// numbered returns prefix1, prefix2 and so on.
func numbered(prefix string, n int) []string {
	all := make([]string, n)
	for i := range all {
		all[i] = fmt.Sprint(prefix, i+1)
	}
	return all
}

// pass lets time pass.
func (b *testbed) pass(d time.Duration) { time.Sleep(d) }

func (b *testbed) info() rheo.GroupInfo {
	b.t.Helper()
	info, err := b.direct.Info(b.t.Context())
	b.must(err)
	return info
}

func (b *testbed) lag() int64 {
	b.t.Helper()
	return b.info().Lag
}

func (b *testbed) expectLag(want int64) {
	b.t.Helper()
	if lag := b.lag(); lag != want {
		b.t.Errorf("lag %d, want %d", lag, want)
	}
}

// deadLetters returns "e1: reason" for each dead letter.
func (b *testbed) deadLetters() (all []string) {
	b.t.Helper()
	for letter, err := range b.direct.DeadLetters(b.t.Context(), rheo.Filter{}) {
		b.must(err)
		all = append(all, letter.ID+": "+letter.Reason)
	}
	return all
}

// settlements returns what consumers asked the store to settle, in order, such as "acknowledge e1". It leaves out the events of
// startFast.
func (b *testbed) settlements() (all []string) {
	for _, c := range b.store.Calls(faultstore.Settle) {
		for _, s := range c.Settlements {
			if id := b.eventOf(s.Lease); !strings.HasPrefix(id, "fast") {
				all = append(all, string(s.Outcome)+" "+id)
			}
		}
	}
	return all
}

// fetch leases events as another process does.
func (b *testbed) fetch(limit int) []*rheo.Delivery {
	b.t.Helper()
	deliveries, _, err := b.inner.Fetch(b.t.Context(), store.FetchRequest{
		Stream: "stream", Group: "group", Consumer: "another", Max: limit, LeaseDuration: 30 * time.Second,
	})
	b.must(err)
	return deliveries
}

// settle settles events as another process does.
func (b *testbed) settle(outcome store.Outcome, deliveries ...*rheo.Delivery) {
	b.t.Helper()
	r := store.SettleRequest{Stream: "stream", Group: "group"}
	for _, d := range deliveries {
		r.Settlements = append(r.Settlements, store.Settlement{Lease: d.Lease, Outcome: outcome, Reason: "by another"})
	}
	errs, err := b.inner.Settle(b.t.Context(), r)
	b.must(err)
	for _, err := range errs {
		b.must(err)
	}
}

// replayAll delivers all events again.
func (b *testbed) replayAll() {
	b.t.Helper()
	_, err := b.direct.Replay(b.t.Context(), rheo.Filter{Where: []rheo.Condition{{Field: "sequence", Op: ">", Value: 0}}})
	b.must(err)
}

func (b *testbed) seek(to rheo.Position) {
	b.t.Helper()
	b.must(b.direct.Seek(b.t.Context(), to))
}

// slowFetch makes the reply to each fetch take that long from now on.
func (b *testbed) slowFetch(d time.Duration) {
	b.store.Inject(faultstore.DelayReply(d), faultstore.Fetch)
}

// running is a consumer that runs.
type running struct {
	*rheo.Consumer
	t      *testing.T
	cancel context.CancelFunc
	ended  chan struct{}
	err    error
}

func (b *testbed) start(handler rheo.Handler, options *rheo.ConsumerOptions) *running {
	return b.run(rheo.NewConsumer(b.group, handler, options))
}

// startAnother starts a consumer as another process has it.
func (b *testbed) startAnother(handler rheo.Handler, options *rheo.ConsumerOptions) *running {
	return b.run(rheo.NewConsumer(groupOf(b.newClient(nil)), handler, options))
}

func (b *testbed) startBatches(handler rheo.BatchHandler, options *rheo.ConsumerOptions) *running {
	return b.run(rheo.NewBatchConsumer(b.group, handler, options))
}

func (b *testbed) run(c *rheo.Consumer) *running {
	ctx, cancel := context.WithCancel(b.t.Context())
	r := &running{Consumer: c, t: b.t, cancel: cancel, ended: make(chan struct{})}
	go func() {
		defer close(r.ended)
		r.err = c.Run(ctx)
	}()
	return r
}

// wait waits until Run has returned, and returns its error.
func (r *running) wait() error {
	<-r.ended
	r.cancel()
	return r.err
}

// stop ends the context of Run and waits until Run has returned. It must return nil.
func (r *running) stop() {
	r.t.Helper()
	r.cancel()
	if err := r.wait(); err != nil {
		r.t.Errorf("Run: %v", err)
	}
}

// hasEnded reports whether Run has returned when all goroutines wait.
func (r *running) hasEnded() bool {
	synctest.Wait()
	select {
	case <-r.ended:
		return true
	default:
		return false
	}
}

func (r *running) inFlight() int { return r.Health().InFlight }

// calls records the calls of a handler.
type calls struct {
	start time.Time

	mu        sync.Mutex
	all       []call
	now, most int // handlers that work at the same time
}

type call struct {
	id      string
	attempt int
	at      time.Duration // since the recording began
}

func newCalls() *calls { return &calls{start: time.Now()} }

// of returns a handler that records its calls. If handler is nil, it finishes all events.
func (c *calls) of(handler rheo.Handler) rheo.Handler {
	return func(ctx context.Context, d *rheo.Delivery) error {
		c.mu.Lock()
		c.all = append(c.all, call{d.ID, d.Attempt, time.Since(c.start)})
		c.now++
		c.most = max(c.most, c.now)
		c.mu.Unlock()
		defer func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.now--
		}()
		if handler == nil {
			return nil
		}
		return handler(ctx, d)
	}
}

func (c *calls) list() []call {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.all)
}

// events returns "e1/1" for the first attempt at e1, and so on.
func (c *calls) events() []string {
	var ids []string
	for _, call := range c.list() {
		ids = append(ids, fmt.Sprintf("%s/%d", call.id, call.attempt))
	}
	return ids
}

func (c *calls) workingNow() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now
}

func (c *calls) mostAtOnce() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.most
}

// logRecords is a slog.Handler that keeps all records.
type logRecords struct {
	mu      sync.Mutex
	records []slog.Record
}

func (l *logRecords) Enabled(context.Context, slog.Level) bool { return true }
func (l *logRecords) WithAttrs([]slog.Attr) slog.Handler       { return l }
func (l *logRecords) WithGroup(string) slog.Handler            { return l }

func (l *logRecords) Handle(_ context.Context, r slog.Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records = append(l.records, r)
	return nil
}

// at returns the records of the level: each message with the attribute key, if it has that.
func (l *logRecords) at(level slog.Level, key string) (lines []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.records {
		if r.Level != level {
			continue
		}
		line := r.Message
		r.Attrs(func(a slog.Attr) bool {
			if a.Key == key {
				line += ": " + a.Value.String()
			}
			return true
		})
		lines = append(lines, line)
	}
	return lines
}

// isWithin reports whether d lies between the limits.
func isWithin(d, least, most time.Duration) bool { return d >= least && d <= most }

// expectEqual fails the test unless the slices are equal.
func expectEqual[S ~[]E, E comparable](t *testing.T, what string, got, want S) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

func sorted(all []string) []string { return slices.Sorted(slices.Values(all)) }

// waitUntilFinished returns when the group has finished all events.
func (b *testbed) waitUntilFinished() {
	b.t.Helper()
	for b.lag() > 0 {
		passTime(time.Second)
	}
}

// passTime lets time pass in the bubble of the test. Nobody really waits.
func passTime(d time.Duration) { time.Sleep(d) }
