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

// Two overlapping acts may take effect in either order, so a trial has no single correct result. Instead, each act
// records what it promises and what it excuses. For example, a seek promises that the events in the log are
// redelivered, and an erasure excuses a group from receiving the erased events. This file checks those records against
// what the group actually received.

// A tick is a logical time that orders the actions of the two processes. Ticks start at 1.
type tick int64

var ticks atomic.Int64

func nextTick() tick { return tick(ticks.Add(1)) }

// record is the history of one event in one group.
type record struct {
	event rheo.Event // has no sequence until it reaches the log

	owedSince   tick // the event must be acknowledged after this tick; 0 if it need not be
	bannedSince tick // fetches that start after this tick must not return the event; 0 for no ban
	isExcused   bool // the group may skip the event
	reopenings  int  // number of acts that may each cause one redelivery
	isOrdered   bool // must be handled after its key's earlier events
	mayComeLate bool // its key's later events may overtake it, as after a redrive

	fetchedAt tick // start of the last fetch that returned the event
	handledAt tick // just before its last acknowledgement
	ackedAt   tick // just after its last acknowledgement
	acks      int
}

// history holds a group's records, keyed by event ID. The zero value is ready to use.
type history struct {
	mu      sync.Mutex
	records map[string]*record
}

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

func (h *history) editAll(change func(*record)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range h.records {
		change(r)
	}
}

// check returns the first few broken promises. Call it only when no act is running.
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
