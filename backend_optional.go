package rheo

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// This file wraps the smaller optional store interfaces and provides their fallbacks.

// Notify returns a nil channel if the store sends no notifications.
func (b *backend) Notify(stream string) (notifications <-chan struct{}, stop func()) {
	if b.direct.notifier == nil {
		return nil, func() {}
	}
	return b.direct.notifier.Notify(stream)
}

func (b *backend) NotifyGroup(stream, group string) (notifications <-chan struct{}, stop func()) {
	if b.direct.groupNotifier == nil {
		return b.Notify(stream)
	}
	return b.direct.groupNotifier.NotifyGroup(stream, group)
}

func (b *backend) OnDrop(report func(ctx context.Context, event store.DroppedEvent)) {
	if b.direct.drops != nil {
		b.direct.drops.OnDrop(report)
	}
}

func (b *backend) FindDue(ctx context.Context, groups []store.GroupName) ([]store.GroupName, error) {
	if b.direct.due == nil {
		return groups, nil
	}
	operation := observe.Operation{Name: "store.find_due"}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]store.GroupName, error) {
		return b.direct.due.FindDue(ctx, groups)
	}, nil)
}

func (b *backend) FindQuiet(ctx context.Context, groups []store.GroupName) (quiet []store.GroupName, hasNotifications bool, err error) {
	if b.direct.quiet == nil {
		return nil, false, nil
	}
	operation := observe.Operation{Name: "store.find_quiet"}
	err = b.observe(ctx, operation, func(ctx context.Context) error {
		quiet, hasNotifications, err = b.direct.quiet.FindQuiet(ctx, groups)
		return err
	})
	return quiet, hasNotifications, err
}

func (b *backend) FinishTx(ctx context.Context, stream, group string, leases []store.Lease) error {
	if b.direct.finisher == nil {
		return nil
	}
	operation := observe.Operation{Name: "store.finish_tx", Stream: stream, Group: group, Count: len(leases)}
	return b.observe(ctx, operation, func(ctx context.Context) error {
		return b.direct.finisher.FinishTx(ctx, stream, group, leases)
	})
}

func (b *backend) Confirm(ctx context.Context, stream string) error {
	if b.direct.confirmer == nil {
		return nil
	}
	operation := observe.Operation{Name: "store.confirm", Stream: stream}
	return b.observe(ctx, operation, func(ctx context.Context) error {
		return b.direct.confirmer.Confirm(ctx, stream)
	})
}

func (b *backend) SaveHolds(ctx context.Context, stream, group, consumer string, holds []Hold, keepFor time.Duration) error {
	if b.direct.holds == nil {
		return nil
	}
	operation := observe.Operation{Name: "store.save_holds", Stream: stream, Group: group}
	err := b.observe(ctx, operation, func(ctx context.Context) error {
		return b.direct.holds.SaveHolds(ctx, stream, group, consumer, holds, keepFor)
	})
	return ignoreUnsupported(err)
}

func (b *backend) ChangeHistory(ctx context.Context, stream, group string, change store.HistoryChange) error {
	if b.direct.history == nil {
		return nil
	}
	operation := observe.Operation{Name: "store.change_history", Stream: stream, Group: group}
	err := b.observe(ctx, operation, func(ctx context.Context) error {
		return b.direct.history.ChangeHistory(ctx, stream, group, change)
	})
	return ignoreUnsupported(err)
}

func (b *backend) LockPartition(ctx context.Context, r store.LockRequest) (store.LockResult, error) {
	if b.direct.locker == nil {
		return store.LockResult{}, b.unsupported("lock a partition")
	}
	operation := observe.Operation{Name: "store.lock_partition", Stream: r.Stream, Group: r.Group}
	return observeCall(ctx, b, operation, func(ctx context.Context) (store.LockResult, error) {
		return b.direct.locker.LockPartition(ctx, r)
	}, nil)
}

func (b *backend) SetOrdering(ctx context.Context, stream, group string, ordering Ordering) error {
	if b.direct.reorderer == nil {
		return fmt.Errorf("%w: the store %s cannot change the ordering of a group; create a new group",
			ErrUnsupported, b.storeType())
	}
	operation := observe.Operation{Name: "store.set_ordering", Stream: stream, Group: group}
	return b.observe(ctx, operation, func(ctx context.Context) error {
		return b.direct.reorderer.SetOrdering(ctx, stream, group, ordering)
	})
}

func (b *backend) SaveHeartbeat(ctx context.Context, id int64, value string) error {
	if b.direct.heartbeats == nil {
		return nil
	}
	operation := observe.Operation{Name: "store.save_heartbeat"}
	err := b.observe(ctx, operation, func(ctx context.Context) error {
		return b.direct.heartbeats.SaveHeartbeat(ctx, id, value)
	})
	return ignoreUnsupported(err)
}

func (b *backend) Heartbeats(ctx context.Context) (records []store.Heartbeat, now time.Time, err error) {
	if b.direct.heartbeats == nil {
		return nil, now, b.unsupported("keep heartbeats")
	}
	operation := observe.Operation{Name: "store.heartbeats"}
	records, err = observeCall(ctx, b, operation, func(ctx context.Context) ([]store.Heartbeat, error) {
		records, now, err = b.direct.heartbeats.Heartbeats(ctx)
		return records, err
	}, describeCount)
	return records, now, err
}

func (b *backend) ReadErased(ctx context.Context, r store.ReadRequest) ([]Event, error) {
	if b.direct.erased == nil {
		return nil, b.unsupported("list erased events")
	}
	operation := observe.Operation{Name: "store.read_erased", Stream: r.Stream, Count: r.Limit}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]Event, error) {
		return b.direct.erased.ReadErased(ctx, r)
	}, describeCount)
}

func (b *backend) CountKept(ctx context.Context, stream string) (int64, error) {
	if b.direct.keptCounter == nil {
		return 0, b.unsupported("count kept events")
	}
	operation := observe.Operation{Name: "store.count_kept", Stream: stream}
	return observeCall(ctx, b, operation, func(ctx context.Context) (int64, error) {
		return b.direct.keptCounter.CountKept(ctx, stream)
	}, nil)
}

func (b *backend) FindKept(ctx context.Context, r store.KeptRequest) ([]store.Place, error) {
	if b.direct.keptFinder == nil {
		return nil, b.unsupported("find kept events")
	}
	operation := observe.Operation{Name: "store.find_kept", Stream: r.Stream, Count: r.Limit}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]store.Place, error) {
		return b.direct.keptFinder.FindKept(ctx, r)
	}, describeCount)
}

func (b *backend) LastDeadLetters(ctx context.Context, stream, group string, limit int) ([]DeadLetter, error) {
	if b.direct.lastLetters == nil {
		return nil, b.unsupported("read the last dead letters")
	}
	operation := observe.Operation{Name: "store.last_dead_letters", Stream: stream, Group: group, Count: limit}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]DeadLetter, error) {
		return b.direct.lastLetters.LastDeadLetters(ctx, stream, group, limit)
	}, describeCount)
}

func (b *backend) GroupsOf(ctx context.Context, streams ...string) ([]GroupInfo, error) {
	if b.direct.surveyor == nil {
		return b.describeGroupsOfEach(ctx, streams)
	}
	operation := observe.Operation{Name: "store.groups_of"}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]GroupInfo, error) {
		return b.direct.surveyor.GroupsOf(ctx, streams...)
	}, describeCount)
}

func (b *backend) describeGroupsOfEach(ctx context.Context, names []string) (all []GroupInfo, err error) {
	streams, err := b.Streams(ctx, names...)
	if err != nil {
		return nil, err
	}
	for i := range streams {
		groups, err := b.Groups(ctx, streams[i].Name)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return nil, err
		}
		all = append(all, groups...)
	}
	return all, nil
}

func (b *backend) checkLimitKeeper() error {
	if b.direct.limits == nil {
		return b.unsupported("keep rates and pauses of keys")
	}
	return nil
}

func (b *backend) ReadLimits(ctx context.Context, r store.ReadLimitsRequest) (records []store.LimitRecord, now time.Time, err error) {
	if err := b.checkLimitKeeper(); err != nil {
		return nil, now, err
	}
	operation := observe.Operation{Name: "store.read_limits", Stream: r.Stream, Group: r.Group}
	err = b.observe(ctx, operation, func(ctx context.Context) error {
		records, now, err = b.direct.limits.ReadLimits(ctx, r)
		return err
	})
	return records, now, err
}

func (b *backend) SwapLimits(ctx context.Context, g store.LimitGroup, swaps []store.LimitSwap) ([]bool, error) {
	if err := b.checkLimitKeeper(); err != nil {
		return nil, err
	}
	operation := observe.Operation{Name: "store.swap_limits", Stream: g.Stream, Group: g.Group}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]bool, error) {
		return b.direct.limits.SwapLimits(ctx, g, swaps)
	}, nil)
}

func (b *backend) RemoveLimits(ctx context.Context, g store.LimitGroup, limit int) (int, error) {
	if err := b.checkLimitKeeper(); err != nil {
		return 0, err
	}
	operation := observe.Operation{Name: "store.remove_limits", Stream: g.Stream, Group: g.Group}
	return observeCall(ctx, b, operation, func(ctx context.Context) (int, error) {
		return b.direct.limits.RemoveLimits(ctx, g, limit)
	}, nil)
}

func (b *backend) AnnounceLimits(ctx context.Context, g store.LimitGroup, a store.Announcement) error {
	if err := b.checkLimitKeeper(); err != nil {
		return err
	}
	operation := observe.Operation{Name: "store.announce_limits", Stream: g.Stream, Group: g.Group}
	return b.observe(ctx, operation, func(ctx context.Context) error {
		return b.direct.limits.AnnounceLimits(ctx, g, a)
	})
}

func (b *backend) checkScheduler() error {
	if !b.canSchedule() {
		return b.unsupported("keep scheduled events")
	}
	return nil
}

func (b *backend) Schedule(ctx context.Context, r store.ScheduleRequest, events []ScheduledEvent) error {
	if err := b.checkScheduler(); err != nil {
		return err
	}
	operation := observe.Operation{Name: "store.schedule", Stream: r.Stream, Count: len(events)}
	_, err := observeCall(ctx, b, operation, func(ctx context.Context) ([]ScheduledEvent, error) {
		if err := b.direct.scheduler.Schedule(ctx, r, events); err != nil {
			return nil, err
		}
		return events, nil
	}, describeCount)
	return err
}

func (b *backend) Unschedule(ctx context.Context, r store.ScheduleRequest, events []ScheduledEvent) ([]string, error) {
	if err := b.checkScheduler(); err != nil {
		return nil, err
	}
	operation := observe.Operation{Name: "store.unschedule", Stream: r.Stream, Count: len(events)}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]string, error) {
		return b.direct.scheduler.Unschedule(ctx, r, events)
	}, describeCount)
}

// AppendScheduled reports the number of appended events to the observer, because package rheootel adds this operation's
// Count to its metric of appended events.
func (b *backend) AppendScheduled(ctx context.Context, stream string, events []ScheduledEvent) (int, error) {
	if err := b.checkScheduler(); err != nil {
		return 0, err
	}
	operation := observe.Operation{Name: "store.append_scheduled", Stream: stream, Count: len(events)}
	return observeCall(ctx, b, operation, func(ctx context.Context) (int, error) {
		return b.direct.scheduler.AppendScheduled(ctx, stream, events)
	}, describeNumber)
}

func (b *backend) Scheduled(ctx context.Context, r store.ScheduledRequest) ([]ScheduledEvent, error) {
	if err := b.checkScheduler(); err != nil {
		return nil, err
	}
	operation := observe.Operation{Name: "store.scheduled", Stream: r.Stream, Count: r.Limit}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]ScheduledEvent, error) {
		return b.direct.scheduler.Scheduled(ctx, r)
	}, describeCount)
}

func (b *backend) NextScheduled(ctx context.Context, streams []string) (next map[string]time.Time, now time.Time, err error) {
	if err := b.checkScheduler(); err != nil {
		return nil, now, err
	}
	operation := observe.Operation{Name: "store.next_scheduled"}
	err = b.observe(ctx, operation, func(ctx context.Context) error {
		next, now, err = b.direct.scheduler.NextScheduled(ctx, streams)
		return err
	})
	return next, now, err
}

// PollScheduled replaces a call to NextScheduled, and is reported to the observer as one.
func (b *backend) PollScheduled(ctx context.Context, streams []string, within time.Duration) (next map[string]time.Time, now time.Time, err error) {
	poller, ok := b.direct.scheduler.(storehook.SchedulePoller)
	if !ok {
		return b.NextScheduled(ctx, streams)
	}
	operation := observe.Operation{Name: "store.next_scheduled"}
	err = b.observe(ctx, operation, func(ctx context.Context) error {
		next, now, err = poller.PollScheduled(ctx, streams, within)
		return err
	})
	return next, now, err
}

func (b *backend) FindIDs(ctx context.Context, stream string, ids map[int][]string) ([]Event, error) {
	if err := b.checkScheduler(); err != nil {
		return nil, err
	}
	operation := observe.Operation{Name: "store.find_ids", Stream: stream}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]Event, error) {
		return b.direct.scheduler.FindIDs(ctx, stream, ids)
	}, describeCount)
}

func (b *backend) CountScheduled(ctx context.Context, stream string) (int64, error) {
	if err := b.checkScheduler(); err != nil {
		return 0, err
	}
	operation := observe.Operation{Name: "store.count_scheduled", Stream: stream}
	return observeCall(ctx, b, operation, func(ctx context.Context) (int64, error) {
		return b.direct.scheduler.CountScheduled(ctx, stream)
	}, nil)
}

func (b *backend) CountScheduledOf(ctx context.Context, streams ...string) (map[string]int64, error) {
	if b.direct.surveyor == nil {
		return b.countScheduledOfEach(ctx, streams)
	}
	operation := observe.Operation{Name: "store.count_scheduled_of"}
	return observeCall(ctx, b, operation, func(ctx context.Context) (map[string]int64, error) {
		return b.direct.surveyor.CountScheduledOf(ctx, streams...)
	}, nil)
}

func (b *backend) countScheduledOfEach(ctx context.Context, names []string) (map[string]int64, error) {
	counts := make(map[string]int64)
	for _, name := range names {
		n, err := b.CountScheduled(ctx, name)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return nil, err
		}
		counts[name] = n
	}
	return counts, nil
}

// OpenLog returns nil if the store has no [SearchLog].
func (b *backend) OpenLog(ctx context.Context, stream string) (SearchLog, error) {
	if b.direct.searcher == nil {
		return nil, nil
	}
	operation := observe.Operation{Name: "store.open_log", Stream: stream}
	log, err := observeCall(ctx, b, operation, func(ctx context.Context) (SearchLog, error) {
		return b.direct.searcher.OpenLog(ctx, stream)
	}, nil)
	if err != nil {
		return nil, ignoreUnsupported(err)
	}
	return backendLog{direct: log, backend: b, stream: stream}, nil
}

// backendLog reports the calls of a [SearchLog] to the observer.
type backendLog struct {
	direct  SearchLog
	backend *backend
	stream  string
}

func (l backendLog) StreamID() string      { return l.direct.StreamID() }
func (l backendLog) MeasuresCheaply() bool { return l.direct.MeasuresCheaply() }

// ReadMarks returns no marks if the database refuses access to them, so that a role without that privilege can still
// search.
func (l backendLog) ReadMarks(ctx context.Context, blocks []store.Block) ([]store.TimeMark, error) {
	operation := observe.Operation{Name: "store.read_marks", Stream: l.stream}
	found, err := observeCall(ctx, l.backend, operation, func(ctx context.Context) ([]store.TimeMark, error) {
		return l.direct.ReadMarks(ctx, blocks)
	}, nil)
	if errors.Is(err, ErrRefused) {
		return nil, nil
	}
	return found, err
}

func (l backendLog) MeasureMarks(ctx context.Context, blocks []store.Block) ([]store.TimeMark, error) {
	operation := observe.Operation{Name: "store.measure_marks", Stream: l.stream}
	return observeCall(ctx, l.backend, operation, func(ctx context.Context) ([]store.TimeMark, error) {
		return l.direct.MeasureMarks(ctx, blocks)
	}, nil)
}

func (l backendLog) SaveMarks(ctx context.Context, marks []store.TimeMark) error {
	operation := observe.Operation{Name: "store.save_marks", Stream: l.stream}
	return l.backend.observe(ctx, operation, func(ctx context.Context) error {
		return l.direct.SaveMarks(ctx, marks)
	})
}

func (l backendLog) HasIndexFor(ctx context.Context, r store.QueryRequest) (bool, error) {
	operation := observe.Operation{Name: "store.has_index_for", Stream: l.stream}
	return observeCall(ctx, l.backend, operation, func(ctx context.Context) (bool, error) {
		return l.direct.HasIndexFor(ctx, r)
	}, nil)
}

func (l backendLog) Query(ctx context.Context, r store.QueryRequest, within map[int]store.Range) (events []Event, more bool, err error) {
	operation := observe.Operation{Name: "store.query", Stream: l.stream, Count: r.Limit}
	events, err = observeCall(ctx, l.backend, operation, func(ctx context.Context) ([]Event, error) {
		events, more, err = l.direct.Query(ctx, r, within)
		return events, err
	}, describeCount)
	return events, more, err
}
