package consumer

import (
	"math"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/timing"
)

// For a BatchHandler, a collector goroutine sits between the fetch loop and the workers. It passes on a batch when it
// is full, or when its first event has waited for BatchWait. While all handlers are busy, new events stay in the
// store for other processes, and that time counts towards the wait of the next batch.
//
// Each element of the incoming queue is a series of events that must be handled in order, so it must never be split
// (TestOrderedBatchesAreNotSplit). When the queue is closed, the collector must flush what it has, or those leases
// would never be settled (TestStopWithBatches).

type collector struct {
	size     int                 // BatchSize
	maxBytes int                 // math.MaxInt if unlimited
	wait     time.Duration       // BatchWait, or less in a drain
	ready    chan []*lease.Lease // read by the workers

	mu        sync.Mutex
	running   int       // handlers that have a batch
	busySince time.Time // when a handler last took a batch
	dueAt     time.Time // when a batch is due that starts before then
}

// newCollector limits a batch's bytes so that all handlers' batches fit into maxPrefetchBytes, unless the user set
// BatchSize.
func newCollector(o *Options, hasBatchSize bool) *collector {
	c := &collector{size: o.BatchSize, maxBytes: math.MaxInt, wait: o.BatchWait, ready: make(chan []*lease.Lease)}
	if !hasBatchSize {
		c.maxBytes = maxPrefetchBytes / o.Concurrency
	}
	return c
}

const (
	// drainBatchWait limits BatchWait in a drain, because no further events will fill the last batch.
	drainBatchWait = 100 * time.Millisecond
	// refillTime is how long a batch collects the events that have waited in the store while all handlers were busy.
	refillTime = 100 * time.Millisecond
)

// prepareDrain must be called before collectBatches.
func (c *collector) prepareDrain() { c.wait = min(c.wait, drainBatchWait) }

func (c *collector) hasMaxBytes() bool { return c.maxBytes < math.MaxInt }

// beginCall records that a handler has taken a batch.
func (c *collector) beginCall() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running++
	c.busySince = time.Now()
}

// endCall records that one of the given number of handlers has finished its batch. The next batch waits at least
// long enough for a fetch, which takes about fetchTime.
func (c *collector) endCall(handlers int, fetchTime time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running >= handlers {
		c.dueAt = timing.Later(c.busySince.Add(c.wait), time.Now().Add(refillTime+2*fetchTime))
	}
	c.running--
}

// openBatch is the batch that is being collected.
type openBatch struct {
	leases   []*lease.Lease
	bytes    int
	isDue    bool           // it has waited long enough
	overflow []*lease.Lease // didn't fit, so it starts the next batch
}

func (c *collector) isFull(b *openBatch) bool {
	return len(b.leases) >= c.size || b.bytes >= c.maxBytes || b.overflow != nil
}

// collectBatches returns once the queue is closed and all its events have been passed on.
func (c *collector) collectBatches(queue <-chan []*lease.Lease) {
	defer close(c.ready)
	timer := time.NewTimer(c.wait)
	defer timer.Stop()
	var batch openBatch
	isQueueOpen := true
	for isQueueOpen || len(batch.leases) > 0 {
		// A nil channel disables its select case.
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
			case len(leases) == 1 && mustComeAlone(leases[0]):
				c.ready <- leases // blocking is fine: if all handlers are busy, the batch would wait too
			case len(batch.leases) == 0:
				batch = c.startBatch(leases, timer)
			case len(batch.leases)+len(leases) > c.size:
				batch.overflow = leases
			default:
				batch.leases = append(batch.leases, leases...)
				batch.bytes += countBytes(leases)
				batch.isDue = batch.isDue || endsAtCut(leases)
			}
		case <-timer.C:
			batch.isDue = true
		case out <- batch.leases:
			batch = c.startBatch(batch.overflow, timer)
		}
	}
}

// startBatch starts a new batch, which may be empty, and resets the timer.
func (c *collector) startBatch(first []*lease.Lease, timer *time.Timer) openBatch {
	timer.Reset(c.chooseWait(first))
	return openBatch{leases: first, bytes: countBytes(first), isDue: endsAtCut(first)}
}

// endsAtCut reports whether the events that could fill a batch are waiting for these to be settled (tx_order.go).
func endsAtCut(leases []*lease.Lease) bool {
	return len(leases) > 0 && leases[len(leases)-1].IsBeforeCut
}

// chooseWait returns how long a new batch may wait to fill up. The first event's permit shortens the wait, because
// events that a rate limit spread over five seconds must not reach the handler in one call (TestBatchesKeepRates).
func (c *collector) chooseWait(batch []*lease.Lease) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	wait := c.wait
	if left := time.Until(c.dueAt); left > 0 {
		wait = min(wait, left)
	}
	if len(batch) == 0 || batch[0].Permit == nil {
		return wait
	}
	return min(wait, time.Until(batch[0].Permit.BatchEnds))
}

func countBytes(leases []*lease.Lease) (bytes int) {
	for _, l := range leases {
		bytes += l.Size
	}
	return bytes
}
