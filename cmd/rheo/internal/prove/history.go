package prove

import (
	"fmt"

	"github.com/rheo-go/rheo"
)

// After a campaign, three lists must agree: what Append has confirmed, what the handlers got, and what the log has.
// This file compares them. Each way in which they can differ is a broken promise: a lost event, a duplicate, a gap, or
// a wrong order.

// history records the events of a campaign.
type history struct {
	confirmed   []rheo.Event // as Append has returned them
	handled     []rheo.Event // in the order in which handlers got them
	log         []rheo.Event // what the store has at the end, in the order of each partition
	deadLetters int64
}

func (h *history) checkPromises() []Result {
	return []Result{
		newResult(faultsTopic, "every confirmed event is in the log", findMissing(h.confirmed, h.log)),
		newResult(faultsTopic, "a repeated append stores nothing twice", h.findDuplicate()),
		newResult(faultsTopic, "sequences have no gaps", h.findGap()),
		newResult(faultsTopic, "every event is delivered", findMissing(h.log, h.handled)),
		newResult(faultsTopic, "events with the same key are delivered in order", h.findDisorder()),
		newResult(faultsTopic, "no good event becomes a dead letter", h.findDeadLetters()),
	}
}

// findMissing returns an error if a wanted event is missing in got, or has another place or payload there.
func findMissing(wanted, got []rheo.Event) error {
	describe := func(e *rheo.Event) string {
		return fmt.Sprintf("event %s (partition %d, sequence %d, payload %s)", e.ID, e.Partition, e.Sequence, e.Payload)
	}
	has := make(map[string]bool)
	for _, e := range got {
		has[describe(&e)] = true
	}
	for _, e := range wanted {
		if !has[describe(&e)] {
			return fmt.Errorf("%s is missing", describe(&e))
		}
	}
	return nil
}

func (h *history) findDuplicate() error {
	seen := make(map[string]bool)
	for _, e := range h.log {
		if seen[e.ID] {
			return fmt.Errorf("event %s is in the log twice", e.ID)
		}
		seen[e.ID] = true
	}
	return nil
}

func (h *history) findGap() error {
	last := make(map[int]int64)
	for _, e := range h.log {
		if e.Sequence != last[e.Partition]+1 {
			return fmt.Errorf("in partition %d, sequence %d follows %d", e.Partition, e.Sequence, last[e.Partition])
		}
		last[e.Partition] = e.Sequence
	}
	return nil
}

// findDisorder looks only at the first delivery of each event. If acknowledgements are lost, earlier events come again.
func (h *history) findDisorder() error {
	seen := make(map[string]bool)
	last := make(map[string]int64)
	for _, e := range h.handled {
		if seen[e.ID] {
			continue
		}
		if e.Sequence < last[e.Key] {
			return fmt.Errorf("for %s, sequence %d came before %d", e.Key, last[e.Key], e.Sequence)
		}
		seen[e.ID] = true
		last[e.Key] = e.Sequence
	}
	return nil
}

func (h *history) findDeadLetters() error {
	if h.deadLetters > 0 {
		return fmt.Errorf("no handler has failed, but the number of dead letters is %d", h.deadLetters)
	}
	return nil
}
