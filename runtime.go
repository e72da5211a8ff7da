package rheo

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/store"
)

// The files runtime*.go have what a Consumer and a Receiver share. A run is one of them from its start to its stop, and
// has three goroutines:
//
//	fetch loop  leases events, and passes them on    runtime_loop.go
//	renewer     keeps their leases from expiring     runtime_renew.go
//	settler     reports their outcomes to the store  runtime_settle.go
//
// They share the set of leases (runtime_leases.go). This file starts and stops them.

func pollInterval(s Store) time.Duration {
	return cmp.Or(s.Capabilities().Timing.PollInterval, time.Second)
}

// checkLeaseDuration accepts 0 for the default.
func checkLeaseDuration(field string, d time.Duration) error {
	const (
		least = 10 * time.Millisecond
		most  = 24 * time.Hour
	)
	if d != 0 && (d < least || d > most) {
		return invalidf(field, "is %v, must be %v to %v", d, least, most)
	}
	return nil
}

// run has what a [Consumer] needs in Run, and a [Receiver] between its first Receive and Close. It leases events, renews the
// leases, and settles them. Each of these three has a goroutine: fetchEvents, the renewer and the settler.
type run struct {
	group          *Group
	client         *Client
	isConsumer     bool
	groupID        string                      // of the group whose configuration was read; only the fetch loop uses it
	partitions     []int                       // only these; all if empty
	partitionCount int                         // from how many partitions it fetches
	config         atomic.Pointer[GroupConfig] // nil until the store has returned it

	fetches      storeCalls
	descriptions storeCalls // of the group
	looks        storeCalls // for events, which the client makes for all runs that wait
	outage       outage
	hasWorked    atomic.Bool // a fetch has succeeded

	health    *health
	report    *reporter
	leases    *leaseSet
	settler   *settler
	renewer   *renewer
	holds     *holder // nil if the run holds nothing back
	limits    *limiter
	wakeups   wakeups
	pace      pace
	isWaiting atomic.Bool // for events
	// failedEvents is how many events of the group waited for a retry when the run last looked.
	failedEvents atomic.Int64
	// keyWaits is true if the last fetch has left an event because another with the same key is not finished.
	keyWaits atomic.Bool

	// Only the fetch loop uses these fields:
	isolation *isolation
	batches   map[int]*orderedBatch // the last of each partition, if the group is ordered
	blocked   blockedPartitions
	rate      rateLimit
	eventSize int // the average of the last fetch that had events, in bytes

	stopping <-chan struct{} // closed when the run fetches no more
	stop     func()          // closes stopping
}

// newRun returns a run that stops when ctx ends.
func newRun(ctx context.Context, g *Group, h *health, maxInFlight int, leaseDuration time.Duration) (context.Context, *run) {
	ctx, stop := context.WithCancel(ctx)
	r := &run{
		group: g, client: g.stream.client, health: h,
		report: newReporter(g), wakeups: newWakeups(), batches: make(map[int]*orderedBatch),
		stopping: ctx.Done(), stop: stop,
	}
	r.leases = newLeaseSet(maxInFlight, r.wakeups.room)
	r.isolation = newIsolation(r)
	r.fetches = storeCalls{run: r, operation: "store.fetch"}
	r.descriptions = storeCalls{run: r, operation: "store.groups"}
	r.looks = storeCalls{run: r, operation: "store.find_due"}
	r.outage.run = r
	r.settler = newSettler(r)
	r.limits = newLimiter(r)
	r.renewer = newRenewer(r, cmp.Or(leaseDuration, r.client.store.Capabilities().Timing.LeaseDuration, 15*time.Second))
	return ctx, r
}

// finishTime is how long a run that stops waits for the store: for a fetch that is under way, and to settle in the end.
const finishTime = 5 * time.Second

// letFinish returns a context that ends 5 seconds after ctx. If a fetch was cut off at once, nobody would handle the events that it has
// leased until the leases expire.
func letFinish(ctx context.Context) (context.Context, context.CancelFunc) {
	lasting, cancel := context.WithCancel(context.WithoutCancel(ctx))
	forget := context.AfterFunc(ctx, func() { time.AfterFunc(finishTime, cancel) })
	return lasting, func() {
		forget()
		cancel()
	}
}

// startLeaseWork starts the goroutines that settle and renew. The function end waits until everything is settled, or for 5 seconds.
func (r *run) startLeaseWork(ctx context.Context) (end func()) {
	settling, stopSettling := context.WithCancel(ctx)
	renewing, stopRenewing := context.WithCancel(ctx)
	var settler, renewer sync.WaitGroup
	settler.Go(func() { r.settler.settleWaiting(settling) })
	renewer.Go(func() { r.renewer.renewRegularly(renewing) })
	return func() {
		defer time.AfterFunc(finishTime, stopSettling).Stop()
		close(r.settler.stop)
		settler.Wait()
		stopRenewing()
		renewer.Wait()
		stopSettling()
		r.report.writeEvents(ctx)
	}
}

// readConfig reads the configuration of the group. If the store is unreachable, it waits. It returns nil when the run stops.
func (r *run) readConfig(ctx context.Context) error {
	for !r.isStopping() && r.takeSlot() {
		info, err := r.describeGroup(ctx)
		r.freeSlot()
		if r.isStopping() {
			break // err may be the error of ctx
		}
		r.health.set(fetchCall, err)
		if err == nil {
			r.descriptions.recordSuccess(ctx)
			r.groupID = info.ID
			r.config.Store(&info.Config)
			r.partitionCount = cmp.Or(len(r.partitions), len(info.Partitions))
			r.recordBlocked(ctx, info.Partitions)
			if info.Paused != "" {
				r.report.logger.WarnContext(ctx, "the group is paused, and gets no events until the pause ends", "reason", info.Paused)
			}
			return checkPartitions("ConsumerOptions.Partitions", r.partitions, len(info.Partitions))
		}
		if r.endsRun(err) {
			return err
		}
		delay := storeBackoff.delay(r.descriptions.recordFailure(ctx, err))
		r.wait(waitFor{until: time.Now().Add(delay)}, nil)
	}
	return nil
}

func (r *run) describeGroup(ctx context.Context) (GroupInfo, error) {
	ctx, end := r.descriptions.limitTime(ctx, maxCallTime)
	defer end()
	return r.group.readInfo(store.AllowPending(ctx))
}

// isOrdered reports whether the events of a partition are handled one after the other, and isKeyOrdered whether those of a key are.
func (r *run) isOrdered() bool    { return r.config.Load().Ordering == OrderingPartition }
func (r *run) isKeyOrdered() bool { return r.config.Load().Ordering == OrderingKey }

func (r *run) hasOrdering() bool { return r.isOrdered() || r.isKeyOrdered() }

// retryDelays returns the delays of the group between two attempts.
func (r *run) retryDelays() backoff {
	config := r.config.Load()
	return backoff{min: config.MinRetryDelay, max: config.MaxRetryDelay}
}

func (r *run) isStopping() bool {
	select {
	case <-r.stopping:
		return true
	default:
		return false
	}
}
