package selective

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo/store"
)

// unwantedLog has one partition, whose events match no filter.
type unwantedLog struct {
	notifications       chan struct{}
	end                 atomic.Int64
	endReads, pageReads atomic.Int64
}

func (l *unwantedLog) WatchStream() (notifications <-chan struct{}, stop func()) {
	return l.notifications, func() {}
}

func (l *unwantedLog) ReadEnds(context.Context) ([]int64, error) {
	l.endReads.Add(1)
	return []int64{l.end.Load()}, nil
}

func (l *unwantedLog) ReadPage(_ context.Context, _ int, after int64, limit int) (Page, error) {
	l.pageReads.Add(1)
	last := max(min(l.end.Load(), after+int64(limit)), after)
	return Page{Matches: func([]store.Predicate) bool { return false }, Last: last, IsFull: last-after == int64(limit)}, nil
}

// grow moves the end of the log, and sends a notification.
func (l *unwantedLog) grow(events int64) {
	l.end.Add(events)
	select {
	case l.notifications <- struct{}{}:
	default:
	}
}

var someFilter = make([]store.Predicate, 1)

// withSubscription runs a test with one of a stream's two groups, which has just skipped 50 events and begun a fetch.
func withSubscription(t *testing.T, test func(s *Subscription, log *unwantedLog)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		var streams Streams
		log := &unwantedLog{notifications: make(chan struct{}, 1)}
		log.end.Store(50)
		defer streams.Subscribe("stream", log, nil).Close()
		s := streams.Subscribe("stream", log, nil)
		defer s.Close()
		s.EndFetch(0, &store.FetchReport{Skipped: 50})
		s.BeginFetch(t.Context(), someFilter)
		time.Sleep(readPause) // the reader wakes all groups when it starts
		s.BeginFetch(t.Context(), someFilter)
		if s.WantsNotifications() {
			t.Fatal("the group does not rely on the reader")
		}
		test(s, log)
	})
}

func TestEventsOfABusyStreamShareReads(t *testing.T) {
	t.Parallel()
	withSubscription(t, func(_ *Subscription, log *unwantedLog) {
		for range 500 {
			log.grow(1)
			time.Sleep(time.Millisecond)
		}
		if reads := log.endReads.Load() + log.pageReads.Load(); reads > 30 {
			t.Errorf("%d reads for 500 events, want one every 20 ms", reads)
		}
	})
}

func TestGroupIsWokenIfTheReaderCannotFollow(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		pause             time.Duration
		growth, wantPages int64
	}{
		"a burst":                 {growth: 10 * pageSize, wantPages: 1},
		"a burst after a pause":   {pause: checkInterval, growth: 10 * pageSize},
		"a failover loses events": {pause: checkInterval, growth: -10},
	} {
		withSubscription(t, func(s *Subscription, log *unwantedLog) {
			time.Sleep(test.pause)
			log.grow(test.growth)
			synctest.Wait()
			if !s.WantsNotifications() || log.pageReads.Load() != test.wantPages {
				t.Errorf("%s: woken is %v after %d pages", name, s.WantsNotifications(), log.pageReads.Load())
			}
		})
	}
}

func TestGroupThatHasLeftAnEventWantsNotifications(t *testing.T) {
	t.Parallel()
	withSubscription(t, func(s *Subscription, _ *unwantedLog) {
		s.EndFetch(0, &store.FetchReport{KeyWaits: true})
		if !s.WantsNotifications() {
			t.Error("the group ignores the notification that the key is free")
		}
	})
}

func TestGroupLeavesTheReaderWhenItWantsMoreEvents(t *testing.T) {
	t.Parallel()
	withSubscription(t, func(s *Subscription, _ *unwantedLog) {
		s.EndFetch(0, &store.FetchReport{Skipped: 1_000_000})
		s.EndFetch(30, &store.FetchReport{})
		s.BeginFetch(t.Context(), someFilter)
		if !s.WantsNotifications() {
			t.Error("the group's events still wait for the shared read")
		}
	})
}
