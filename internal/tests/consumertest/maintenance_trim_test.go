package consumertest

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// slowTrimmer is a store as one process sees it. Each call of Trim takes a time.
type slowTrimmer struct {
	rheo.Store
	took  time.Duration
	trims atomic.Int64
}

func (s *slowTrimmer) Trim(ctx context.Context, r store.TrimRequest) (int64, error) {
	s.trims.Add(1)
	time.Sleep(s.took)
	return s.Store.Trim(ctx, r)
}

// limitedStream is a stream that keeps 100 events. Its group finishes each event without a handler.
type limitedStream struct {
	*testing.T
	store   rheo.Store
	stream  *rheo.Stream
	running sync.WaitGroup
}

func withLimitedStream(t *testing.T, test func(s *limitedStream)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &limitedStream{T: t, store: memstore.New(nil)}
		var err error
		s.stream, err = quietClient(s.store).EnsureStream(t.Context(), "stream", &rheo.StreamConfig{MaxEvents: 100})
		s.must(err)
		_, err = s.stream.EnsureGroup(t.Context(), "group", &rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"none"}}})
		s.must(err)
		t.Cleanup(s.running.Wait)
		test(s)
	})
}

func quietClient(s rheo.Store) *rheo.Client {
	return rheo.New(s, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
}

func (s *limitedStream) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// startProcess runs a consumer until ctx ends.
func (s *limitedStream) startProcess(ctx context.Context, trimTime time.Duration) (*rheo.Client, *slowTrimmer) {
	own := &slowTrimmer{Store: s.store, took: trimTime}
	client := inOwnProcess(quietClient(own))
	s.runConsumer(ctx, groupOf(client))
	return client, own
}

func (s *limitedStream) runConsumer(ctx context.Context, group *rheo.Group) {
	s.running.Go(func() {
		if err := rheo.NewConsumer(group, finishEvent, nil).Run(ctx); err != nil {
			s.Error(err)
		}
	})
}

// appendFor appends events for some seconds, and returns how many the stream has then.
func (s *limitedStream) appendFor(seconds, perSecond int) int64 {
	s.Helper()
	for range seconds {
		_, err := s.stream.Append(s.Context(), make([]rheo.Event, perSecond)...)
		s.must(err)
		time.Sleep(time.Second)
	}
	info, err := s.stream.Info(s.Context())
	s.must(err)
	return info.Events
}

// At its first pace, retention would remove 400 events a second.
func TestRetentionWorksHarderWhileItIsBehind(t *testing.T) {
	tier.SlowWithRace(t)
	withLimitedStream(t, func(s *limitedStream) {
		s.startProcess(s.Context(), 500*time.Millisecond)
		s.appendFor(30, 2000)
		events := s.appendFor(20, 2000)
		if events > 10_000 {
			s.Errorf("the stream has %d events", events)
		}
	})
}

func TestRetentionReportsItsBacklog(t *testing.T) {
	withLimitedStream(t, func(s *limitedStream) {
		client, _ := s.startProcess(s.Context(), 2*time.Second)
		time.Sleep(3500 * time.Millisecond) // until between two polls, and after the first turn
		s.appendFor(1, 5100)
		info, err := s.stream.Info(s.Context())
		if err != nil || info.Removable != 5000 {
			s.Errorf("%d events are removable, %v", info.Removable, err)
		}
		time.Sleep(25 * time.Second)
		if n := client.TrimBacklog()["stream"]; n == 0 {
			s.Errorf("there is no backlog")
		}
		time.Sleep(2 * time.Minute)
		if n, ok := client.TrimBacklog()["stream"]; n != 0 || !ok {
			s.Errorf("in the end, the backlog is %d, %v", n, ok)
		}
	})
}

func TestOneProcessRemovesOldEvents(t *testing.T) {
	withLimitedStream(t, func(s *limitedStream) {
		stores := make([]*slowTrimmer, 5)
		stops := make([]func(), len(stores))
		for i := range stores {
			ctx, stop := context.WithCancel(s.Context())
			s.Cleanup(stop)
			stops[i] = stop
			_, stores[i] = s.startProcess(ctx, 10*time.Millisecond)
			time.Sleep(1300 * time.Millisecond)
		}
		for round := range 2 {
			s.appendFor(70, 10)
			for _, own := range stores {
				own.trims.Store(0)
			}
			events := s.appendFor(120, 10)
			var working []int
			for i, own := range stores {
				if own.trims.Load() > 0 {
					working = append(working, i)
				}
			}
			if len(working) != 1 || events > 250 {
				s.Fatalf("in round %d, the processes %v remove events, and %d are left", round, working, events)
			}
			stops[working[0]]()
		}
	})
}

// A turn for each of the small streams takes 30 seconds in all.
func TestSmallStreamsDoNotHoldUpABusyOne(t *testing.T) {
	tier.Ordinary(t)
	withLimitedStream(t, func(s *limitedStream) {
		client, _ := s.startProcess(s.Context(), 500*time.Millisecond)
		small := make([]*rheo.Stream, 60)
		for i := range small {
			var err error
			small[i], err = client.EnsureStream(s.Context(), tenantName(i), &rheo.StreamConfig{MaxEvents: 1})
			s.must(err)
			group, err := small[i].EnsureGroup(s.Context(), "group", nil)
			s.must(err)
			s.runConsumer(s.Context(), group)
		}
		for round := range 12 {
			for _, stream := range small {
				_, err := stream.Append(s.Context(), rheo.Event{})
				s.must(err)
			}
			events := s.appendFor(10, 500)
			if round >= 8 && events > 7000 {
				s.Fatalf("the busy stream has %d events", events)
			}
		}
		s.appendFor(180, 500)
		for _, stream := range small {
			info, err := stream.Info(s.Context())
			if err != nil || info.Events != 1 {
				s.Errorf("%s has %d events, %v", stream.Name(), info.Events, err)
			}
		}
	})
}
