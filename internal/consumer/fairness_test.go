package consumer

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

func TestOnlyBacklogsOfKeysNeedRoundRobin(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		keys, distinctEvents, wanted, fetched int
		report                                store.FetchReport
		want                                  bool
	}{
		"fifty imports":               {keys: 50, distinctEvents: 1000, wanted: 10, fetched: 10, want: true},
		"two events per key":          {keys: 500, distinctEvents: 1000, wanted: 10, fetched: 10},
		"fifty jobs in many steps":    {keys: 50, distinctEvents: 50, wanted: 10, fetched: 10},
		"a consumer that keeps up":    {keys: 50, distinctEvents: 1000, wanted: 10, fetched: 9},
		"imports with a slow key":     {keys: 50, distinctEvents: 1000, wanted: 10, fetched: 9, report: store.FetchReport{Skipped: 1}, want: true},
		"live events with a filter":   {keys: 50, distinctEvents: 1000, wanted: 10, fetched: 9, report: store.FetchReport{Skipped: 1, LeavesNothing: true}},
		"very fast handlers":          {keys: 50, distinctEvents: 1000, wanted: 200, fetched: 200},
		"two processes on one ledger": {keys: 50, distinctEvents: 1000, wanted: 10, fetched: 10, report: store.FetchReport{Others: 1}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var backlogs keyBacklogs
			var batches [][]*lease.Lease
			for i := range 1000 {
				l := &lease.Lease{Key: fmt.Sprint(i % test.keys)}
				l.Event.Sequence = int64(1 + i%test.distinctEvents)
				batches = append(batches, []*lease.Lease{l})
				if len(batches) == test.fetched { // there are ten fetches per second, and each takes 10 ms
					time.Sleep(100 * time.Millisecond)
					began := time.Now().Add(-10 * time.Millisecond)
					backlogs.noteFetch(began, test.wanted, &fetchResult{batches: batches, report: test.report})
					batches = nil
				}
			}
			if backlogs.needRoundRobin != test.want {
				t.Errorf("%s: got %v, want %v", name, backlogs.needRoundRobin, test.want)
			}
		})
	}
}

func TestRoundRobinNeedsEnoughEventsOfFewEnoughKeys(t *testing.T) {
	t.Parallel()
	for keys, events := range map[int]int{2: minBacklogEvents - 1, 1_000_000: 2 * maxBacklogKeys} {
		synctest.Test(t, func(t *testing.T) {
			var backlogs keyBacklogs
			for i := range events {
				l := &lease.Lease{Key: fmt.Sprint(i % keys)}
				l.Event.Sequence = int64(1 + i)
				backlogs.noteFetch(time.Now(), 1, &fetchResult{batches: [][]*lease.Lease{{l}}})
			}
			if backlogs.needRoundRobin || len(backlogs.keys) > maxBacklogKeys+1 {
				t.Errorf("after %d events, round-robin is %v, and it remembers %d keys", events, backlogs.needRoundRobin, len(backlogs.keys))
			}
		})
	}
}
