package consumertest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

// pendingCounter counts the open events that a process lists.
type pendingCounter struct {
	rheo.Store
	listed atomic.Int64
}

func (s *pendingCounter) Unwrap() rheo.Store { return s.Store }

func (s *pendingCounter) Pending(ctx context.Context, r store.PendingRequest) ([]store.PendingEvent, error) {
	page, err := s.Store.Pending(ctx, r)
	s.listed.Add(int64(len(page)))
	return page, err
}

// startWithPause runs a group whose key "paused" is paused.
func (s *limitedStream) startWithPause() (*rheo.Group, *pendingCounter) {
	own := &pendingCounter{Store: s.store}
	group, err := quietClient(own).Stream("stream").EnsureGroup(s.Context(), "mailer", &rheo.GroupConfig{Ordering: rheo.OrderingNone})
	s.must(err)
	s.must(s.stream.Group("group").Delete(s.Context()))
	s.must(group.PauseKey(s.Context(), "paused", "has not paid", time.Time{}))
	s.runConsumer(s.Context(), group)
	return group, own
}

// appendWithPaused appends n events. One in every so many has the key "paused".
func (s *limitedStream) appendWithPaused(n, every int) {
	events := make([]rheo.Event, n)
	for i := range events {
		events[i].Key = fmt.Sprint("customer-", i%50)
		if i%every == 0 {
			events[i].Key = "paused"
		}
	}
	_, err := s.stream.Append(s.Context(), events...)
	s.must(err)
}

func (s *limitedStream) info() rheo.StreamInfo {
	info, err := s.stream.Info(s.Context())
	s.must(err)
	return info
}

func TestPausedKeyDoesNotStopRetention(t *testing.T) {
	tier.Ordinary(t)
	withLimitedStream(t, func(s *limitedStream) {
		group, _ := s.startWithPause()
		for range 25 {
			s.appendWithPaused(2000, 20)
			time.Sleep(10 * time.Second)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if info := s.info(); info.Events != 100 || info.Kept != 2495 || info.Overdue != 0 {
			s.Errorf("during the pause: %+v", info)
		}
		s.must(group.ResumeKey(s.Context(), "paused"))
		time.Sleep(6 * time.Minute)
		synctest.Wait()
		described, err := group.Info(s.Context())
		s.must(err)
		if info := s.info(); info.Kept != 0 || described.Unfinished+described.Missed > 0 {
			s.Errorf("in the idle stream after the pause: %+v, %+v", info, described)
		}
	})
}

func TestTrimmerListsABacklogSeldom(t *testing.T) {
	tier.Ordinary(t)
	withLimitedStream(t, func(s *limitedStream) {
		_, own := s.startWithPause()
		for range 5 {
			s.appendWithPaused(10_000, 2)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		own.listed.Store(0)
		const seconds = 600
		for range seconds / 5 {
			s.appendWithPaused(2, 2)
			time.Sleep(5 * time.Second)
		}
		if listed := own.listed.Load(); listed > 110*seconds {
			s.Errorf("the trimmer has listed %d events in %d seconds", listed, seconds)
		}
		if info := s.info(); info.Kept != 0 || info.HeldBy != "mailer" {
			s.Errorf("%+v", info)
		}
	})
}

// leaveOpen lets a group handle all events. It leaves those open for which isOpen is true.
func (s *limitedStream) leaveOpen(group string, isOpen func(sequence int64) bool) {
	_, err := s.stream.EnsureGroup(s.Context(), group, &rheo.GroupConfig{Ordering: rheo.OrderingNone})
	s.must(err)
	for {
		deliveries, report, err := s.store.Fetch(s.Context(), store.FetchRequest{Stream: "stream", Group: group, Max: 5000, LeaseDuration: time.Minute})
		s.must(err)
		if len(deliveries) == 0 && report.Skipped == 0 {
			return
		}
		r := store.SettleRequest{Stream: "stream", Group: group}
		for _, d := range deliveries {
			settlement := store.Settlement{Lease: d.Lease, Outcome: store.Acknowledge}
			if isOpen(d.Sequence) {
				settlement = store.Settlement{Lease: d.Lease, Outcome: store.Retry, Delay: time.Hour}
			}
			r.Settlements = append(r.Settlements, settlement)
		}
		_, err = s.store.Settle(s.Context(), r)
		s.must(err)
	}
}

func TestTrimPassesABurstThatIsLongerThanAList(t *testing.T) {
	tier.Ordinary(t)
	withLimitedStream(t, func(s *limitedStream) {
		const burst = store.MaxBatch + 500
		s.must(s.stream.Group("group").Delete(s.Context()))
		for range 11 {
			_, err := s.stream.Append(s.Context(), make([]rheo.Event, store.MaxBatch)...)
			s.must(err)
		}
		s.leaveOpen("mailer", func(sequence int64) bool { return sequence <= burst })
		if info := s.info(); info.Overdue != 0 || info.Removable != info.Events-100 {
			s.Errorf("before the trim: %+v", info)
		}
		_, err := s.stream.Trim(s.Context())
		s.must(err)
		if info := s.info(); info.Events != 100 || info.Kept != burst {
			s.Errorf("after the trim: %+v", info)
		}
	})
}

// Two groups have open events in stretches of random density. A trim must copy at most a tenth of each stretch that leads up to its end, and no
// later end may be as good.
func TestTrimCopiesAtMostOneEventInTen(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for seed := range uint64(30) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			withLimitedStream(t, func(s *limitedStream) {
				const events = 2600
				rng := rand.New(rand.NewPCG(seed, 0))
				s.must(s.stream.Group("group").Delete(s.Context()))
				_, err := s.stream.Append(s.Context(), make([]rheo.Event, events)...)
				s.must(err)
				isOpen := make([]bool, events+1)
				densities := []float64{0, 0, 0.01, 0.04, 0.06, 0.3}
				for _, group := range []string{"a", "b"} {
					density := 0.0
					s.leaveOpen(group, func(sequence int64) bool {
						if sequence%200 == 1 {
							density = densities[rng.IntN(len(densities))]
						}
						staysOpen := rng.Float64() < density
						isOpen[sequence] = isOpen[sequence] || staysOpen
						return staysOpen
					})
				}
				removed, err := s.stream.Trim(s.Context())
				s.must(err)
				copies := int64(0)
				for sequence := removed; sequence > 0; sequence-- {
					if isOpen[sequence] {
						copies++
					}
					if 10*copies > removed-sequence+1 {
						s.Fatalf("it has copied %d of the events %d to %d", copies, sequence, removed)
					}
				}
				if info := s.info(); info.Kept != copies || info.Removable != 0 {
					s.Errorf("%d open events were removed: %+v", copies, info)
				}
				open := 0
				for i, staysOpen := range isOpen[removed+1 : events-100+1] {
					if staysOpen {
						open++
					}
					if 10*open <= i+1 {
						s.Fatalf("it has stopped at %d, but only %d of the next %d events are open", removed, open, i+1)
					}
				}
			})
		})
	}
}
