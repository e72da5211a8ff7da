package consumer

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/reasons"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// A run follows the configuration of its consumer group, which is in the store, and which an operator may change at any
// time. The fetch loop calls these functions to keep its copy current:
//
//	awaitConfig     before the first fetch
//	refreshGroup    once a minute
//	refreshFilter   if a fetched event shows that the filter has changed (unwanted.go)
//	followOrdering  after each fetch with events, because a stale ordering would break the order (TestConsumersFollowSetOrdering)
//
// Other goroutines read the copy without a lock. So replace it as a whole, and never change it in place.

// groupState describes the group of a run. Any goroutine may read the atomic fields.
type groupState struct {
	config atomic.Pointer[GroupConfig] // nil until the store has returned it
	// failedEvents is how many events of the group waited for a retry at the last refreshGroup. The circuit breaker
	// needs it, because each process sees only its share of the failures.
	failedEvents atomic.Int64
	isPaused     atomic.Bool // as of the last description of the group, or the last fetch with events

	// awaitConfig sets these before the first fetch.
	groupID        string
	partitionCount int // from how many partitions it fetches

	partitions []int        // it fetches only from these; all if empty. Only a drain changes them after the start.
	blocked    map[int]bool // the partitions that gave no new events when the run last read the group
}

// awaitConfig reads the configuration of the group. If the store is unreachable, it waits. If the run stops first, it returns nil without one, so the
// caller must check isStopping.
func (r *Run) awaitConfig(ctx context.Context) error {
	for !r.isStopping() {
		if !r.slots.take(ctx) { // waits for a semaphore that limits how many idle runs call the store at once; false if the run stops
			return nil
		}
		info, err := r.describeGroup(ctx)
		r.slots.free()
		if r.isStopping() {
			return nil // err may be the error of ctx
		}
		r.Health.set(fetchCall, err)
		if err == nil {
			r.descriptions.recordSuccess(ctx) // ends the backoff of the calls to Describe
			return r.adoptGroup(ctx, &info)
		}
		if r.endsRun(err) {
			return err
		}
		failures := r.descriptions.recordFailure(ctx, err)
		retryAt := time.Now().Add(timing.StoreBackoff.Delay(failures))
		r.wakeups.wait(ctx, waitFor{reason: reasons.StoreFails, until: retryAt}, nil)
	}
	return nil
}

// adoptGroup makes the run consume this group, and no later one with the same name. It fails if the options name partitions that the stream lacks.
func (r *Run) adoptGroup(ctx context.Context, info *GroupInfo) error {
	r.groupID = info.ID
	r.config.Store(&info.Config)
	r.partitionCount = cmp.Or(len(r.partitions), len(info.Partitions))
	r.recordBlocked(ctx, info.Partitions)
	if info.Paused != "" {
		r.report.logger.WarnContext(ctx, "the group is paused, and gets no events until the pause ends", "reason", info.Paused)
	}
	return checkPartitions("ConsumerOptions.Partitions", r.partitions, len(info.Partitions))
}

func (r *Run) fetchOnlyFrom(partitions []int) { r.partitions = partitions }

func checkPartitions(field string, partitions []int, count int) error {
	for i, p := range partitions {
		if p < 0 || p >= count {
			return errkind.Invalidf(field, "has %d, the stream has partitions 0 to %d", p, count-1)
		}
		if slices.Contains(partitions[:i], p) {
			return errkind.Invalidf(field, "has %d twice", p)
		}
	}
	return nil
}

// describeGroup may miss events that have just been committed (AllowPending), so that it need not wait until the store has numbered them.
// Each call also passes MaxConcurrent on to the semaphore. Any goroutine may call it.
func (r *Run) describeGroup(ctx context.Context) (GroupInfo, error) {
	ctx, end := r.descriptions.WithTimeout(ctx, timing.MaxCallTime)
	defer end()
	began := time.Now()
	info, err := r.Group.Describe(store.AllowPending(ctx))
	if err == nil {
		r.places.SetLimit(info.Config.MaxConcurrent, began)
		r.isPaused.Store(info.Paused != "")
	}
	return info, err
}

// repairGroup changes events of the run's group without a lease, for example to end their delay.
func (r *Run) repairGroup(ctx context.Context, request store.RepairRequest) (int64, error) {
	request.Stream = r.Name.Stream
	request.Group = r.Name.Group
	return r.Client.store.Repair(ctx, request)
}

// refreshGroup reads the group again. It ignores an error, and a group that was deleted and created again, because the next fetch reports both.
func (r *Run) refreshGroup(ctx context.Context) {
	info, err := r.describeGroup(ctx)
	if err != nil || info.ID != r.groupID {
		return
	}
	r.config.Store(&info.Config)
	r.failedEvents.Store(info.countFailed())
	r.recordBlocked(ctx, info.Partitions)
}

// refreshFilter keeps the rest of the configuration, because the fetch has divided its events by that ordering.
func (r *Run) refreshFilter(ctx context.Context) error {
	info, err := r.describeGroup(ctx)
	err = errors.Join(err, info.Config.Filter.Err)
	if err != nil {
		return err
	}
	config := *r.config.Load()
	config.Filter = info.Config.Filter
	r.config.Store(&config)
	return nil
}

// recordBlocked logs the partitions that have become blocked or free since the run has last read the group. A store blocks a partition if too many of
// its events are unfinished. A fetch cannot tell that from an empty partition. While one is blocked, an idle loop wakes for refreshGroup.
func (r *Run) recordBlocked(ctx context.Context, partitions []PartitionInfo) {
	var began, ended []int
	reason := ""
	before := r.blocked
	now := make(map[int]bool)
	for i := range partitions {
		p := &partitions[i]
		switch {
		case p.Blocked != "" && !before[p.Partition]:
			began = append(began, p.Partition)
			reason = p.Blocked
		case p.Blocked == "" && before[p.Partition]:
			ended = append(ended, p.Partition)
		}
		if p.Blocked != "" {
			now[p.Partition] = true
		}
	}
	r.blocked = now
	r.report.partitionsBlocked(ctx, began, reason)
	r.report.partitionsUnblocked(ctx, ended)
}

// findObstacle returns what the run knows to keep the store from delivering events, or "". An empty fetch does not show
// these obstacles, so the answer is only as recent as the last description of the group.
func (r *Run) findObstacle() reasons.Reason {
	switch {
	case r.isPaused.Load():
		return reasons.GroupPaused
	case len(r.blocked) > 0:
		return reasons.PartitionsBlocked
	}
	return ""
}

// followOrdering makes the run use the ordering by which the store has leased events, and reports whether that is a change.
func (r *Run) followOrdering(ordering string) bool {
	config := *r.config.Load()
	if ordering == "" || ordering == config.Ordering { // a store need not report it
		return false
	}
	config.Ordering = ordering
	r.config.Store(&config)
	return true
}

// isPartitionOrdered reports whether the events of a partition are handled one after the other, and isKeyOrdered whether those of a key are.
func (r *Run) isPartitionOrdered() bool { return r.config.Load().Ordering == byPartition }
func (r *Run) isKeyOrdered() bool       { return r.config.Load().Ordering == byKey }

func (r *Run) hasOrdering() bool { return r.isPartitionOrdered() || r.isKeyOrdered() }
