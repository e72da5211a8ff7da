package rheo

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/excerpt"
	"github.com/rheo-go/rheo/store"
)

// This file has a group's settings, the description of its progress, and the calls that create, change and delete it. A
// Group is little more than a pair of names: its state is in the store. Its other calls have a file for each subject.

// Group is a named, durable reader of one stream. The store remembers which events the group has finished. Get one from
// [Stream.Group] or [Stream.EnsureGroup], and run a [Consumer] to handle its events.
type Group struct {
	stream    *Stream
	name      string
	ownFilter *[]store.Predicate // of the call of EnsureGroup that has returned it; a pointer keeps Group comparable
}

// GroupConfig is the configuration of a group. It is kept in the store and applies to all processes. The settings of one process
// are in [ConsumerOptions].
type GroupConfig struct {
	// Start is the position from which a new group reads. It has no effect on an existing group. Default: [Beginning].
	Start Position `json:"start"`
	// Ordering says which events may be handled at the same time. To change it later, call [Group.SetOrdering]. Default: [OrderingNone]. If
	// events with the same key must be handled in order, set [OrderingKey].
	Ordering Ordering `json:"ordering"`
	// MaxPerKey limits how many events with the same key are handled at the same time, in all processes together. So one customer cannot
	// keep all handlers busy. It needs [OrderingNone]. If it is -1, there is no limit. Default: no limit.
	MaxPerKey int `json:"max_per_key,omitempty"`
	// MaxConcurrent limits how many handlers run at the same time, in all processes together. Set it if the handler
	// calls a service that takes only so many calls at once. A batch counts once, and an event of a [Receiver] until it
	// is settled. Keys take turns, as under Rate. It may be up to 10,000, or -1 for no limit. Default: no limit.
	//
	// A process that cannot reach the store for nine tenths of its LeaseDuration cancels the contexts of its handlers
	// with [ErrStaleLease], because other processes may then begin theirs.
	MaxConcurrent int `json:"max_concurrent,omitempty"`
	// Rate is a rate limit for the handlers of all processes together, retries included. Set it if the handler calls a
	// service with a quota. Keys then take turns, so a small customer does not wait for the backlog of a large one. An
	// event that waits occupies no handler and loses no attempt. To limit only one process, set
	// [ConsumerOptions].RateLimit instead. Default: no limit.
	Rate Rate `json:"rate,omitzero"`
	// RatePerKey is the same for each key. Events without a key are free. With [OrderingPartition], a key that waits stops its partition.
	// Default: no limit.
	RatePerKey Rate `json:"rate_per_key,omitzero"`
	// MaxAttempts makes an event a dead letter after this many attempts that have failed. If the process ends before the handler does,
	// that is no attempt. But if it ends each time, the event becomes a dead letter, too. If it is -1, there is no limit, also for an event
	// that the handler cannot decode. Default: 25, which takes 10 to 13 hours.
	MaxAttempts int `json:"max_attempts"`
	// MinRetryDelay is the first delay of the exponential backoff. It doubles with each failure, up to MaxRetryDelay, and starts again
	// after [Continue]. Jitter shortens each delay by up to a quarter. Defaults: 1s and 1h.
	MinRetryDelay time.Duration `json:"min_retry_delay"`
	MaxRetryDelay time.Duration `json:"max_retry_delay"`
	// Filter selects the events that the group gets. All others are finished at once, which costs next to nothing. If you change the filter,
	// the new one applies to the events that the group has not passed yet. You can replace a filter, but not remove it: to get all events
	// again, set the condition sequence > 0. [FilterFor] derives a filter from your handlers. Default: all events.
	//
	// Handlers get only what their own program has asked for. If another program has stored a wider filter, the further
	// events are retried for it, as [Route] does with an unknown type. A filter of an operator applies to all programs.
	Filter Filter `json:"filter,omitzero"`
	// Revision lets [Stream.EnsureGroup] apply these settings only once. Begin with 1, and raise it whenever you change a setting. A call
	// with the stored revision or a lower one changes nothing, so an old process that restarts undoes neither a deploy nor an operator. If its
	// settings differ, it logs a warning. Default: 0, with which the call applies its settings and keeps the stored revision.
	//
	// One exception keeps a forgotten revision from skipping events: with the stored revision, a Filter that covers the stored one is applied,
	// unless a call without a revision has set the stored one.
	Revision int `json:"revision,omitempty"`
}

// Ordering says which events of a group may be handled at the same time.
type Ordering string

// These texts are stored. The consumer and the stores have copies of them, also in SQL and Lua.
const (
	// OrderingKey handles events with the same key one after the other, in the order of the stream, even if several processes share the
	// work. Other keys go on in parallel. If an event fails, the later ones of its key wait until it is finished or a dead letter. Events
	// without a key are in no order.
	//
	// A process that has stopped for longer than its lease, or a handler that ignores the end of its context, may still work on an event
	// when another process has begun the next one. The store then refuses its results, also in a transaction.
	OrderingKey Ordering = "key"
	// OrderingPartition handles the events of each partition one after the other. If an event fails, the whole partition waits
	// for it.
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
	// ID tells the group from all others that have had its name, or will have it. It is empty if the store has no such IDs.
	ID string `json:"id,omitempty"`
	// LastChange is the last change of Config. It is nil if there was none, or if the store or the process that made it keeps no such record.
	LastChange *ConfigChange `json:"last_change,omitempty"`
	// FilterSetBy says who has set Config.Filter: "program", or "operator" as in [Options].IsOperator. It is empty if that
	// is not known. Such a filter applies to all programs, like that of an operator.
	FilterSetBy string `json:"filter_set_by,omitempty"`
	// Unfinished is the number of events that the group still has to handle. Each of them is in exactly one of the next five counts.
	Unfinished int64 `json:"unfinished"`
	// NotReached is the number of events that no fetch has come to yet. It includes those that the filter will exclude.
	NotReached int64 `json:"not_reached"`
	// Ready is the number of events that a fetch has come to, and that wait only for a consumer: a retry is due, a lease has expired, or a
	// consumer has given them back. A pause or a rate of the whole group does not change this count, but Claimable.
	Ready int64 `json:"ready"`
	// InFlight is the number of events that a consumer works on now.
	InFlight int64 `json:"in_flight"`
	// WaitingForTime is the number of events whose own delay is not over: after a failure, [Release], or a [Hold].
	WaitingForTime int64 `json:"waiting_for_time"`
	// WaitingForKey is the number of events that wait behind another event of their key, or because the key is paused, throttled or at its
	// limit. With [OrderingPartition], the partition is the key.
	WaitingForKey int64 `json:"waiting_for_key"`
	// Estimated is true if the split between Ready, WaitingForTime and WaitingForKey is an estimate, because the exact one would need a
	// read of each waiting event. Their sum is always exact.
	Estimated bool `json:"estimated,omitempty"`
	// Claimable is the number of events that one more process could take, so it is the figure for an autoscaler. It is NotReached plus
	// Ready, without the partitions that are busy under [OrderingPartition]. It is 0 while the whole group is paused or throttled, and at
	// most what Config.Rate allows in a second. With Config.MaxConcurrent, it is at most that limit minus InFlight.
	Claimable int64 `json:"claimable"`
	// Retrying is Ready plus WaitingForTime plus WaitingForKey, so it also counts events that have never failed. It includes Behind and
	// PutOff. The others have failed, or their lease has expired.
	Retrying int64 `json:"retrying"`
	// Behind is the number of events that have not failed and wait for their turn: behind events with the same key, or for a consumer
	// after another one has given them back.
	Behind int64 `json:"behind,omitempty"`
	// PutOff is the number of events that have not failed, and were released with a delay, as by [Release].
	PutOff int64 `json:"put_off,omitempty"`
	// DeadLetters is the number of events that the group has given up on.
	DeadLetters int64 `json:"dead_letters"`
	// LastFailedAt is the latest FailedAt of the dead letters, or zero if there are none. A store looks only at the last ones of each partition,
	// so it can miss an old event that has failed again behind 20 others. A store that is not part of Rheo may leave it zero.
	LastFailedAt time.Time `json:"last_failed_at,omitzero"`
	// OldestUnfinished is the timestamp of the oldest event that is not finished. It is zero if there is none.
	OldestUnfinished time.Time `json:"oldest_unfinished,omitzero"`
	// Missed is the number of events that were removed before the group could read them: by [StreamConfig].AbandonedAfter, or by hand.
	Missed int64 `json:"missed,omitempty"`
	// Paused is the reason that was given to [Group.Pause]. It is empty if the group is not paused.
	Paused string `json:"paused,omitempty"`
	// PausedUntil is the end of the pause. It is zero if there is no pause, or if it lasts until [Group.Resume].
	PausedUntil time.Time `json:"paused_until,omitzero"`
	// ThrottledUntil is the end of a wait that a handler has asked for the whole group, as with [ThrottleGroup]. It is zero if there is none.
	// A store sets it to an announced [store.Limits].WaitsUntil that is still to come, and the client then looks up the true time.
	ThrottledUntil time.Time `json:"throttled_until,omitzero"`
	// Holds has the open circuit breakers of all processes. It is a few seconds old, and empty if the store is no
	// [HoldKeeper].
	Holds []Hold `json:"holds,omitempty"`
	// HasLimits is true if the group has a rate, or if a key may be paused or throttled. [Group.Limits] says what waits.
	HasLimits bool `json:"has_limits,omitempty"`
	// Idle is the time since a consumer of the group last reported that it runs. While one runs, it is at most a few minutes.
	Idle time.Duration `json:"idle"`
	// HasConsumers is true if a process runs the group. It becomes false at once when the last one stops, and within 45s if that is killed.
	// If the store is no [store.HeartbeatKeeper], it takes two minutes, and a store that is not part of Rheo may leave it false.
	HasConsumers bool `json:"has_consumers,omitempty"`
	// Processes lists the processes that run the group, also idle ones, sorted by name. It is empty if the store is no [store.HeartbeatKeeper].
	Processes []ProcessInfo `json:"processes,omitempty"`
	// History says which events the group may have passed without a handler. [Group.StateOf] applies it to an event.
	History store.History `json:"history,omitzero"`
	// Lag is the sum of the partitions' lag.
	Lag int64 `json:"lag"`
	// Partitions has the details.
	Partitions []PartitionInfo `json:"partitions"`
}

// PartitionInfo describes the progress of a group in one partition.
type PartitionInfo struct {
	Partition int `json:"partition"`
	// Frontier is the committed offset: the group has finished every event up to it. Last is the sequence of the partition's last
	// event.
	Frontier int64 `json:"frontier"`
	Last     int64 `json:"last"`
	// Lag is Last minus Frontier. One event that fails keeps it high, so look at Unfinished first.
	Lag        int64 `json:"lag"`
	Unfinished int64 `json:"unfinished"`
	InFlight   int64 `json:"in_flight"`
	Retrying   int64 `json:"retrying"`
	Behind     int64 `json:"behind,omitempty"`
	PutOff     int64 `json:"put_off,omitempty"`
	// These mean the same as in [GroupInfo]. A store may leave them zero: the client then estimates them from the counts above.
	NotReached     int64 `json:"not_reached"`
	Ready          int64 `json:"ready"`
	WaitingForTime int64 `json:"waiting_for_time"`
	WaitingForKey  int64 `json:"waiting_for_key"`
	Estimated      bool  `json:"estimated,omitempty"`
	// EstimatedByKey is for stores. It says that an estimate comes from a sample of the keys, so the client does not correct it by the ordering.
	EstimatedByKey bool `json:"-"`
	// Missed is the number of events that were removed before the group could read them.
	Missed int64 `json:"missed,omitempty"`
	// OldestUnfinished is the timestamp of the event that follows Frontier. It is zero if there is none.
	OldestUnfinished time.Time `json:"oldest_unfinished,omitzero"`
	// Blocked says why the group gets no new events from this partition, for example because too many events wait for a retry.
	// It is empty if all is well.
	Blocked string `json:"blocked,omitempty"`
}

// Name returns the name of the group.
func (g *Group) Name() string { return g.name }

// Stream returns the stream that the group reads.
func (g *Group) Stream() *Stream { return g.stream }

// ensureExists creates the group, or merges config into the stored one. It also gives the filter to the consumers of
// this client (own_filter.go). The role and the start reach the group's document through ctx.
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
	start := c.Start
	if start != Beginning || !c.Filter.isEmpty() {
		if info, err := g.readInfo(store.AllowPending(ctx)); err == nil {
			start = Beginning // the group exists, so there is no need to look for the position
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
	g.rememberFilter(&c.Filter) // first, because running consumers get the further events at once
	result, err := g.changeConfig(ctx, func(ctx context.Context) error {
		ctx = changes.WithRole(ctx, g.stream.client.role)
		return g.stream.client.store.EnsureGroup(changes.WithStart(ctx, after), g.stream.name, g.name, c, after)
	})
	if result == nil {
		return err
	}
	if result.IsNew && c.Filter.isEmpty() {
		g.stream.client.ownFilters.forgetGroup(g.storeName()) // of an earlier group with this name
	}
	if result.IsNew {
		g.logCreation(ctx, start, &stream, after)
	} else {
		err = g.noteFilterChange(ctx, &result.Before.Filter, &result.After.Filter)
	}
	hidesEvents := !result.After.Filter.covers(&c.Filter)
	logIgnored(ctx, g.newLogger(), revisions{wanted: c.Revision, stored: result.After.Revision}, listIgnored(result.After, c), hidesEvents)
	logUnset(ctx, g.newLogger(), listUnset(result.After, c))
	// A repeated call sees no change, so an error above must not skip this.
	return cmp.Or(g.followRateChange(ctx, result.Before.RatePerKey, result.After.RatePerKey), err)
}

// changeConfig makes a call that may change the configuration, and logs what it changes.
func (g *Group) changeConfig(ctx context.Context, call func(context.Context) error) (*changes.Result[GroupConfig], error) {
	read := func(ctx context.Context) (GroupConfig, error) {
		info, err := g.readInfo(ctx)
		return info.Config, err
	}
	return configCall[GroupConfig]{client: g.stream.client, logger: g.newLogger(), call: call, read: read, findLosses: findGroupLosses}.run(ctx)
}

// listIgnored returns the settings of wanted that the group does not have, and that a higher Revision would change.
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

// listUnset returns the stored settings that wanted leaves out, unless they have their defaults.
func listUnset(stored, wanted GroupConfig) []changes.Setting {
	defaults := GroupConfig{
		Ordering: OrderingNone, MaxAttempts: changes.DefaultMaxAttempts, MinRetryDelay: changes.DefaultMinRetryDelay,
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
	if err := checkOrdering("GroupConfig.Ordering", cmp.Or(c.Ordering, OrderingNone)); err != nil {
		return err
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
	_, err := c.Filter.parse()
	return err
}

func checkOrdering(field string, o Ordering) error {
	if o != OrderingKey && o != OrderingPartition && o != OrderingNone {
		return invalidf(field, "is %q, must be %q, %q or %q", o, OrderingKey, OrderingPartition, OrderingNone)
	}
	return nil
}

// SetOrdering changes the ordering of the group, and keeps its progress: no finished event comes again, and none is dropped. Running
// consumers follow. The new ordering applies to all events that they fetch after SetOrdering has returned. These also wait for events
// that are still in flight from before.
//
// [OrderingKey] and [OrderingPartition] remove [GroupConfig].MaxPerKey. If SetOrdering fails, call it again. It returns [ErrUnsupported] if the store is no [Reorderer].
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

// Delete removes the group with its progress and its dead letters. The events stay in the stream. Consumers that still run end with
// [ErrNotFound], even if you create the group again. Delete logs a warning first if there are any.
//
// A program that calls [Stream.EnsureGroup] creates the group again when it restarts, and handles all events once more. So first deploy
// a version without the group.
func (g *Group) Delete(ctx context.Context) error {
	err := g.checkCall(ctx)
	if err == nil {
		err = g.stream.warnOfConsumers(ctx, "deleting a group that has consumers; they end with an error, and their restart may create it again", g.name)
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
	askedAt := time.Now()
	info, err := g.readInfo(ctx)
	infos := []GroupInfo{info}
	if err == nil {
		err = g.stream.client.completeGroups(ctx, infos, askedAt)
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

// checkCall returns why no call can be made on the group, if so.
func (g *Group) checkCall(ctx context.Context) error {
	if err := g.stream.checkCall(ctx); err != nil {
		return err
	}
	return checkName("group name", g.name)
}

// wrapError adds to an error what the call was for.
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
