package consumer

import (
	"math"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
)

// A BatchHandler gets many events in one call, for example to write 100 rows with one INSERT. One goroutine, the collector, stands between the fetch
// loop and the workers. It passes on a batch when that is full, or when its first event has waited for BatchWait. While all handlers are busy, the
// batch grows further.
//
// The queue is the channel from the fetch loop. Each element has events that must be handled in order, so a change must never split one
// (TestOrderedBatchesAreNotSplit). When the queue is closed, the collector must pass on all that it has, or those leases would never be settled
// (TestStopWithBatches).

// collector collects events into batches for a BatchHandler.
type collector struct {
	size     int                 // BatchSize
	maxBytes int                 // with so many, a batch is full, too; math.MaxInt if only size counts
	wait     time.Duration       // BatchWait; MakeDrain shortens it
	ready    chan []*lease.Lease // workers receive from it
}

// newCollector limits the bytes of a batch, so that those of all handlers fit into maxPrefetchBytes. A BatchSize that the user has chosen wins.
func newCollector(o *Options, hasBatchSize bool) *collector {
	c := &collector{size: o.BatchSize, maxBytes: math.MaxInt, wait: o.BatchWait, ready: make(chan []*lease.Lease)}
	if !hasBatchSize {
		c.maxBytes = maxPrefetchBytes / o.Concurrency
	}
	return c
}

// drainBatchWait limits BatchWait in a drain, because no further events will fill the last batch.
const drainBatchWait = 100 * time.Millisecond

// prepareDrain must be called before collectBatches.
func (c *collector) prepareDrain() { c.wait = min(c.wait, drainBatchWait) }

func (c *collector) hasMaxBytes() bool { return c.maxBytes < math.MaxInt }

// openBatch is the batch that is being collected.
type openBatch struct {
	leases   []*lease.Lease
	bytes    int
	isDue    bool           // it has waited long enough
	overflow []*lease.Lease // an element that did not fit, and begins the next batch
}

func (c *collector) isFull(b *openBatch) bool {
	return len(b.leases) >= c.size || b.bytes >= c.maxBytes || b.overflow != nil
}

// collectBatches returns when the queue is closed and all its events are passed on.
func (c *collector) collectBatches(queue <-chan []*lease.Lease) {
	defer close(c.ready)
	timer := time.NewTimer(c.wait)
	defer timer.Stop()
	var batch openBatch
	isQueueOpen := true
	for isQueueOpen || len(batch.leases) > 0 {
		// A nil channel turns its case of the select off.
		var in <-chan []*lease.Lease
		var out chan<- []*lease.Lease
		mayGrow := isQueueOpen && !c.isFull(&batch)
		if mayGrow {
			in = queue
		}
		if len(batch.leases) > 0 && (batch.isDue || !mayGrow) {
			out = c.ready
		}
		select {
		case leases, ok := <-in:
			switch {
			case !ok:
				isQueueOpen = false
			case len(leases) == 1 && mustComeAlone(leases[0]): // a retry, a possible poison message, or a circuit breaker's probe
				c.ready <- leases // if that must wait, all handlers are busy, and so the batch would wait, too
			case len(batch.leases) == 0:
				batch = c.startBatch(leases, timer)
			case len(batch.leases)+len(leases) > c.size:
				batch.overflow = leases
			default:
				batch.leases = append(batch.leases, leases...)
				batch.bytes += countBytes(leases)
			}
		case <-timer.C:
			batch.isDue = true
		case out <- batch.leases:
			batch = c.startBatch(batch.overflow, timer)
		}
	}
}

// startBatch returns a batch with its first events, if there are any, and restarts the timer.
func (c *collector) startBatch(first []*lease.Lease, timer *time.Timer) openBatch {
	timer.Reset(c.chooseWait(first))
	return openBatch{leases: first, bytes: countBytes(first)}
}

// chooseWait returns how long a new batch may wait for more events. The permit of its first event
// shortens the wait. Events that were spread over five seconds to keep the rate must not reach the handler in one call
// (TestBatchesKeepRates).
func (c *collector) chooseWait(batch []*lease.Lease) time.Duration {
	if len(batch) == 0 || batch[0].Permit == nil {
		return c.wait
	}
	return min(c.wait, time.Until(batch[0].Permit.BatchEnds))
}

func countBytes(leases []*lease.Lease) (bytes int) {
	for _, l := range leases {
		bytes += l.Size
	}
	return bytes
}
