package ledger

import "slices"

// This file keeps the order of a key across a failover. One fetch may lease several events of a key, and its consumer settles (for example,
// acknowledges) them one after the other. If the database loses its last writes meanwhile, it may keep the leases and lose an acknowledgement:
//
//	fetch 1 and 2, acknowledge 1, [the database loses that], acknowledge 2
//
// Event 1 will come again. If event 2 were finished, the older event would be the last one handled. So a settlement
// names the event that it follows, in After. If that event is still open, the settlement is early, and does not count.
//
// Settle calls findEarly before it changes anything. An early item must leave its lease as it is, so that the consumer can still
// give the event back. The cases in last_event.go of package storetest check the rule.

// findEarly returns the indexes of the early items. It goes through the batch by sequence, as Settle will, and notes which events the
// items finish: an item is not early if the same batch finishes its event After.
func (l *Ledger) findEarly(batch []Settlement, order batchOrder) (early []int) {
	if !slices.ContainsFunc(batch, func(s Settlement) bool { return s.After != 0 }) {
		return nil
	}
	var finished []Range // by the items so far
	staysOpen := func(sequence int64) bool {
		_, isFinished := findRange(finished, sequence)
		return !isFinished && l.IsOpen(sequence)
	}
	var lastSettled int64 // the sequence of the last item that counts
	var run *Run          // the ledger's entry for the item's event; neighbours mostly share one, which saves a search (BenchmarkSettleInKeyOrder)
	for position := range batch {
		index := order.indexAt(position)
		item := &batch[index]
		if run == nil || item.Sequence > run.To {
			run = l.findRun(item.Sequence)
		}
		// item.Claim is the fencing token of the lease. To give up an event is an operator's request to make it a dead letter while it is leased.
		switch {
		case run == nil: // the event is finished already
		case run.isGivenUpUnder(item.Claim) && item.Outcome != Ack: // it becomes a dead letter, in any order
			finished = ExtendRanges(finished, item.Sequence)
		case !run.isLeasedUnder(item.Claim): // the lease is lost
		case item.Sequence == lastSettled: // the batch has the event twice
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

// followsEarlier reports whether the settlement counts only if its event After is finished. A plain release stores nothing, so it always
// counts. A release with Continues stores a handler's progress, which would be out of order if the earlier event comes again.
func (a *Settlement) followsEarlier() bool {
	return a.After != 0 && (a.Outcome != Release || a.Continues)
}
