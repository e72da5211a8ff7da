package rheo

import (
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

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
