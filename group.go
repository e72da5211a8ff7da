package rheo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/excerpt"
	"github.com/rheo-go/rheo/store"
)

// This file creates, configures, describes and deletes groups. A Group is little more than a pair of names, because its
// state lives in the store.

// Group is a named, durable reader of one stream. The store remembers which events the group has finished. Get one from
// [Stream.Group] or [Stream.EnsureGroup], and run a [Consumer] to handle its events.
type Group struct {
	stream    *Stream
	name      string
	ownFilter *[]store.Predicate // the filter passed to EnsureGroup; a pointer keeps Group comparable
}

// GroupConfig configures a group. It is saved in the store and applies to all processes; per-process settings are
// in [ConsumerOptions].
type GroupConfig struct {
	// Start is the position from which a new group reads. Use [End] or [PositionAt] if the group must not handle old
	// events, for example because it sends email. The setting has no effect on an existing group. Default: [Beginning].
	Start Position `json:"start"`
	// Ordering determines which events may be handled concurrently. Set [OrderingNone] if a key stands for a tenant or
	// a class of jobs, whose events should run in parallel. Once you have chosen an ordering, only [Group.SetOrdering]
	// changes it. Default: [OrderingKey], or [OrderingNone] if you set MaxPerKey.
	Ordering Ordering `json:"ordering"`
	// StrictOrder makes a failed event block its key, or its partition, until the event succeeds or you call
	// [Group.GiveUp]. Other keys continue. Set it for a read model, which would be wrong if later events overtook a
	// dead letter. It implies [OrderingKey] unless you set [OrderingPartition], and it sets MaxAttempts to -1.
	// Default: false.
	//
	// The group retries forever and treats [Reject] like any other error, so only a poison message that keeps crashing
	// the process still becomes a dead letter by itself. To turn StrictOrder off for an existing group, replace it with
	// a positive MaxAttempts.
	StrictOrder bool `json:"strict_order,omitempty"`
	// MaxPerKey limits how many events with the same key are handled at once across all processes, so that one
	// customer cannot occupy every handler. It implies [OrderingNone], which you must set yourself if the group has
	// already delivered events in the default order. Set it to -1 to remove the limit. Default: no limit.
	MaxPerKey int `json:"max_per_key,omitempty"`
	// MaxConcurrent limits how many handlers run at once across all processes. Set it if your handler calls a service
	// that accepts only so many concurrent requests. Even a limit of 1 does not guarantee order. The maximum is 10,000,
	// and -1 removes the limit. Default: no limit.
	//
	// A batch takes one slot, and an event from a [Receiver] takes one until it is settled. Keys are served
	// round-robin, as they are when Rate is set.
	//
	// A process that cannot reach the store for 90% of its LeaseDuration cancels its handlers' contexts with
	// [ErrStaleLease], because other processes may be about to take over its slots.
	MaxConcurrent int `json:"max_concurrent,omitempty"`
	// Rate is a rate limit shared by all processes. Retries count towards the limit. Set it if your handler calls a
	// service with a quota. To remove the limit, set [Rate].Events to -1. To limit a single process, set
	// [ConsumerOptions].RateLimit instead. Default: no limit.
	//
	// Keys take turns, so a small customer is not stuck behind a large one's backlog. A waiting event neither occupies
	// a handler nor uses up an attempt.
	Rate Rate `json:"rate,omitzero"`
	// RatePerKey is like Rate, but applies to each key separately. Set it if each customer has their own quota. Events
	// without a key are exempt. With [OrderingPartition], a key that has to wait blocks its whole partition. Default:
	// no limit.
	RatePerKey Rate `json:"rate_per_key,omitzero"`
	// MaxAttempts is how many times an event may fail before it becomes a dead letter. Lower it to find out about bad
	// events sooner, or set it to -1 to retry forever, even events that the handler cannot decode. Default: 25, which
	// takes 10 to 13 hours. A [Policy] can give one type fewer attempts, or more.
	//
	// An attempt does not count if the process exits before the handler returns. However, a poison message that
	// crashes the process every time still becomes a dead letter.
	MaxAttempts int `json:"max_attempts"`
	// MinRetryDelay is the initial delay of the exponential backoff. The delay doubles with each failure, up to
	// MaxRetryDelay, and is reset by [Continue]. Jitter shortens each delay by up to 25%. Raise MinRetryDelay if quick
	// retries never help. Default: 1s.
	MinRetryDelay time.Duration `json:"min_retry_delay"`
	// MaxRetryDelay is the longest delay between attempts. Lower it to retry more often, but note that events then run
	// out of attempts sooner. Default: 1h.
	MaxRetryDelay time.Duration `json:"max_retry_delay"`
	// Filter selects the events that the group receives; the rest are skipped at almost no cost. [FilterFor]
	// derives a filter from your handlers. A new filter applies only to events that the group has not yet finished
	// or skipped. Leaving the filter out doesn't remove it, so use the condition sequence > 0 to receive
	// everything again. Default: all events.
	//
	// Handlers receive only the events that their own program asked for. If the stored filter is wider, the extra
	// events are left to the group's other processes, like events of an unknown type in [Route]. However, a filter set
	// by an operator (see [Options].IsOperator) applies to all programs.
	//
	// If a program without a Revision gives an existing group its first filter, a rollback undoes that: when a consumer
	// whose EnsureGroup named no filter is running, and no process with a filter is, the group gets all events again
	// within a minute. To keep the filter for good, deploy it with a higher Revision.
	Filter Filter `json:"filter,omitzero"`
	// Revision is a version number that makes [Stream.EnsureGroup] apply these settings only once. Start at 1, and
	// increase it whenever you change a setting. A call whose revision is not higher than the stored one changes
	// nothing except the filter, and logs a warning if its settings differ. This keeps an old process that restarts
	// from reverting a deploy or an operator's change. A call with revision 0 always applies its settings, and leaves
	// the stored revision unchanged. Default: 0.
	//
	// The filter is an exception, so that the group does not skip events. A program adds its Filter.Types to the stored
	// ones with any revision, and never removes one; see [Ignore]. Wider keys or conditions need no higher revision
	// either, unless the filter has been narrowed since. It does take a higher revision, or none, to bring back what an
	// operator has removed.
	Revision int `json:"revision,omitempty"`
}

// Ordering determines which of a group's events may be handled concurrently.
type Ordering string

// The orderings that a group can use.
const (
	// OrderingKey handles events with the same key one at a time and in stream order, even across processes.
	// Different keys are handled in parallel, and events without a key are unordered. If an event fails, later
	// events with its key wait until it succeeds or becomes a dead letter; see [GroupConfig].StrictOrder.
	//
	// A process that stalls for longer than its lease, or a handler that ignores the cancellation of its context,
	// may still be working on an event when another process starts the next one. The store rejects the late result,
	// including an acknowledgement in a transaction.
	OrderingKey Ordering = "key"
	// OrderingPartition handles the events of each partition one after the other. If an event fails, the whole
	// partition waits for it.
	OrderingPartition Ordering = "partition"
	// OrderingNone handles events in any order. Any number of processes can share the work.
	OrderingNone Ordering = "none"
)

// GroupInfo describes a group and its progress.
type GroupInfo struct {
	Stream    string      `json:"stream"`
	Name      string      `json:"name"`
	Config    GroupConfig `json:"config"`
	CreatedAt time.Time   `json:"created_at"`
	// ID distinguishes the group from any past or future group with the same name. It is empty if the store does
	// not assign IDs.
	ID string `json:"id,omitempty"`
	// LastChange is the most recent change to Config. It is nil if there has been none, or if the store or the
	// process that made the change did not record it.
	LastChange *ConfigChange `json:"last_change,omitempty"`
	// HasDefaultOrdering is true if the group has [OrderingKey] only because nobody has chosen an ordering.
	HasDefaultOrdering bool `json:"default_ordering,omitempty"`
	// FilterSetBy records who set Config.Filter: "program" or "operator" (see [Options].IsOperator). It is empty if
	// that is unknown, in which case the filter applies to all programs, as an operator's does.
	FilterSetBy string `json:"filter_set_by,omitempty"`
	// Unfinished is the number of events that the group still has to handle. It is the sum of NotReached, Ready,
	// InFlight, WaitingForTime and WaitingForKey.
	Unfinished int64 `json:"unfinished"`
	// NotReached is the number of events that the group has not read yet, including those that its filter will skip.
	NotReached int64 `json:"not_reached"`
	// Ready is the number of events that the group has read and that are waiting only for a consumer, because a
	// retry is due, a lease has expired, a consumer has released them, or they are the backlog of idle keys. A
	// group-wide pause or rate limit affects Claimable, but not Ready.
	Ready int64 `json:"ready"`
	// InFlight is the number of events currently leased by consumers.
	InFlight int64 `json:"in_flight"`
	// WaitingForTime is the number of events that are waiting out a delay caused by a failure, a [Release] or a [Hold].
	WaitingForTime int64 `json:"waiting_for_time"`
	// WaitingForKey is the number of events whose key is busy with an earlier event, or is paused, throttled or at its
	// limit. With [OrderingPartition], the partition acts as the key.
	WaitingForKey int64 `json:"waiting_for_key"`
	// Estimated is true if the split between Ready, WaitingForTime and WaitingForKey is an estimate, because exact
	// counts would require reading every waiting event. Their sum is always exact.
	Estimated bool `json:"estimated,omitempty"`
	// Claimable is the number of events that an additional process could take, which makes it the figure to autoscale
	// on. It is NotReached plus Ready, excluding partitions that are busy under [OrderingPartition]. It is 0 while the
	// whole group is paused or throttled. If the group has limits, Claimable is capped at one second's worth of
	// Config.Rate, and at Config.MaxConcurrent minus InFlight.
	//
	// With [OrderingKey] or Config.MaxPerKey, it also includes WaitingForKey while nearly all of the group's handlers
	// are busy, because a key may then be waiting for a handler in the process that has prefetched its events.
	Claimable int64 `json:"claimable"`
	// Retrying is the sum of Ready, WaitingForTime and WaitingForKey. Despite its name, it includes the events
	// counted by Behind and PutOff, which have never failed. The remainder either failed or had their lease expire.
	Retrying int64 `json:"retrying"`
	// Behind is the number of events that have not failed and are waiting their turn, either behind events with the
	// same key, because of a rate limit, or because a consumer released them.
	Behind int64 `json:"behind,omitempty"`
	// PutOff is the number of events that have not failed but were postponed by [Release] or the circuit breaker. It can
	// also include redriven events.
	PutOff int64 `json:"put_off,omitempty"`
	// DeadLetters is the number of events that the group has given up on.
	DeadLetters int64 `json:"dead_letters"`
	// LastFailedAt is the latest FailedAt among the dead letters, or zero if there are none. Stores check only the last
	// dead letters in each partition, so they can miss an old event that has failed again if 20 other dead letters
	// follow it in the partition. Third-party stores may leave the field zero.
	LastFailedAt time.Time `json:"last_failed_at,omitzero"`
	// OldestUnfinished is the timestamp of the oldest event that is not finished. It is zero if there is none.
	OldestUnfinished time.Time `json:"oldest_unfinished,omitzero"`
	// Missed is the number of events that were removed before the group could read them, either because of
	// [StreamConfig].AbandonedAfter or by hand.
	Missed int64 `json:"missed,omitempty"`
	// Paused is the reason that was given to [Group.Pause]. It is empty if the group is not paused.
	Paused string `json:"paused,omitempty"`
	// PausedUntil is the end of the pause. It is zero if there is no pause, or if it lasts until [Group.Resume].
	PausedUntil time.Time `json:"paused_until,omitzero"`
	// ThrottledUntil is the end of the current group-wide throttle, such as one from [ThrottleGroup]. It is zero if the
	// group is not throttled.
	//
	// If you are implementing a store, set this field to the group's [store.Limits].WaitsUntil when that time is in the
	// future. WaitsUntil is only an upper bound, so the client then looks up the exact time.
	ThrottledUntil time.Time `json:"throttled_until,omitzero"`
	// Holds lists the open circuit breakers of all processes, as of a few seconds ago. It is empty unless the store
	// implements [HoldKeeper].
	Holds []Hold `json:"holds,omitempty"`
	// HasLimits is true if the group has a rate limit, or may have a paused or throttled key. Call [Group.Limits]
	// to see what is being limited.
	HasLimits bool `json:"has_limits,omitempty"`
	// Idle is the time since one of the group's consumers last checked in. It stays within a few minutes while a
	// consumer is running.
	Idle time.Duration `json:"idle"`
	// HasConsumers is true if any process is consuming the group. It becomes false as soon as the last one shuts down,
	// or within 45s if that process is killed. If the store does not implement [store.HeartbeatKeeper], the change
	// takes two minutes. Third-party stores may always leave the field false.
	HasConsumers bool `json:"has_consumers,omitempty"`
	// Processes lists the processes that are consuming the group, including idle ones, sorted by name. It is empty
	// unless the store implements [store.HeartbeatKeeper].
	Processes []ProcessInfo `json:"processes,omitempty"`
	// History records which events the group may have skipped. [Group.StateOf] interprets it for a given event.
	History store.History `json:"history,omitzero"`
	// Lag is the sum of the partitions' lag.
	Lag int64 `json:"lag"`
	// Partitions describes the group's progress in each partition.
	Partitions []PartitionInfo `json:"partitions"`
}

// PartitionInfo describes the progress of a group in one partition.
type PartitionInfo struct {
	Partition int `json:"partition"`
	// Frontier is the committed offset: the group has finished every event up to it. Last is the sequence number of
	// the partition's last event.
	Frontier int64 `json:"frontier"`
	Last     int64 `json:"last"`
	// Lag is Last minus Frontier. A single failing event keeps it high, so look at Unfinished first.
	Lag        int64 `json:"lag"`
	Unfinished int64 `json:"unfinished"`
	InFlight   int64 `json:"in_flight"`
	Retrying   int64 `json:"retrying"`
	Behind     int64 `json:"behind,omitempty"`
	PutOff     int64 `json:"put_off,omitempty"`
	// These fields have the same meaning as in [GroupInfo]. If a store leaves them zero, the client estimates them
	// from the counts above.
	NotReached     int64 `json:"not_reached"`
	Ready          int64 `json:"ready"`
	WaitingForTime int64 `json:"waiting_for_time"`
	WaitingForKey  int64 `json:"waiting_for_key"`
	Estimated      bool  `json:"estimated,omitempty"`
	// EstimatedByKey is for store implementations. It indicates that the store estimated the counts of waiting events
	// from a sample of keys, so the client does not adjust those counts for the group's ordering.
	EstimatedByKey bool `json:"estimated_by_key,omitempty"`
	// Missed is the number of events that were removed before the group could read them.
	Missed int64 `json:"missed,omitempty"`
	// OldestUnfinished is the timestamp of the event that follows Frontier. It is zero if there is none.
	OldestUnfinished time.Time `json:"oldest_unfinished,omitzero"`
	// Blocked explains why the group is receiving no new events from this partition, for example because too many
	// are waiting for a retry. It is empty if the partition is not blocked.
	Blocked string `json:"blocked,omitempty"`
}

// Name returns the name of the group.
func (g *Group) Name() string { return g.name }

// Stream returns the stream that the group reads.
func (g *Group) Stream() *Stream { return g.stream }

// ensureExists creates the group, or merges config into the stored configuration. It also remembers the filter for this
// client's consumers (group_filter.go). The client's role and the start position are passed to the store in ctx.
func (g *Group) ensureExists(ctx context.Context, config *GroupConfig) error {
	var c GroupConfig
	if config != nil {
		c = *config
	}
	if err := g.checkCall(ctx); err != nil {
		return err
	}
	if err := cmp.Or(c.checkLimits(), g.checkRates(&c)); err != nil {
		return err
	}
	if err := g.checkOrderIsKept(ctx, &c); err != nil {
		return err
	}
	if c.StrictOrder {
		c.Ordering = cmp.Or(c.Ordering, OrderingKey)
		c.MaxAttempts = -1 // so no attempt is the last, even on a store that enforces the limit
	}
	var before *GroupInfo
	start := c.Start
	isMissing := false
	if start != Beginning || !c.Filter.isEmpty() {
		info, err := g.readInfo(store.AllowPending(ctx))
		isMissing = errors.Is(err, ErrNotFound)
		if err == nil {
			start = Beginning // an existing group ignores Start, so skip resolving it
			before = &info
			if err := g.noteWantedFilter(ctx, &info, &c); err != nil {
				return err
			}
		}
	}
	if start == Beginning {
		ctx = store.AllowPending(ctx)
	}
	stream, err := g.stream.readInfo(ctx, g.stream.client.store)
	if err != nil {
		return err
	}
	after, err := g.stream.resolveIn(ctx, &stream, start)
	if err != nil {
		return err
	}
	progress := changes.Progress{LogEnd: stream.Last}
	if isMissing { // another process may create the group first, with another filter
		progress.Frontier = make([]int64, len(after))
		progress.Cursor = make([]int64, len(after))
	}
	ctx = changes.WithProgress(ctx, progress)
	// Remember the filter first, because running consumers receive the additional events as soon as it is stored.
	g.rememberFilter(&c.Filter)
	result, err := g.storeConfig(ctx, &c, after, before)
	if result == nil {
		return err
	}
	if result.IsNew && c.Filter.isEmpty() {
		g.stream.client.ownFilters.forgetGroup(g.storeName()) // the filter belonged to a deleted group
		g.rememberFilter(&c.Filter)
	}
	if result.IsNew {
		g.logCreation(ctx, start, &stream, after)
	}
	g.noteLeftOutTypes(ctx, &result.After.Filter, &c.Filter)
	c.Filter = g.keepTypes(&result.After.Filter, c.Filter)
	if c.Revision != 0 { // otherwise nothing was ignored, and comparing long filters takes time
		hidesEvents := !result.After.Filter.covers(&c.Filter)
		logIgnored(ctx, g.newLogger(), revisions{wanted: c.Revision, stored: result.After.Revision}, listIgnored(result.After, c), hidesEvents)
	}
	logUnset(ctx, g.newLogger(), listUnset(result.After, c))
	if c.StrictOrder && !result.After.StrictOrder && c.Revision == 0 { // with a revision, logIgnored warns instead
		g.newLogger().WarnContext(ctx, "the store has not kept StrictOrder, so Reject still makes dead letters; upgrade the store")
	}
	// Follow the changes even if err is set, because a retried call would no longer see them.
	orderingErr := g.followOrderingChange(ctx, result)
	return cmp.Or(g.followRateChange(ctx, result.Before.RatePerKey, result.After.RatePerKey), orderingErr, err)
}

// checkOrderIsKept refuses a MaxPerKey that would end the default order of a group that has delivered events. It looks
// like a tighter limit, but the group's handlers may rely on that order.
func (g *Group) checkOrderIsKept(ctx context.Context, c *GroupConfig) error {
	if c.MaxPerKey <= 0 || c.Ordering != "" {
		return nil
	}
	info, err := g.readInfo(store.AllowPending(ctx))
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	isApplied := c.Revision == 0 || c.Revision > info.Config.Revision
	if !isApplied || !info.HasDefaultOrdering || !hasProgressed(&info) {
		return nil
	}
	return fmt.Errorf("%w: MaxPerKey would end the order per key in which the group has delivered its events; "+
		"leave MaxPerKey out to keep handling one event per key at a time, or also set Ordering to OrderingNone", ErrConflict)
}

// hasProgressed reports whether the group has ever left its start position.
func hasProgressed(info *GroupInfo) bool {
	start := make([]int64, len(info.Partitions))
	copy(start, info.History.Start)
	return info.History.HadProgress || !slices.Equal(listCursors(info), start)
}

// followOrderingChange lets the store free the events that were waiting under the default ordering, once EnsureGroup has
// replaced it.
func (g *Group) followOrderingChange(ctx context.Context, result *changes.Result[GroupConfig]) error {
	if result.IsNew || result.Before.Ordering == result.After.Ordering {
		return nil
	}
	err := g.stream.client.store.SetOrdering(ctx, g.stream.name, g.name, result.After.Ordering)
	if errors.Is(err, ErrUnsupported) {
		return nil // consumers learn of the change when they next read the settings
	}
	return markAmbiguous(err, true)
}

// storeConfig calls the store's EnsureGroup, and records and logs what the call changed. A new group starts after the
// given sequence numbers. before is a recent description of the group, or nil. The result is nil if the changes are
// unknown, and may come with an error.
func (g *Group) storeConfig(ctx context.Context, c *GroupConfig, after []int64, before *GroupInfo) (*changes.Result[GroupConfig], error) {
	if before != nil {
		ctx = changes.WithProgress(ctx, g.readProgressBefore(ctx, before, c))
	}
	result, err := g.changeConfig(ctx, func(ctx context.Context) error {
		ctx = changes.WithRole(ctx, cmp.Or(changes.FindRole(ctx), g.stream.client.role))
		return g.stream.client.store.EnsureGroup(changes.WithStart(ctx, after), g.stream.name, g.name, *c, after)
	})
	if result == nil || result.IsNew {
		return result, err
	}
	if !reflect.DeepEqual(result.Before.Filter, result.After.Filter) {
		err = g.noteFilterChange(ctx, &result.Before.Filter, &result.After.Filter)
	} else if before != nil { // an earlier call may have been interrupted
		g.completeFilterChange(ctx, before)
	}
	if before != nil {
		g.warnOfLostTypes(ctx, before, &result.After.Filter)
	}
	return result, err
}

// changeConfig runs call and logs the settings that it changed.
func (g *Group) changeConfig(ctx context.Context, call func(context.Context) error) (*changes.Result[GroupConfig], error) {
	read := func(ctx context.Context) (GroupConfig, error) {
		info, err := g.readInfo(ctx)
		return info.Config, err
	}
	return configCall[GroupConfig]{client: g.stream.client, logger: g.newLogger(), call: call, read: read, findLosses: findGroupLosses}.run(ctx)
}

// listIgnored returns the wanted settings that were not applied, but would be with a higher Revision.
func listIgnored(stored, wanted GroupConfig) []changes.Setting {
	wanted.Start = stored.Start
	if wanted.MaxRetryDelay != 0 {
		wanted.MaxRetryDelay = max(wanted.MaxRetryDelay, cmp.Or(wanted.MinRetryDelay, stored.MinRetryDelay))
	}
	if wanted.Filter.covers(&stored.Filter) && stored.Filter.covers(&wanted.Filter) {
		wanted.Filter = stored.Filter
	}
	return changes.ListWanted(stored, wanted)
}

// listUnset returns the stored non-default settings that the program did not specify.
func listUnset(stored, wanted GroupConfig) []changes.Setting {
	if wanted.MaxPerKey != 0 {
		wanted.Ordering = OrderingNone
	}
	defaults := GroupConfig{
		Ordering: OrderingKey, MaxAttempts: changes.DefaultMaxAttempts, MinRetryDelay: changes.DefaultMinRetryDelay,
		MaxRetryDelay: max(changes.DefaultMaxRetryDelay, stored.MinRetryDelay),
	}
	if stored.Filter.covers(&Filter{}) {
		stored.Filter = Filter{}
	}
	return changes.ListUnset(defaults, stored, wanted)
}

func (g *Group) newLogger() *slog.Logger {
	return g.stream.client.logger.With(slog.String("stream", g.stream.name), slog.String("group", g.name))
}

func (c *GroupConfig) checkLimits() error {
	const maxAttempts = 1_000_000
	if err := checkRange("GroupConfig.MaxAttempts", int64(c.MaxAttempts), -1, maxAttempts); err != nil {
		return err
	}
	if err := checkOrdering("GroupConfig.Ordering", cmp.Or(c.Ordering, OrderingKey)); err != nil {
		return err
	}
	if c.StrictOrder && (c.Ordering == OrderingNone || c.Ordering == "" && c.MaxPerKey != 0) {
		return invalidf("GroupConfig.StrictOrder", "needs an order to keep; set Ordering to %q or %q", OrderingKey, OrderingPartition)
	}
	if c.StrictOrder && c.MaxAttempts > 0 {
		return invalidf("GroupConfig.MaxAttempts", "is %d, but StrictOrder retries forever; leave out one of the two", c.MaxAttempts)
	}
	if err := checkRange("GroupConfig.MaxPerKey", int64(c.MaxPerKey), -1, store.MaxBatch); err != nil {
		return err
	}
	if c.MaxPerKey > 0 && c.Ordering != "" && c.Ordering != OrderingNone {
		return invalidf("GroupConfig.MaxPerKey", "is %d, but the ordering %q allows one; use %q", c.MaxPerKey, c.Ordering, OrderingNone)
	}
	if err := checkRange("GroupConfig.MaxConcurrent", int64(c.MaxConcurrent), -1, store.MaxBatch); err != nil {
		return err
	}
	if c.MinRetryDelay < 0 || c.MinRetryDelay > store.MaxDelay {
		return invalidf("GroupConfig.MinRetryDelay", "is %v, must be 0 to %v", c.MinRetryDelay, store.MaxDelay)
	}
	if c.MaxRetryDelay < 0 || c.MaxRetryDelay > store.MaxDelay {
		return invalidf("GroupConfig.MaxRetryDelay", "is %v, must be 0 to %v", c.MaxRetryDelay, store.MaxDelay)
	}
	if err := checkRange("GroupConfig.Revision", int64(c.Revision), 0, maxRevision); err != nil {
		return err
	}
	_, err := c.Filter.Predicates()
	return err
}

func checkOrdering(field string, o Ordering) error {
	if o != OrderingKey && o != OrderingPartition && o != OrderingNone {
		return invalidf(field, "is %q, must be %q, %q or %q", o, OrderingKey, OrderingPartition, OrderingNone)
	}
	return nil
}

// SetOrdering changes the group's ordering while preserving its progress: no finished event is redelivered, and no
// event is dropped. Running consumers apply the new ordering to every event that they fetch after SetOrdering
// returns, taking into account the events that are still in flight.
//
// Switching to [OrderingKey] or [OrderingPartition] clears [GroupConfig].MaxPerKey, and switching to [OrderingNone]
// clears StrictOrder but leaves MaxAttempts at -1. If SetOrdering fails, call it again. It returns [ErrUnsupported] if
// the store does not implement [Reorderer].
func (g *Group) SetOrdering(ctx context.Context, ordering Ordering) error {
	return g.wrapError("set the ordering of", g.storeOrdering(ctx, ordering))
}

func (g *Group) storeOrdering(ctx context.Context, ordering Ordering) error {
	if err := cmp.Or(g.checkCall(ctx), checkOrdering("ordering", ordering)); err != nil {
		return err
	}
	_, err := g.changeConfig(ctx, func(ctx context.Context) error {
		return g.stream.client.store.SetOrdering(ctx, g.stream.name, g.name, ordering)
	})
	return err
}

// Delete removes the group, along with its progress and dead letters. The events remain in the stream. If consumers are
// still running, Delete first logs a warning, and the consumers then stop with [ErrNotFound] even if you recreate the
// group.
//
// If your program still calls [Stream.EnsureGroup] for the group, its next restart recreates the group, and every event
// is handled again. To avoid that, deploy a version without the group before you call Delete.
func (g *Group) Delete(ctx context.Context) error {
	err := g.checkCall(ctx)
	if err == nil {
		err = g.stream.warnOfConsumers(ctx, "deleting a group that has consumers; they will stop with an error and may recreate it when they restart", g.name)
	}
	if err == nil {
		err = g.stream.client.store.DeleteGroup(ctx, g.stream.name, g.name)
	}
	if err == nil {
		g.stream.client.ownFilters.forgetGroup(g.storeName())
	}
	return g.wrapError("delete", err)
}

func (g *Group) storeName() store.GroupName {
	return store.GroupName{Stream: g.stream.name, Group: g.name}
}

// Info describes the group and its progress.
func (g *Group) Info(ctx context.Context) (GroupInfo, error) {
	info, err := g.readInfoWithProcesses(ctx)
	return info, g.wrapError("describe", err)
}

func (g *Group) readInfoWithProcesses(ctx context.Context) (GroupInfo, error) {
	info, err := g.readInfo(ctx)
	infos := []GroupInfo{info}
	if err == nil {
		err = g.stream.client.completeGroups(ctx, infos)
	}
	return infos[0], err
}

func (g *Group) readInfo(ctx context.Context) (GroupInfo, error) {
	if err := g.checkCall(ctx); err != nil {
		return GroupInfo{}, err
	}
	infos, err := g.stream.client.store.Groups(ctx, g.stream.name, g.name)
	if err != nil {
		return GroupInfo{}, err
	}
	if len(infos) == 0 {
		return GroupInfo{}, fmt.Errorf("%w: the group does not exist; create it with EnsureGroup", ErrNotFound)
	}
	completeCounts(infos)
	return infos[0], nil
}

func (g *Group) checkCall(ctx context.Context) error {
	if err := g.stream.checkCall(ctx); err != nil {
		return err
	}
	return checkName("group name", g.name)
}

func (g *Group) wrapError(operation string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("rheo: %s group %q of stream %q: %w", operation, excerpt.Of(g.name), excerpt.Of(g.stream.name), err)
}

func (g *Group) checkKeyCall(ctx context.Context, key string) error {
	if err := g.checkCall(ctx); err != nil {
		return err
	}
	if key == "" {
		return invalidf("key", "is empty; for the whole group, call Pause or Resume")
	}
	return checkText("key", key, store.MaxKeyBytes)
}

func isSameGroup(a, b *Group) bool {
	return a.name == b.name && a.stream.name == b.stream.name && a.stream.client == b.stream.client
}
