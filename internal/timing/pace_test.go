package timing

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo/store"
)

const ms = time.Millisecond

// Each fetch takes 60 ms.
func TestPaceFollowsTheReport(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name                                         string
		report                                       store.FetchReport
		spacing, prefetch, linger, lingerWithHotKeys time.Duration
	}{
		{"no contention", store.FetchReport{}, 0, 100 * ms, 0, 0},
		{"ledger with a backlog", store.FetchReport{IsShared: true, Others: 12, HasBacklog: true}, 0, 360 * ms, 720 * ms, 720 * ms},
		{"ledger without one", store.FetchReport{IsShared: true, Others: 12, IsCaughtUp: true}, 180 * ms, 60 * ms, 720 * ms, 180 * ms},
		{"order per key", store.FetchReport{IsShared: true, Others: 9, IsCaughtUp: true, Ordering: "key"}, 180 * ms, 60 * ms, 720 * ms, 180 * ms},
		{"only shared", store.FetchReport{IsShared: true}, 0, 300 * ms, 240 * ms, 240 * ms},
		{"only shared, near the end", store.FetchReport{IsShared: true, IsNearEnd: true}, 60 * ms, 60 * ms, 240 * ms, 60 * ms},
		{"rows, far behind", store.FetchReport{HasBacklog: true}, 0, 300 * ms, 0, 0},
		{"rows, caught up", store.FetchReport{IsCaughtUp: true}, 0, 20 * ms, 0, 0},
	} {
		var pace Pace
		for range 2 { // a single call counts half
			pace.NoteFetch(Fetch{Wanted: 20, Leased: 10, Took: 60 * ms}, &test.report)
		}
		linger := pace.LingerTime()
		test.report.HasHotKeys = true
		pace.NoteFetch(Fetch{Wanted: 20, Leased: 10, Took: 60 * ms}, &test.report)
		got := [...]time.Duration{pace.PrefetchTime(), linger, pace.LingerTime()}
		if want := [...]time.Duration{test.prefetch, test.linger, test.lingerWithHotKeys}; got != want {
			t.Errorf("%s: got %v, want %v", test.name, got, want)
		}
		if spacing := pace.ChooseSpacing(); spacing < test.spacing/2 || spacing > test.spacing*3/2 {
			t.Errorf("%s: the spacing is %v, want about %v", test.name, spacing, test.spacing)
		}
	}
}

func TestTransactionsSpaceOnlyLiveFetchesFurther(t *testing.T) {
	t.Parallel()
	for hasBacklog, want := range map[bool]time.Duration{false: 270 * ms, true: 180 * ms} {
		var pace Pace
		pace.NoteAckInTx()
		report := store.FetchReport{IsShared: true, Others: 9, HasBacklog: hasBacklog, IsCaughtUp: !hasBacklog, Ordering: "key"}
		for range 2 { // a single call counts half
			pace.NoteFetch(Fetch{Wanted: 20, Leased: 10, Took: 60 * ms}, &report)
		}
		if pace.spacing != want {
			t.Errorf("backlog %v: the spacing is %v, want %v", hasBacklog, pace.spacing, want)
		}
	}
}

func TestSpacingAfterAStall(t *testing.T) {
	t.Parallel()
	var pace Pace
	report := store.FetchReport{IsShared: true, Others: 19, IsCaughtUp: true}
	for _, fetch := range []struct{ took, mostSpacing time.Duration }{{10 * ms, 100 * ms}, {5000 * ms, 1200 * ms}, {10 * ms, 200 * ms}} {
		pace.NoteFetch(Fetch{Wanted: 20, Leased: 10, Took: fetch.took}, &report)
		if spacing := pace.ChooseSpacing(); spacing > fetch.mostSpacing {
			t.Errorf("after a fetch of %v, the spacing is %v", fetch.took, spacing)
		}
	}
}

func TestSpacingEndsWhenTheOthersAreGone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var pace Pace
		pace.NoteFetch(Fetch{Wanted: 20, Leased: 10, Took: 60 * ms}, &store.FetchReport{IsShared: true, Others: 19, IsCaughtUp: true})
		time.Sleep(time.Minute)
		pace.NoteFetch(Fetch{Wanted: 20, Leased: 0, Took: ms}, &store.FetchReport{})
		if spacing := pace.ChooseSpacing(); spacing > 0 {
			t.Errorf("the spacing is %v", spacing)
		}
	})
}
