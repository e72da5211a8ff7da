package cutoff

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rheo-go/rheo"
)

// Two acts that overlap may take effect in either order, so a trial has no single right result. Instead, each act
// notes what it promises and what it excuses. For example, a seek promises that the events in the log come again, and
// an erasure excuses a group from its events. This file compares these notes with what the group has got.

// tick is a logical time, which orders what the two processes do. The first one is 1.
type tick int64

var ticks atomic.Int64

func nextTick() tick { return tick(ticks.Add(1)) }

// record is the history of one event in one group.
type record struct {
	event rheo.Event // without a sequence while it is scheduled or staged

	owedSince   tick // it must be acknowledged after this; 0 if the group need not get it
	bannedSince tick // no fetch that begins after this may return it; 0 if all may
	isExcused   bool // an act allows the group to skip it
	reopenings  int  // how many acts may have it delivered once more
	isOrdered   bool // it must be handled after the earlier events of its key
	mayComeLate bool // later events of its key need not wait for it, as after a redrive

	fetchedAt tick // when the last fetch that has returned it began
	handledAt tick // before its last acknowledgement
	ackedAt   tick // after it
	acks      int
}

// history has the records of a group, by the IDs of their events. The zero value is ready.
type history struct {
	mu      sync.Mutex
	records map[string]*record
}

// edit changes the record of an event.
func (h *history) edit(e rheo.Event, change func(*record)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.records == nil {
		h.records = make(map[string]*record)
	}
	if h.records[e.ID] == nil {
		h.records[e.ID] = new(record)
	}
	r := h.records[e.ID]
	if r.event.Sequence == 0 {
		r.event = e
	}
	change(r)
}

// editAll calls change for each record.
func (h *history) editAll(change func(*record)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range h.records {
		change(r)
	}
}

// check returns the first promises that were broken. No act may be running.
func (h *history) check() error {
	const maxProblems = 5
	var problems []error
	for _, id := range slices.Sorted(maps.Keys(h.records)) {
		r := h.records[id]
		if err := errors.Join(r.checkDeliveries(), h.checkOrder(r)); err != nil {
			problems = append(problems, fmt.Errorf("event %s %w", id, err))
		}
	}
	return errors.Join(problems[:min(len(problems), maxProblems)]...)
}

func (r *record) checkDeliveries() error {
	switch {
	case r.ackedAt < r.owedSince && !r.isExcused:
		return errors.New("is lost")
	case r.acks > 1+r.reopenings:
		return fmt.Errorf("was acknowledged %d times", r.acks)
	case r.bannedSince > 0 && r.fetchedAt > r.bannedSince:
		return errors.New("was delivered although it was erased or cancelled")
	}
	return nil
}

func (h *history) checkOrder(r *record) error {
	if !r.isOrdered || r.isExcused || r.acks == 0 {
		return nil
	}
	for id, other := range h.records {
		hasSameKey := other.event.Key == r.event.Key && other.event.Partition == r.event.Partition
		isEarlier := hasSameKey && other.event.Sequence < r.event.Sequence
		if isEarlier && !other.mayComeLate && other.handledAt > r.handledAt {
			return fmt.Errorf("has overtaken event %s", id)
		}
	}
	return nil
}
