package ledger

import "slices"

// This file preserves the order of a key's events across a failover. One fetch may lease several events with the same
// key, which its consumer then settles in order. If the database loses its latest writes in the meantime, it may keep
// the leases but lose an acknowledgement:
//
//	fetch 1 and 2, acknowledge 1, [the database loses that], acknowledge 2
//
// Event 1 will be redelivered, so if event 2 were finished, the older event would be handled last. A settlement
// therefore names its predecessor in After. If the predecessor is still open, the settlement is "early" and has no
// effect.
//
// An early item must leave its lease intact, so that the consumer can still release the event. The cases in storetest's
// last_event.go check this rule.

// findEarly returns the indexes of the items whose predecessor is still open. It goes through the batch in sequence
// order, as Settle will, because an earlier item in the same batch may finish the predecessor.
func (l *Ledger) findEarly(batch []Settlement, order batchOrder) (early []int) {
	if !slices.ContainsFunc(batch, func(s Settlement) bool { return s.After != 0 }) {
		return nil
	}
	var finished []Range // the events that earlier items will finish
	staysOpen := func(sequence int64) bool {
		_, isFinished := findRange(finished, sequence)
		return !isFinished && l.IsOpen(sequence)
	}
	var lastSettled int64 // the sequence of the last item that will take effect
	var run *Run          // reused for neighbouring items to save a search; see BenchmarkSettleInKeyOrder
	for position := range batch {
		index := order.indexAt(position)
		item := &batch[index]
		if run == nil || item.Sequence > run.To {
			run = l.findRun(item.Sequence)
		}
		switch {
		case run == nil: // the event is already finished
		case run.isGivenUpUnder(item.Claim) && item.Outcome != Ack: // given up, so order doesn't matter
			finished = ExtendRanges(finished, item.Sequence)
		case !run.isLeasedUnder(item.Claim): // the lease is lost
		case item.Sequence == lastSettled: // a duplicate
		case item.followsEarlier() && staysOpen(item.After):
			early = append(early, index)
		default:
			lastSettled = item.Sequence
			if item.Outcome == Ack || item.Outcome == Reject {
				finished = ExtendRanges(finished, item.Sequence)
			}
		}
	}
	return early
}

// followsEarlier reports whether the settlement has to wait until its predecessor (After) is finished. A plain release
// stores nothing, so it needn't wait. A release with Continues stores the handler's progress, which would be out of
// order if the predecessor were redelivered.
func (a *Settlement) followsEarlier() bool {
	return a.After != 0 && (a.Outcome != Release || a.Continues)
}
