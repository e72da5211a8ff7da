package consumertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// repeat runs Repeat in a process of its own, until stop is called.
func (b *scheduleBed) repeat(times rheo.Recurrence) (stop func()) {
	return repeatIn(b.t, b.newProcessClient().Stream("stream"), "tick", times, rheo.Event{})
}

func repeatIn(t *testing.T, stream *rheo.Stream, name string, times rheo.Recurrence, event rheo.Event) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var ended sync.WaitGroup
	ended.Go(func() {
		if err := stream.Repeat(ctx, name, times, event); err != nil {
			t.Error(err)
		}
	})
	synctest.Wait()
	return func() {
		cancel()
		ended.Wait()
	}
}

// trimAll removes all events of a stream with one partition, as a short retention does.
func (b *scheduleBed) trimAll() {
	info, err := b.stream.Info(b.t.Context())
	b.must(err)
	_, err = b.scheduler.Trim(b.t.Context(), store.TrimRequest{Stream: "stream", Through: info.Last, Limit: 1000})
	b.must(err)
}

// nextFunc is a [rheo.Recurrence].
type nextFunc func(time.Time) time.Time

func (f nextFunc) Next(t time.Time) time.Time { return f(t) }

func TestRepeatAppendsEachTimeOnce(t *testing.T) {
	for name, times := range map[string]rheo.Recurrence{
		"Every": rheo.Every(time.Hour), "an hour after any time": nextFunc(func(t time.Time) time.Time { return t.Add(time.Hour) }),
	} {
		t.Run(name, func(t *testing.T) {
			withScheduler(t, func(b *scheduleBed) {
				for range 3 {
					passTime(25 * time.Minute)
					b.t.Cleanup(b.repeat(times))
				}
				passTime(105 * time.Minute)
				expectEqual(t, "log", b.loggedIDs(), []string{"tick 01:00:00Z", "tick 02:00:00Z", "tick 03:00:00Z"})
			})
		})
	}
}

func TestRepeatAppendsOneOfTheMissedTimes(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		b.repeat(rheo.Every(time.Hour))()
		passTime(210 * time.Minute)
		defer b.repeat(rheo.Every(time.Hour))()
		expectEqual(t, "log after no process has run", b.loggedIDs(), []string{"tick 01:00:00Z"})
		b.scheduler.failure.Store(&rheo.ErrUnavailable)
		passTime(100 * time.Minute)
		b.scheduler.failure.Store(nil)
		passTime(time.Hour)
		expectEqual(t, "log after an outage", b.loggedIDs(), []string{"tick 01:00:00Z", "tick 04:00:00Z", "tick 05:00:00Z", "tick 06:00:00Z"})
		expectEqual(t, "warnings", b.logs.at(slog.LevelWarn, ""), []string{"cannot schedule a recurring event; trying again"})
	})
}

func TestRepeatWithNewTimesReplacesTheWaitingEvent(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		b.repeat(rheo.Every(time.Hour))()
		defer b.repeat(rheo.Every(2 * time.Hour))()
		passTime(2 * time.Hour)
		expectEqual(t, "log", b.loggedIDs(), []string{"tick 02:00:00Z"})
	})
}

func TestRepeatEnds(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		only := time.Now().Add(time.Hour)
		b.must(b.stream.Repeat(b.t.Context(), "tick", nextFunc(func(t time.Time) (next time.Time) {
			if t.Before(only) {
				next = only
			}
			return next
		}), rheo.Event{}))
		expectEqual(t, "log", b.loggedIDs(), []string{"tick 01:00:00Z"})
		jitter := time.Duration(0)
		for want, err := range map[string]error{
			"must not be nil":                        b.stream.Repeat(b.t.Context(), "tick", nil, rheo.Event{}),
			"must advance":                           b.stream.Repeat(b.t.Context(), "tick", rheo.Every(0), rheo.Event{}),
			"must have no ID":                        b.stream.Repeat(b.t.Context(), "tick", rheo.Every(time.Hour), rheo.Event{ID: "a"}),
			"name has 0":                             b.stream.Repeat(b.t.Context(), "", rheo.Every(time.Hour), rheo.Event{}),
			"hour is 24, must be 0 to 23":            b.stream.Repeat(b.t.Context(), "tick", rheo.Daily(24, 0, time.UTC), rheo.Event{}),
			"minute is -1, must be 0 to 59":          b.stream.Repeat(b.t.Context(), "tick", rheo.Weekly(time.Monday, 9, -1, time.UTC), rheo.Event{}),
			"day of the week is 7":                   b.stream.Repeat(b.t.Context(), "tick", rheo.Weekly(7, 9, 0, time.UTC), rheo.Event{}),
			"day of the month is 0, must be 1 to 31": b.stream.Repeat(b.t.Context(), "tick", rheo.Monthly(0, 9, 0, time.UTC), rheo.Event{}),
			"zone must not be nil":                   b.stream.Repeat(b.t.Context(), "tick", rheo.Daily(9, 0, nil), rheo.Event{}),
			"payload must be JSON":                   b.stream.Repeat(b.t.Context(), "tick", rheo.Every(time.Hour), rheo.Event{Payload: []byte("{")}),
			"would not agree": b.stream.Repeat(b.t.Context(), "tick", nextFunc(func(t time.Time) time.Time {
				jitter += time.Minute
				return t.Add(jitter)
			}), rheo.Event{}),
		} {
			if !errors.Is(err, rheo.ErrInvalid) || !strings.Contains(err.Error(), want) {
				b.t.Errorf("got %v, want %q", err, want)
			}
		}
	})
}

func TestVersionsWithOtherTimesEachGetTheirOwn(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		defer b.repeat(rheo.Daily(2, 30, time.UTC))()
		defer b.repeat(rheo.Daily(2, 30, time.UTC))()
		passTime(12 * time.Hour)
		expectEqual(t, "warnings with the same times", b.logs.at(slog.LevelWarn, ""), nil)

		defer b.repeat(rheo.Daily(3, 0, time.UTC))()
		passTime(24 * time.Hour)
		expectEqual(t, "log", b.loggedIDs(), []string{"tick 02:30:00Z", "tick/2000-01-02T02:30:00Z", "tick/2000-01-02T03:00:00Z"})
		warnings := b.logs.at(slog.LevelWarn, "")
		if len(warnings) == 0 || len(warnings) > 3 || !strings.Contains(warnings[0], "another version has a different schedule") {
			b.t.Errorf("warnings: %q, want at most one a day from each process", warnings)
		}
	})
}

func TestRepeatSchedulesItsEventAgain(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		stop := b.repeat(rheo.Daily(23, 0, time.UTC))
		b.repeat(rheo.Every(time.Minute))()
		passTime(2 * time.Hour)
		stop()
		info, err := b.stream.ScheduleInfo(b.t.Context())
		b.must(err)
		if info.Waiting != 1 || info.Next.Hour() != 23 {
			b.t.Errorf("scheduled: %+v", info)
		}
	})
}

func TestRepeatCountsFromItsCallIfTheStoreIsDown(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		b.scheduler.failure.Store(&rheo.ErrUnavailable)
		defer b.repeat(rheo.Every(time.Second))()
		passTime(250*time.Second + time.Millisecond) // more times than one append takes
		b.scheduler.failure.Store(nil)
		passTime(time.Second)
		if ids := b.loggedIDs(); len(ids) != 251 || ids[0] != "tick 00:00:01Z" {
			b.t.Errorf("log: %q", ids)
		}
	})
}

func TestLateProcessDoesNotRepeatWhatRetentionHasRemoved(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		late := &unsteadyStore{Store: b.scheduler.Store}
		client := rheo.New(late, &rheo.Options{Logger: slog.New(b.logs)})
		defer repeatIn(b.t, client.Stream("stream"), "tick", rheo.Every(time.Hour), rheo.Event{})()
		defer b.repeat(rheo.Every(time.Hour))()
		late.stallFor(150 * time.Minute)
		passTime(140 * time.Minute)
		expectEqual(t, "log", b.loggedIDs(), []string{"tick 01:00:00Z", "tick 02:00:00Z"})
		b.trimAll()
		passTime(time.Hour)
		expectEqual(t, "log after retention", b.loggedIDs(), []string{"tick 03:00:00Z"})
		if warnings := strings.Join(b.logs.at(slog.LevelWarn, "count"), ""); !strings.Contains(warnings, "may have removed their events: 2") {
			b.t.Errorf("warnings: %q", warnings)
		}
	})
}

func TestRepeatGoesOnWithAShortRetention(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		defer b.repeat(rheo.Daily(2, 30, time.UTC))()
		defer b.repeat(rheo.Daily(2, 40, time.UTC))()
		var ids []string
		for range 200 {
			_, err := b.stream.Append(b.t.Context(), rheo.Event{ID: "other"})
			b.must(err)
			b.trimAll()
			passTime(time.Minute)
			ids = append(ids, b.loggedIDs()...)
		}
		expectEqual(t, "events", ids, []string{"tick 02:30:00Z", "tick 02:40:00Z"})
	})
}

func TestRepeatDoesNotBringBackAnErasedEvent(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		defer repeatIn(b.t, b.stream, "tick", rheo.Every(time.Hour), rheo.Event{Key: "alice"})()
		passTime(90 * time.Minute)
		_, err := b.stream.EraseKeys(b.t.Context(), "alice")
		b.must(err)
		passTime(time.Hour)
		expectEqual(t, "log", b.loggedIDs(), []string{"tick 02:00:00Z/f43eecdcf03bbea075cf2b14"})
	})
}

// Processes of earlier releases schedule each time with this ID, in the partition of the name.
func TestRepeatSharesItsTimesWithAScheduledEvent(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		stream, err := b.newProcessClient().EnsureStream(b.t.Context(), "partitioned", &rheo.StreamConfig{Partitions: 64})
		b.must(err)
		defer repeatIn(b.t, stream, "tick", rheo.Every(time.Hour), rheo.Event{})()
		for hour := 1; hour <= 3; hour++ {
			passTime(time.Hour)
			synctest.Wait()
			id := fmt.Sprintf("tick/2000-01-01T%02d:00:00Z", hour)
			scheduled, err := stream.Schedule(b.t.Context(), rheo.ScheduledEvent{At: time.Now(), Name: "tick", Event: rheo.Event{ID: id}})
			b.must(err)
			if scheduled[0].Sequence != int64(hour) {
				b.t.Errorf("%s would be appended again", id)
			}
		}
	})
}

// endlessBacklog is a store in which appending the due events does not end.
type endlessBacklog struct{ *countingScheduler }

func (endlessBacklog) AppendScheduled(ctx context.Context, _ string, _ []rheo.ScheduledEvent) (int, error) {
	<-ctx.Done()
	return 0, ctx.Err()
}

func TestOtherDueEventsDoNotDelayRepeat(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		b.schedule(b.stream, 0, "other")
		stream := rheo.New(endlessBacklog{b.scheduler}, nil).Stream("stream")
		defer repeatIn(b.t, stream, "tick", rheo.Every(2*time.Second), rheo.Event{})()
		passTime(4 * time.Second)
		expectEqual(t, "log", b.loggedIDs(), []string{"tick 00:00:02Z", "tick 00:00:04Z"})
	})
}

func TestTimesWithoutAZoneGetAWarning(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		b.repeat(rheo.Every(time.Hour))()
		b.repeat(rheo.Daily(9, 0, time.UTC))()
		expectEqual(t, "warnings", b.logs.at(slog.LevelWarn, ""), nil)
		b.repeat(nextFunc(func(t time.Time) time.Time { return rheo.Daily(9, 0, t.Location()).Next(t) }))()
		if warnings := b.logs.at(slog.LevelWarn, ""); len(warnings) != 1 || !strings.Contains(warnings[0], "so UTC is used") {
			b.t.Errorf("warnings: %q", warnings)
		}
	})
}
