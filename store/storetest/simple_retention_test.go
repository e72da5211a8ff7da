package storetest_test

import (
	"context"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// hasEvent reports whether the log has an event. It may have been erased.
func (s *simpleStream) hasEvent(at place) bool {
	return at.sequence >= s.first[at.partition] && at.sequence <= int64(len(s.log[at.partition])) && !s.removed[at]
}

// isKept reports whether a group needs an event that was trimmed.
func (b *simpleStore) isKept(s *simpleStream, at place) bool {
	for _, g := range s.groups {
		if e := g.events[at]; s.kept[at] && e != nil && (e.dead || !b.has("a redriven event is lost")) {
			return true
		}
	}
	return false
}

// findEvent returns an event that the log has or a group needs. Otherwise it returns an empty one.
func (b *simpleStore) findEvent(s *simpleStream, at place) rheo.Event {
	if !s.hasEvent(at) && !b.isKept(s, at) {
		return rheo.Event{}
	}
	return b.copyEvent(&s.log[at.partition][at.sequence-1])
}

// findNew returns the new events of a partition that the fetch may return. There are others before them.
func (f *simpleFetch) findNew(p, before int) (fresh []int64) {
	if f.Alone && !f.has("a fetch of suspects returns new events") {
		return nil
	}
	if missed := f.stream.first[p] - 1 - f.group.cursor[p]; missed > 0 {
		f.group.cursor[p] += missed
		f.group.missed[p] += missed
		f.report.Skipped += missed
		f.report.Missed += missed
	}
	last := int64(len(f.stream.log[p]))
	if len(f.Where) == 0 || f.has("filters are ignored") {
		for sequence := f.group.cursor[p] + 1; sequence <= last; sequence++ {
			fresh = append(fresh, sequence)
		}
		return fresh
	}
	passed := f.group.cursor[p]
	for sequence := passed + 1; sequence <= last; sequence++ {
		e := f.findEvent(f.stream, place{p, sequence})
		if e.Payload == nil || !storequery.Match(f.Where, &e) {
			continue
		}
		if len(f.deliveries)+before+len(fresh) < f.Max {
			fresh = append(fresh, sequence)
			passed = sequence
		}
		if len(f.deliveries)+before+len(fresh) >= f.Max {
			last = passed
			break
		}
	}
	if f.has("a filter skips too much") {
		last = int64(len(f.stream.log[p]))
	}
	f.report.Skipped += last - f.group.cursor[p] - int64(len(fresh))
	f.group.cursor[p] = last
	return fresh
}

func (b *simpleStore) Trim(ctx context.Context, r store.TrimRequest) (int64, error) {
	s, _, err := b.lock(ctx, r.Stream, "")
	if err != nil {
		return 0, err
	}
	defer b.mu.Unlock()
	if b.has("Trim has no limit") {
		r.Limit = 1 << 60
	}
	last := make([]int64, len(s.log))
	for p := range s.log {
		last[p] = int64(len(s.log[p]))
	}
	through, count := storekit.PlanTrim(r, s.first, last)
	for _, g := range s.groups {
		for at, e := range g.events {
			if e.dead && b.has("dead letters lose their events") || !e.dead && b.has("events in flight are lost") {
				continue
			}
			if at.sequence <= through[at.partition] && s.hasEvent(at) {
				s.kept[at] = true
			}
		}
	}
	for p := range through {
		s.first[p] = through[p] + 1
		if b.has("Trim removes one event too many") && through[p] < last[p] {
			s.first[p]++
		}
	}
	return count, nil
}

func (b *simpleStore) Erase(ctx context.Context, r store.EraseRequest) (erased int64, err error) {
	s, _, err := b.lock(ctx, r.Stream, "")
	if err != nil {
		return 0, err
	}
	defer b.mu.Unlock()
	for p, ranges := range r.Ranges {
		for sequence := range storeparts.EachIn(ranges) {
			at := place{p, sequence}
			if e := b.findEvent(s, at); e.Payload == nil {
				continue
			}
			erased++
			e := &s.log[p][sequence-1]
			e.Key, e.Metadata, e.Payload = "", nil, nil
			if b.has("an erased ID is forgotten") {
				e.ID = "erased"
			}
			for _, g := range s.groups {
				if !b.has("erased events keep their error text") {
					delete(g.events, at)
				}
			}
		}
	}
	return erased, nil
}

func (b *simpleStore) DeleteStream(ctx context.Context, name string) error {
	s, _, err := b.lock(ctx, name, "")
	if err != nil {
		return err
	}
	defer b.mu.Unlock()
	if b.has("a deleted stream keeps its groups") {
		clear(s.log)
		return nil
	}
	delete(b.streams, b.streamKey(name))
	return nil
}

func (b *simpleStore) DeleteGroup(ctx context.Context, stream, name string) error {
	s, _, err := b.lock(ctx, stream, name)
	if err != nil {
		return err
	}
	defer b.mu.Unlock()
	if b.has("all groups are deleted") {
		clear(s.groups)
	}
	delete(s.groups, name)
	return nil
}

func (b *simpleStore) KeepAlive(ctx context.Context, groups []store.GroupName) error {
	if err := b.begin(ctx); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, name := range groups {
		if s := b.streams[b.streamKey(name.Stream)]; s != nil && s.groups[name.Group] != nil && !b.has("groups are never alive") {
			s.groups[name.Group].seenAt = b.now()
		}
	}
	return nil
}

// removeEvents removes events without the store.
func (b *simpleStore) removeEvents(stream string, partition int, sequences []int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, sequence := range sequences {
		b.streams[b.streamKey(stream)].removed[place{partition, sequence}] = true
	}
}
