package storeparts

import (
	"time"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// PendingEvents appends one partition's pending events to the page requested by r. Call it for each partition in
// order until the page is full.
func PendingEvents(page []store.PendingEvent, r store.PendingRequest, partition int, l *ledger.Ledger, now time.Time) []store.PendingEvent {
	after := int64(0)
	switch {
	case partition < r.AfterPartition:
		return page
	case partition == r.AfterPartition:
		after = r.AfterSequence
	}
	for run := range l.All() {
		e := pendingEvent(partition, &run, now.UnixMicro())
		for e.Sequence = max(run.From, after+1); e.Sequence <= run.To; e.Sequence++ {
			if len(page) == r.Limit {
				return page
			}
			page = append(page, e)
		}
	}
	return page
}

func pendingEvent(partition int, run *ledger.Run, now int64) store.PendingEvent {
	e := store.PendingEvent{Partition: partition, Attempts: run.Attempt, LastError: run.Reason, GivenUp: run.IsGivenUp()}
	if run.State == ledger.Leased {
		e.Attempts-- // don't count the attempt in progress
		if run.At > now {
			e.Consumer = run.Consumer
		}
		e.HasExpiredLease = run.At <= now
	}
	if run.At > now {
		e.Until = time.UnixMicro(run.At).UTC()
	}
	return e
}
