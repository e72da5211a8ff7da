package memstore

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
)

// A scheduled event waits outside the log until it is due. Each stream keeps these events both in a map, for replacing
// or cancelling them by name, and in a slice sorted by time, for finding the next one due.

// schedule holds a stream's scheduled events. Lock it before any partition.
type schedule struct {
	mu     sync.Mutex
	byName map[[2]string]*rheo.ScheduledEvent // by key and name
	byTime []*rheo.ScheduledEvent
}

// lockSchedule returns a stream's schedule with its lock held, which the caller must release. Unless partitions is 0,
// the stream must have that many partitions.
func (m *memStore) lockSchedule(ctx context.Context, name string, partitions int) (*schedule, error) {
	s, err := m.findStream(ctx, name)
	if err == nil {
		err = storeparts.CheckPartitions(partitions, len(s.partitions))
	}
	if err != nil {
		return nil, err
	}
	s.schedule.mu.Lock()
	return &s.schedule, nil
}

// find returns the scheduled event with e's key and name, or nil. If e has a version, that must match too.
func (s *schedule) find(e *rheo.ScheduledEvent) *rheo.ScheduledEvent {
	if found := s.byName[[2]string{e.Key, e.Name}]; found != nil && (e.Version == "" || e.Version == found.Version) {
		return found
	}
	return nil
}

func (s *schedule) remove(e *rheo.ScheduledEvent) {
	delete(s.byName, [2]string{e.Key, e.Name})
	if i, _ := slices.BinarySearchFunc(s.byTime, e, storeparts.CompareScheduled); i > 0 {
		s.byTime = slices.Delete(s.byTime, i, i+1)
	} else { // usually the earliest event is removed, which needs no copying
		s.byTime[0] = nil
		s.byTime = s.byTime[1:]
	}
}

// Schedule implements [rheo.Scheduler].
func (m *memStore) Schedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) error {
	s, err := m.lockSchedule(ctx, r.Stream, r.Partitions)
	if err != nil {
		return err
	}
	defer s.mu.Unlock()
	if s.byName == nil {
		s.byName = make(map[[2]string]*rheo.ScheduledEvent)
	}
	for _, e := range events {
		name := [2]string{e.Key, e.Name}
		if old := s.byName[name]; old != nil {
			s.remove(old)
		}
		e.Event = storequery.CloneEvent(&e.Event)
		i, _ := slices.BinarySearchFunc(s.byTime, &e, storeparts.CompareScheduled)
		s.byName[name] = &e
		s.byTime = slices.Insert(s.byTime, i, &e)
	}
	return nil
}

// Unschedule implements [rheo.Scheduler].
func (m *memStore) Unschedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) (ids []string, err error) {
	s, err := m.lockSchedule(ctx, r.Stream, r.Partitions)
	if err != nil {
		return nil, err
	}
	defer s.mu.Unlock()
	for i := range events {
		if e := s.find(&events[i]); e != nil {
			s.remove(e)
			ids = append(ids, e.ID)
		}
	}
	return ids, nil
}

// AppendScheduled implements [rheo.Scheduler].
func (m *memStore) AppendScheduled(ctx context.Context, stream string, events []rheo.ScheduledEvent) (int, error) {
	s, err := m.lockSchedule(ctx, stream, 0)
	if err != nil {
		return 0, err
	}
	defer s.mu.Unlock()
	var waiting []*rheo.ScheduledEvent
	var due []rheo.Event
	for i := range events {
		if e := s.find(&events[i]); e != nil {
			waiting = append(waiting, e)
			due = append(due, events[i].Event)
		}
	}
	if _, _, err := m.Append(ctx, store.AppendRequest{Stream: stream}, due); err != nil {
		return 0, err
	}
	for _, e := range waiting {
		s.remove(e)
	}
	return len(due), nil
}

// Scheduled implements [rheo.Scheduler].
func (m *memStore) Scheduled(ctx context.Context, r store.ScheduledRequest) ([]rheo.ScheduledEvent, error) {
	s, err := m.lockSchedule(ctx, r.Stream, 0)
	if err != nil {
		return nil, err
	}
	defer s.mu.Unlock()
	i, found := slices.BinarySearchFunc(s.byTime, &rheo.ScheduledEvent{At: r.AfterTime, Version: r.AfterVersion}, storeparts.CompareScheduled)
	if found {
		i++
	}
	page := storeparts.ScheduledPage{Request: r}
	for _, waiting := range s.byTime[i:] {
		e := *waiting
		e.Event = storequery.CloneEvent(&e.Event)
		if !page.Add(e) {
			break
		}
	}
	return page.Events, nil
}

// NextScheduled implements [rheo.Scheduler].
func (m *memStore) NextScheduled(ctx context.Context, streams []string) (next map[string]time.Time, now time.Time, err error) {
	next = make(map[string]time.Time)
	for _, name := range streams {
		if s, err := m.lockSchedule(ctx, name, 0); err == nil {
			if len(s.byTime) > 0 {
				next[name] = s.byTime[0].At
			}
			s.mu.Unlock()
		}
	}
	return next, m.now(), ctx.Err()
}

// CountScheduled implements [rheo.Scheduler].
func (m *memStore) CountScheduled(ctx context.Context, stream string) (int64, error) {
	s, err := m.lockSchedule(ctx, stream, 0)
	if err != nil {
		return 0, err
	}
	defer s.mu.Unlock()
	return int64(len(s.byTime)), nil
}

// FindIDs implements [rheo.Scheduler].
func (m *memStore) FindIDs(ctx context.Context, stream string, ids map[int][]string) (found []rheo.Event, err error) {
	s, err := m.findStream(ctx, stream)
	if err != nil {
		return nil, err
	}
	for _, p := range s.partitions {
		p.mu.RLock()
		for _, id := range ids[p.number] {
			if sequence, exists := p.sequences[id]; exists {
				found = append(found, storequery.CloneEvent(p.viewLocked().event(sequence)))
			}
		}
		p.mu.RUnlock()
	}
	return found, nil
}
