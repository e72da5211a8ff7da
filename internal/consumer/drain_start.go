package consumer

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/store"
)

// MakeDrain makes the consumer end by itself. Call it before ConsumeEvents, with the context that New returned.
func (r *Consumer) MakeDrain(ctx context.Context, wait time.Duration, read BacklogReader) *Drain {
	d := &Drain{
		owner: r.Run, leases: r.leases, readBacklog: read, wait: wait, stopCause: ctx.Err, deadline: newDrainDeadline(ctx),
		tried: make(map[store.Place]bool), failed: make(map[store.Place]bool),
		refusals: drainRefusals{events: make(map[store.Place]time.Time), awaited: make(map[store.Place]bool)},
		lulls:    make(lulls), open: make(openPartitions), throttles: drainThrottles{maxWait: wait},
	}
	if r.collector != nil {
		r.collector.prepareDrain()
	}
	r.breaker.IgnoreTime()
	r.drain = d
	return d
}

// Backlog describes the work that a drain finds at its start.
type Backlog struct {
	Ends      []int64       // each partition's last sequence
	Leftovers map[int]int64 // the last fetched sequence of each partition that has pending events
	Throttles []time.Time   // when the stored throttles end
}

// BacklogReader prepares the store for a drain.
type BacklogReader func(ctx context.Context, calls *DrainCalls) (Backlog, error)

// beginDrain reads the backlog if the run is a drain, retrying while the store is unreachable.
func (r *Run) beginDrain(ctx context.Context) error {
	d := r.drain
	if d == nil {
		return nil
	}
	backlog, err := d.readBacklog(ctx, &DrainCalls{Logger: r.report.logger, until: d.deadline.at})
	if errkind.Reason(err) == "canceled" { // a shutdown isn't a failure
		return nil
	}
	d.adoptBacklog(backlog, r.partitions)
	return err
}

// LogEndsAtStart returns each partition's last sequence when the drain started, or nil if it hasn't read them.
func (r *Run) LogEndsAtStart() []int64 {
	r.drain.mu.Lock()
	defer r.drain.mu.Unlock()
	return r.drain.ends
}
