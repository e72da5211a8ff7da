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

// An operator can change a group's configuration at any time. The fetch loop keeps its copy current with these
// functions:
//
//	awaitConfig     before the first fetch
//	refreshGroup    once a minute
//	refreshFilter   if the program's filter excludes a fetched event (unwanted.go), or the filter is provisional
//	followOrdering  after each nonempty fetch, to preserve the order (TestConsumersFollowSetOrdering)
//
// Other goroutines read the copy without a lock, so always replace it instead of modifying it.

// groupState describes a run's group. Any goroutine may read the atomic fields.
type groupState struct {
	config atomic.Pointer[GroupConfig] // nil until first read from the store
	// failedEvents is how many of the group's events were waiting for a retry at the last refreshGroup. The circuit
	// breaker needs it, because each process sees only its share of the failures.
	failedEvents atomic.Int64
	isPaused     atomic.Bool // as of the last describeGroup or nonempty fetch
	attempts     attemptLimit

	// awaitConfig sets these before the first fetch.
	groupID        string
	partitionCount int // number of partitions that the run fetches from

	partitions []int        // empty means all; only a drain changes this after the start
	blocked    map[int]bool // partitions that were blocked when the group was last read

	filterReadAt time.Time // of the last successful refreshFilter
	filterWaitAt time.Time // when the last wait for a provisional filter began
	filterCheck  filterCheck
}

// awaitConfig reads the group's configuration, retrying while the store is unreachable. It also returns nil if the run
// stops first, so the caller must check isStopping.
func (r *Run) awaitConfig(ctx context.Context) error {
	for !r.isStopping() {
		if !r.idleCalls.take(ctx) { // false if the run stops while waiting
			return nil
		}
		info, err := r.describeGroup(ctx)
		r.idleCalls.free()
		if r.isStopping() {
			return nil // err may just be the cancellation
		}
		r.Health.set(fetchCall, err)
		if err == nil {
			r.descriptions.recordSuccess(ctx)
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

// adoptGroup binds the run to this group's ID, so that it won't consume a later group with the same name. It fails if
// the options name partitions that don't exist.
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

// describeGroup reads the group, and passes its MaxConcurrent to the semaphore. It doesn't wait for just-committed
// events to get sequence numbers, so it may miss them. Any goroutine may call it.
func (r *Run) describeGroup(ctx context.Context) (GroupInfo, error) {
	ctx, end := r.descriptions.WithTimeout(ctx, timing.MaxCallTime)
	defer end()
	began := time.Now()
	info, err := r.Group.Describe(store.AllowPending(ctx))
	if err == nil {
		r.slots.SetLimit(info.Config.MaxConcurrent, began)
		r.isPaused.Store(info.Paused != "")
		r.attempts.value.Store(int64(info.Config.MaxAttempts))
	}
	return info, err
}

// repairGroup modifies the group's events without leasing them, for example to end their delay.
func (r *Run) repairGroup(ctx context.Context, request store.RepairRequest) (int64, error) {
	request.Stream = r.Name.Stream
	request.Group = r.Name.Group
	return r.Client.store.Repair(ctx, request)
}

// refreshGroup rereads the group. It ignores errors and a recreated group, because the next fetch reports both.
func (r *Run) refreshGroup(ctx context.Context) {
	info, err := r.describeGroup(ctx)
	if err != nil || info.ID != r.groupID {
		return
	}
	r.config.Store(&info.Config)
	r.failedEvents.Store(info.countFailed())
	r.recordBlocked(ctx, info.Partitions)
}

// refreshFilter updates only the filter, because the current fetch's events are already batched by the old ordering.
func (r *Run) refreshFilter(ctx context.Context) error {
	info, err := r.describeGroup(ctx)
	err = errors.Join(err, info.Config.Filter.Err)
	if err != nil {
		return err
	}
	config := *r.config.Load()
	r.filterReadAt = time.Now()
	config.Filter = info.Config.Filter
	r.config.Store(&config)
	return nil
}

// recordBlocked logs the partitions that became blocked or unblocked since the group was last read. A store blocks a
// partition that has too many unfinished events. To a fetch, that looks like an empty partition, so an idle loop keeps
// calling refreshGroup while any is blocked.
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

// findObstacle returns the known reason why the store isn't delivering events, or "". An empty fetch doesn't reveal the
// reason, so the answer may be as old as the last describeGroup.
func (r *Run) findObstacle() reasons.Reason {
	switch {
	case r.isPaused.Load():
		return reasons.GroupPaused
	case len(r.blocked) > 0:
		return reasons.PartitionsBlocked
	}
	return ""
}

// followOrdering adopts the ordering that the store used for a fetch, and reports whether it changed.
func (r *Run) followOrdering(ordering string) bool {
	config := *r.config.Load()
	if ordering == "" || ordering == config.Ordering { // stores don't have to report it
		return false
	}
	config.Ordering = ordering
	r.config.Store(&config)
	return true
}

func (r *Run) isPartitionOrdered() bool { return r.config.Load().Ordering == byPartition }
func (r *Run) isKeyOrdered() bool       { return r.config.Load().Ordering == byKey }

func (r *Run) hasOrdering() bool { return r.isPartitionOrdered() || r.isKeyOrdered() }
