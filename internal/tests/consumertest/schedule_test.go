package consumertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

// countingScheduler counts how often processes look for due events, and fails on command.
type countingScheduler struct {
	*memstore.Store
	looks   atomic.Int64
	failure atomic.Pointer[error]
}

func (s *countingScheduler) NextScheduled(ctx context.Context, streams []string) (map[string]time.Time, time.Time, error) {
	s.looks.Add(1)
	if err := s.failure.Load(); err != nil {
		return nil, time.Time{}, *err
	}
	return s.Store.NextScheduled(ctx, streams)
}

// scheduleBed is a testbed whose store keeps scheduled events.
type scheduleBed struct {
	*testbed
	scheduler *countingScheduler
	stream    *rheo.Stream // of a process without consumers
}

func withScheduler(t *testing.T, test func(b *scheduleBed)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := &scheduleBed{testbed: &testbed{t: t, logs: &logRecords{}}, scheduler: &countingScheduler{Store: memstore.New(nil)}}
		b.stream = b.ensureGroup(b.newProcessClient(), "stream").Stream()
		b.group = groupOf(b.newProcessClient())
		test(b)
	})
}

func (b *scheduleBed) newProcessClient() *rheo.Client {
	return inOwnProcess(rheo.New(b.scheduler, &rheo.Options{Logger: slog.New(b.logs)}))
}

func (b *scheduleBed) ensureGroup(client *rheo.Client, streamName string) *rheo.Group {
	stream, err := client.EnsureStream(b.t.Context(), streamName, nil)
	b.must(err)
	group, err := stream.EnsureGroup(b.t.Context(), "group", &rheo.GroupConfig{Ordering: rheo.OrderingNone})
	b.must(err)
	return group
}

func (b *scheduleBed) schedule(in *rheo.Stream, delay time.Duration, id string) {
	_, err := in.Schedule(b.t.Context(), rheo.ScheduledEvent{At: time.Now().Add(delay), Event: rheo.Event{ID: id}})
	b.must(err)
}

func (b *scheduleBed) loggedIDs() (ids []string) {
	synctest.Wait()
	for e, err := range b.stream.Query(b.t.Context(), rheo.Filter{}, nil) {
		b.must(err)
		ids = append(ids, strings.Replace(e.ID, "/2000-01-01T", " ", 1))
	}
	return ids
}

func succeed(context.Context, *rheo.Delivery) error { return nil }

func TestConsumerAppendsEventsWhenTheyAreDue(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		calls := newCalls()
		defer b.start(calls.of(succeed), nil).stop()
		b.schedule(b.stream, 90*time.Second+300*time.Millisecond, "from another process")
		passTime(time.Minute + 500*time.Millisecond)
		b.schedule(b.group.Stream(), 200*time.Millisecond, "soon, from this process")
		passTime(time.Minute)
		expectEqual(t, "calls", calls.list(), []call{
			{"soon, from this process", 1, time.Minute + 700*time.Millisecond}, {"from another process", 1, 90*time.Second + 300*time.Millisecond},
		})
	})
}

func TestIdleProcessLooksForDueEventsOnceASecond(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		client := b.newProcessClient()
		for i := range 20 {
			group := b.ensureGroup(client, fmt.Sprint("stream-", i))
			b.schedule(group.Stream(), time.Hour, "later")
			b.t.Cleanup(b.run(rheo.NewConsumer(group, succeed, nil)).stop)
		}
		passTime(time.Minute - time.Millisecond)
		if n := b.scheduler.looks.Load(); n != 60 {
			t.Errorf("it has looked %d times in a minute, want 60", n)
		}
	})
}

func TestFailureToAppendDueEventsIsLoggedOnce(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		b.schedule(b.stream, 0, "a")
		b.scheduler.failure.Store(&rheo.ErrRefused)
		defer b.start(succeed, nil).stop()
		passTime(time.Minute)
		b.scheduler.failure.Store(nil)
		passTime(time.Second)
		expectEqual(t, "log", b.loggedIDs(), []string{"a"})
		expectEqual(t, "warnings", b.logs.at(slog.LevelWarn, ""), []string{"cannot append scheduled events; trying again every second"})
	})
}

func TestScheduledEventWithATakenIDIsReported(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		b.schedule(b.stream, 0, "a")
		_, err := b.stream.Append(b.t.Context(), rheo.Event{ID: "a", Type: "other"})
		b.must(err)
		_, err = b.stream.AppendDue(b.t.Context())
		b.must(err)
		if warnings := b.logs.at(slog.LevelWarn, "event"); len(warnings) != 1 || !strings.HasSuffix(warnings[0], ": a") {
			t.Errorf("warnings: %q", warnings)
		}
	})
}

func TestScheduleRefusesBadInput(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		now := time.Now()
		for want, e := range map[string]rheo.ScheduledEvent{
			"time is missing":         {},
			"must not be before 1970": {At: time.Unix(-1, 0)},
			"at most 10 years ahead":  {At: now.AddDate(10, 0, 1)},
			"name holds U+000A":       {At: now, Name: "a\n"},
			"payload must be JSON":    {At: now, Event: rheo.Event{Payload: []byte("{")}},
		} {
			_, err := b.stream.Schedule(b.t.Context(), rheo.ScheduledEvent{At: now}, e)
			if !errors.Is(err, rheo.ErrInvalid) || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "event 2 of 2") {
				t.Errorf("got %v, want %q", err, want)
			}
		}
		if _, err := b.stream.Cancel(b.t.Context(), "key", ""); !errors.Is(err, rheo.ErrInvalid) {
			t.Errorf("Cancel without a name: %v", err)
		}
		if info, err := b.stream.ScheduleInfo(b.t.Context()); err != nil || info.Waiting != 0 {
			t.Errorf("%d events wait: %v", info.Waiting, err)
		}
	})
}

func TestStoreWithoutSchedulerStoresNothing(t *testing.T) {
	withPlainStore(t, func(b *testbed) {
		stream, ctx := b.group.Stream(), b.t.Context()
		_, scheduleErr := stream.Schedule(ctx, rheo.ScheduledEvent{At: time.Now().Add(time.Hour)})
		_, cancelErr := stream.Cancel(ctx, "", "a")
		_, listErr := rheo.Collect(stream.Scheduled(ctx, rheo.Filter{}))
		for _, err := range []error{scheduleErr, cancelErr, listErr, stream.Repeat(ctx, "tick", rheo.Every(time.Hour), rheo.Event{})} {
			if !errors.Is(err, rheo.ErrUnsupported) {
				t.Errorf("got %v, want ErrUnsupported", err)
			}
		}
		b.expectLag(0)
	})
}
