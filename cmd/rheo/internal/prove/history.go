package prove

import (
	"fmt"

	"github.com/rheo-go/rheo"
)

// After a campaign, three lists must agree: what Append confirmed, what the handlers received, and what the log
// contains. Any lost event, duplicate, gap or reordering is a broken promise.

type history struct {
	confirmed   []rheo.Event // as returned by Append
	handled     []rheo.Event // in delivery order
	log         []rheo.Event // the store's final contents, in order per partition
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

// findMissing returns an error if a wanted event is missing from got, or has a different position or payload there.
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

// findDisorder considers only each event's first delivery, because a lost acknowledgement legitimately redelivers an
// earlier event.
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
