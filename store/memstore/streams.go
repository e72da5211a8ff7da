package memstore

import (
	"context"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
)

// A partition's log is a list of chunks with 1,024 events each, so event 1,030 is the sixth in the second chunk.
// Appends only add to the end. A reader holds the lock just long enough to take a view of the list, and can then read
// without blocking appends.

type stream struct {
	name       string
	identity   string
	createdAt  time.Time
	partitions []*partition
	groups     sync.Map // name → *group
	watchers   storeparts.Hub
	schedule   schedule
	// trimMu keeps a trim from removing events that a concurrent call is about to need. Trim locks it, and calls that
	// create a group, reopen events or change the stream's settings read-lock it. Take it before any other lock.
	trimMu sync.RWMutex

	mu     sync.Mutex
	config settings.Stream
}

// EnsureStream implements [rheo.Store].
func (m *memStore) EnsureStream(ctx context.Context, name string, wanted rheo.StreamConfig) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	config, err := settings.NewStream(ctx, wanted)
	if err != nil {
		return err
	}
	s := &stream{name: name, config: config, createdAt: m.now()}
	s.identity = storeparts.Identity(s.createdAt, storeparts.RandomVersion())
	for p := range config.Partitions {
		s.partitions = append(s.partitions, newPartition(p, config.IndexKeys))
	}
	if existing, exists := m.streams.LoadOrStore(name, s); exists {
		return existing.(*stream).changeConfig(ctx, wanted)
	}
	return nil
}

func (s *stream) changeConfig(ctx context.Context, wanted rheo.StreamConfig) error {
	s.trimMu.RLock()
	defer s.trimMu.RUnlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	merged, err := s.config.Ensure(ctx, wanted)
	if err == nil {
		s.config = merged
	}
	return err
}

// DeleteStream implements [rheo.Store].
func (m *memStore) DeleteStream(ctx context.Context, name string) error {
	s, err := m.findStream(ctx, name)
	if err != nil {
		return err
	}
	m.streams.CompareAndDelete(name, s)
	s.watchers.Wake() // so that consumers notice the deletion
	return nil
}

// Streams implements [rheo.Store].
func (m *memStore) Streams(ctx context.Context, names ...string) ([]rheo.StreamInfo, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	var infos []rheo.StreamInfo
	if len(names) > 0 {
		for _, name := range names {
			if s, ok := m.streams.Load(name); ok {
				infos = append(infos, s.(*stream).info())
			}
		}
	} else {
		m.streams.Range(func(_, s any) bool {
			infos = append(infos, s.(*stream).info())
			return true
		})
	}
	slices.SortFunc(infos, func(a, b rheo.StreamInfo) int { return strings.Compare(a.Name, b.Name) })
	return infos, nil
}

func (s *stream) info() rheo.StreamInfo {
	s.mu.Lock()
	info := rheo.StreamInfo{Name: s.name, CreatedAt: s.createdAt, ID: s.identity}
	s.config.Describe(&info)
	s.mu.Unlock()
	for _, p := range s.partitions {
		v := p.view()
		info.First = append(info.First, v.first)
		info.Last = append(info.Last, v.last())
		info.Events += v.last() - v.first + 1
	}
	return info
}

// chunkSize is the number of events per chunk. A chunk is allocated at full capacity, so appending never moves the
// events that a view refers to.
const chunkSize = 1024

// partition is one partition's log. Stored events are immutable, because views read them without the lock: Erase
// replaces a whole chunk with a modified copy.
type partition struct {
	number int

	mu        sync.RWMutex
	first     int64                // the first sequence number that has not been trimmed
	chunks    [][]rheo.Event       // all but the last are full; a fully trimmed chunk is nil
	sequences map[string]int64     // by event ID
	keys      keyIndex             // nil without IndexKeys
	retained  map[int64]rheo.Event // retained copies of trimmed events that a group still needs
	marks     map[store.Block]store.TimeMark
}

func newPartition(number int, indexKeys bool) *partition {
	p := &partition{number: number, first: 1, sequences: make(map[string]int64), retained: make(map[int64]rheo.Event)}
	if indexKeys {
		p.keys = make(keyIndex)
	}
	return p
}

// view is a snapshot of a partition's log, which can be read without the lock.
type view struct {
	first int64
	full  [][]rheo.Event
	rest  []rheo.Event
}

func (p *partition) view() view {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.viewLocked()
}

// viewLocked is like view, for a caller that holds p.mu. It copies the last chunk's slice header because appends modify
// that header, whereas the other chunks are full.
func (p *partition) viewLocked() view {
	n := len(p.chunks)
	if n == 0 {
		return view{first: p.first}
	}
	return view{first: p.first, full: p.chunks[:n-1], rest: p.chunks[n-1]}
}

func (v view) last() int64 { return int64(len(v.full)*chunkSize + len(v.rest)) }

// event returns the event with a sequence number between v.first and v.last().
func (v view) event(sequence int64) *rheo.Event {
	i := int(sequence - 1)
	if chunk := i / chunkSize; chunk < len(v.full) {
		return &v.full[chunk][i%chunkSize]
	}
	return &v.rest[i%chunkSize]
}

func (v view) walkEvents(first, last int64, descending bool) iter.Seq2[*rheo.Event, error] {
	return func(yield func(*rheo.Event, error) bool) {
		first := max(first, v.first)
		for offset := range last - first + 1 {
			sequence := first + offset
			if descending {
				sequence = last - offset
			}
			if !yield(v.event(sequence), nil) {
				return
			}
		}
	}
}

// findEvent returns a copy of an event, from the log or from the retained copies.
func (p *partition) findEvent(v view, sequence int64) (e rheo.Event, ok bool) {
	if sequence >= v.first && sequence <= v.last() {
		return storequery.CloneEvent(v.event(sequence)), true
	}
	p.mu.RLock()
	defer p.mu.RUnlock()
	e, ok = p.retained[sequence]
	return storequery.CloneEvent(&e), ok
}
