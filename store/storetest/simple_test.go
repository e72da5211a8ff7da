package storetest_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeconfig"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// simpleStore is a store for the tests of the suite. It has one mutex, and one entry for each event and group. It can have any of
// the bugs that the suite must find.
type simpleStore struct {
	*simpleData
	bug    string
	closed atomic.Bool
	own    sync.Map // the IDs of the events that were appended with this store
}

// simpleData is what remains after a restart.
type simpleData struct {
	mu       sync.Mutex
	clock    storekit.Clock
	streams  map[string]*simpleStream
	watchers map[chan struct{}]string // the name of the stream by channel
	leases   int                      // how many there have been
	locked   atomic.Bool              // by a transaction, with the bug "an open transaction locks the store"
}

type simpleStream struct {
	name      string
	createdAt time.Time
	config    rheo.StreamConfig
	log       [][]rheo.Event // with the events that were removed
	first     []int64        // the sequence of the first event that was not removed, by partition
	kept      map[place]bool // events that were dead letters when they were removed
	removed   map[place]bool // the suite has removed these events behind the store's back
	groups    map[string]*simpleGroup
}

func openSimple(clock storekit.Clock, bug string) *simpleStore {
	d := &simpleData{clock: clock, streams: make(map[string]*simpleStream), watchers: make(map[chan struct{}]string)}
	return &simpleStore{simpleData: d, bug: bug}
}

// reopen returns the same data in a new store.
func (b *simpleStore) reopen() *simpleStore {
	_ = b.Close()
	for _, s := range b.streams {
		if b.has("IDs are forgotten") {
			for p := range s.log {
				for i := range s.log[p] {
					s.log[p][i].ID += "?"
				}
			}
		}
		for _, g := range s.groups {
			g.restart(b)
		}
	}
	return &simpleStore{simpleData: b.simpleData, bug: b.bug}
}

func (b *simpleStore) has(bug string) bool { return b.bug == bug }

func (b *simpleStore) now() time.Time { return b.clock.Now().UTC().Truncate(time.Microsecond) }

func (b *simpleStore) Capabilities() store.Capabilities {
	return store.Capabilities{Guarantees: store.Guarantees{Durable: true, Shared: true, Transactions: true, AtomicAppend: true}}
}

func (b *simpleStore) begin(ctx context.Context) error {
	if b.closed.Load() && !b.has("a closed store works") {
		return fmt.Errorf("%w: the store", rheo.ErrClosed)
	}
	if b.locked.Load() {
		return fmt.Errorf("%w: a transaction is open", rheo.ErrUnavailable)
	}
	if b.has("contexts are ignored") {
		return nil
	}
	return ctx.Err()
}

func (b *simpleStore) EnsureSchema(ctx context.Context) error {
	if b.has("the schema is created again") {
		b.mu.Lock()
		defer b.mu.Unlock()
		clear(b.streams)
	}
	return b.begin(ctx)
}

func (b *simpleStore) Close() error {
	if b.closed.Swap(true) && b.has("the second Close fails") {
		return rheo.ErrClosed
	}
	return nil
}

// lock finds a stream and a group, unless its name is "". It leaves the mutex locked if it returns no error.
func (b *simpleStore) lock(ctx context.Context, name, groupName string) (*simpleStream, *simpleGroup, error) {
	if err := b.begin(ctx); err != nil {
		return nil, nil, err
	}
	b.mu.Lock()
	s := b.streams[b.streamKey(name)]
	if s == nil {
		b.mu.Unlock()
		if b.has("the missing group is reported first") && groupName != "" {
			return nil, nil, storeparts.ErrNoGroup
		}
		return nil, nil, storeparts.ErrNoStream
	}
	g := s.groups[groupName]
	if g == nil && groupName != "" {
		b.mu.Unlock()
		return nil, nil, storeparts.ErrNoGroup
	}
	return s, g, nil
}

func (b *simpleStore) streamKey(name string) string {
	if b.has("trailing blanks are ignored") {
		return strings.TrimRight(name, " ")
	}
	return name
}

func (b *simpleStore) EnsureStream(ctx context.Context, name string, c rheo.StreamConfig) error {
	if err := b.begin(ctx); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	again := b.has("a stream is created again")
	if s := b.streams[b.streamKey(name)]; s != nil && !again && !(b.has("a new stream is created again") && s.createdAt.Equal(b.now())) {
		if b.has("another number of partitions is ignored") {
			return nil
		}
		merged, err := storeconfig.MergeStreamConfig(&s.config, c)
		if err == nil && !b.has("limits cannot be changed") {
			s.config = merged
		}
		return err
	}
	c, err := storeconfig.MergeStreamConfig(nil, c)
	b.streams[b.streamKey(name)] = &simpleStream{
		name: name, createdAt: b.now(), config: c, log: make([][]rheo.Event, c.Partitions), first: slices.Repeat([]int64{1}, c.Partitions),
		kept: make(map[place]bool), removed: make(map[place]bool), groups: make(map[string]*simpleGroup),
	}
	return err
}

func (b *simpleStore) Streams(ctx context.Context, names ...string) ([]rheo.StreamInfo, error) {
	if err := b.begin(ctx); err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	var infos []rheo.StreamInfo
	for _, key := range slices.Sorted(maps.Keys(b.streams)) {
		s := b.streams[key]
		if len(names) > 0 && !slices.Contains(names, s.name) && !b.has("names of streams are ignored") {
			continue
		}
		info := rheo.StreamInfo{Name: s.name, Config: s.config, CreatedAt: s.createdAt, First: slices.Clone(s.first)}
		for p := range s.log {
			last := int64(len(s.log[p]))
			if b.has("the last sequence is too high") && last > 0 {
				last++
			}
			info.Last = append(info.Last, last)
			info.Events += last - s.first[p] + 1
		}
		infos = append(infos, info)
	}
	if b.has("streams are sorted without case") {
		slices.SortFunc(infos, func(x, y rheo.StreamInfo) int { return cmp.Compare(strings.ToLower(x.Name), strings.ToLower(y.Name)) })
	}
	return infos, nil
}

func (s *simpleStream) find(e *rheo.Event) *rheo.Event {
	for i := range s.log[e.Partition] {
		if s.log[e.Partition][i].ID == e.ID && s.hasEvent(place{e.Partition, int64(i + 1)}) {
			return &s.log[e.Partition][i]
		}
	}
	return nil
}

// checkExpected checks the expected sequences of the partitions that get new events.
func (b *simpleStore) checkExpected(s *simpleStream, expected map[int]int64, events []rheo.Event) error {
	for i := range events {
		e := &events[i]
		want, ok := expected[e.Partition]
		exists := s.find(e) != nil && !b.has("a repeated append conflicts")
		if existing := s.find(e); existing != nil && !b.has("the content of a duplicate does not matter") {
			if err := storekit.CheckDuplicate(existing, e); err != nil {
				return err
			}
		}
		if last := int64(len(s.log[e.Partition])); ok && want != last && !exists && !b.has("expected sequences are ignored") {
			return storeparts.UnexpectedLast(e.Partition, want, last)
		}
	}
	return nil
}

func (b *simpleStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) (stored []rheo.Event, duplicates int, err error) {
	s, _, err := b.lock(ctx, r.Stream, "")
	if err != nil {
		return nil, 0, err
	}
	defer b.mu.Unlock()
	if slices.ContainsFunc(events, func(e rheo.Event) bool { return e.Partition >= len(s.log) }) {
		return nil, 0, storeparts.ErrNoStream
	}
	if b.has("half of a batch is stored") && len(events) > 1 {
		b.addEvent(s, &events[0], nil)
	}
	if err := b.checkExpected(s, r.Expected, events); err != nil {
		if b.has("half of a batch is stored") {
			return events, 0, err
		}
		return nil, 0, err
	}
	if b.has("large batches are cut") {
		events = events[:min(len(events), 1500)]
	}
	for i := range events {
		b.own.Store(events[i].ID, true)
		e, duplicate := b.addEvent(s, &events[i], stored)
		stored = append(stored, e)
		if duplicate && !b.has("duplicates are not counted") {
			duplicates++
		}
		if b.has("other events come in between") {
			b.mu.Unlock()
			runtime.Gosched()
			b.mu.Lock()
		}
	}
	b.wake(r.Stream)
	return stored, duplicates, nil
}

// addEvent adds an event to the log, or returns the one with the same ID.
func (b *simpleStore) addEvent(s *simpleStream, e *rheo.Event, before []rheo.Event) (stored rheo.Event, duplicate bool) {
	existing := s.find(e)
	if b.has("an ID that occurs twice in a batch is stored twice") && slices.ContainsFunc(before, func(x rheo.Event) bool { return x.ID == e.ID }) {
		existing = nil
	}
	if b.has("IDs belong to all streams") {
		for _, other := range b.streams {
			for p := range other.log {
				if found := other.find(&rheo.Event{ID: e.ID, Partition: p}); found != nil && existing == nil {
					existing = found
				}
			}
		}
	}
	if existing != nil && !b.has("duplicates are stored") {
		if b.has("a duplicate comes back as it was given") {
			stored := storequery.CloneEvent(e)
			stored.Sequence = existing.Sequence
			return stored, true
		}
		return storequery.CloneEvent(existing), true
	}
	kept := b.keep(e)
	kept.Sequence = int64(len(s.log[e.Partition]) + 1)
	if b.has("a sequence is missing") && kept.Sequence > 3 {
		kept.Sequence++
	}
	s.log[e.Partition] = append(s.log[e.Partition], kept)
	return b.copyEvent(&kept), false
}

// keep returns the event as the store keeps it.
func (b *simpleStore) keep(e *rheo.Event) rheo.Event {
	kept := storequery.CloneEvent(e)
	switch b.bug {
	case "arguments are kept":
		kept = *e
	case "timestamps have milliseconds":
		kept.Timestamp = kept.Timestamp.Truncate(time.Millisecond)
	case "timestamps have another time zone":
		kept.Timestamp = kept.Timestamp.In(time.FixedZone("", 3600))
	case "metadata are trimmed":
		for k, v := range kept.Metadata {
			kept.Metadata[k] = strings.TrimSpace(v)
			if v == "" {
				delete(kept.Metadata, k)
			}
		}
	case "numbers become floats":
		var v any
		_ = json.Unmarshal(e.Payload, &v)
		kept.Payload, _ = json.Marshal(v)
	case "dots in names are lost":
		kept.Payload = json.RawMessage(strings.ReplaceAll(string(e.Payload), "a.b", "a_b"))
	case "large payloads are cut":
		kept.Payload = kept.Payload[:min(len(kept.Payload), 1<<16)]
	case "the partition is ignored":
		kept.Partition = 0
	case "dollar signs are lost":
		kept.Payload = json.RawMessage(strings.ReplaceAll(string(e.Payload), "$", "＄"))
	}
	return kept
}

func (b *simpleStore) copyEvent(e *rheo.Event) rheo.Event {
	if b.has("results share memory") {
		return *e
	}
	return storequery.CloneEvent(e)
}

func (b *simpleStore) Read(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	s, _, err := b.lock(ctx, r.Stream, "")
	if err != nil {
		return nil, err
	}
	defer b.mu.Unlock()
	var events []rheo.Event
	if b.has("a page of Read leaves out an event") && r.After > 0 && r.Limit < 1000 {
		r.After++
	}
	if b.has("Read has no limit") {
		r.Limit = store.MaxBatch
	}
	for i := range s.log[r.Partition] {
		e := &s.log[r.Partition][i]
		if _, own := b.own.Load(e.ID); !own && b.has("a process reads only its own events") {
			continue
		}
		at := place{r.Partition, int64(i + 1)}
		if e.Payload == nil || !s.hasEvent(at) && !b.isKept(s, at) {
			continue
		}
		if (e.Sequence > r.After || b.has("Read includes the sequence") && e.Sequence >= r.After) && len(events) < r.Limit {
			events = append(events, b.copyEvent(e))
		}
	}
	return events, nil
}

func (b *simpleStore) Notify(stream string) (hints <-chan struct{}, stop func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c := make(chan struct{}, 1)
	b.watchers[c] = stream
	return c, func() {
		if !b.has("hints come after stop") {
			b.mu.Lock()
			defer b.mu.Unlock()
			delete(b.watchers, c)
		}
	}
}

func (b *simpleStore) wake(stream string) {
	first := slices.SortedFunc(maps.Keys(b.watchers), func(x, y chan struct{}) int { return cmp.Compare(fmt.Sprint(x), fmt.Sprint(y)) })
	for c, name := range b.watchers {
		if name != stream || b.has("no hints come") || b.has("only one consumer gets hints") && c != first[0] {
			continue
		}
		select {
		case c <- struct{}{}:
		default:
		}
	}
}
