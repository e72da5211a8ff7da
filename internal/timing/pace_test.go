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

// noteFetches notes n fetches that have each asked for 20 events.
func noteFetches(pace *Pace, n, leased int, took time.Duration, report store.FetchReport) {
	for range n {
		pace.NoteFetch(Fetch{Wanted: 20, Leased: leased, Took: took}, &report)
	}
}

// The guarantees state the longest prefetch and the longest delay of an acknowledgement.
func TestPaceIsBounded(t *testing.T) {
	t.Parallel()
	var quick, slow Pace
	noteFetches(&quick, 2, 10, ms, store.FetchReport{HasBacklog: true})
	noteFetches(&slow, 10, 10, 10*time.Second, store.FetchReport{IsShared: true, Others: 19, HasBacklog: true})
	got := [...]time.Duration{quick.PrefetchTime(), slow.PrefetchTime(), slow.LingerTime(), slow.spacing}
	want := [...]time.Duration{250 * ms, 3 * time.Second, 1500 * ms, 15 * time.Second}
	if got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestLivePrefetchGrowsOnlyWhileFetchesAreFull(t *testing.T) {
	t.Parallel()
	var pace Pace
	for _, step := range []struct {
		leased int
		want   time.Duration
	}{{leased: 20, want: 340 * ms}, {leased: 10, want: 60 * ms}} {
		noteFetches(&pace, 40, step.leased, 60*ms, store.FetchReport{IsShared: true, Others: 12, IsCaughtUp: true})
		if got := pace.PrefetchTime(); got != step.want {
			t.Errorf("after fetches of %d events, the prefetch is %v, want %v", step.leased, got, step.want)
		}
	}
}

func TestSpacingHasJitter(t *testing.T) {
	t.Parallel()
	var pace Pace
	noteFetches(&pace, 2, 10, 60*ms, store.FetchReport{IsShared: true, Others: 12, IsCaughtUp: true})
	first := pace.ChooseSpacing()
	for range 100 {
		if pace.ChooseSpacing() != first {
			return
		}
	}
	t.Errorf("the spacing is always %v", first)
}

func TestSpacingEndsWhenAFetchMeetsNobody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, test := range []struct {
			name         string
			leased       int
			report       store.FetchReport
			wantCaughtUp bool
		}{
			{name: "an empty fetch, which counts no processes"},
			{name: "a fetch with events", leased: 1, report: store.FetchReport{IsCaughtUp: true}, wantCaughtUp: true},
			{name: "a fetch that skips events", report: store.FetchReport{Skipped: 1}, wantCaughtUp: true},
		} {
			var pace Pace
			noteFetches(&pace, 2, 10, 60*ms, store.FetchReport{IsShared: true, Others: 12, IsCaughtUp: true})
			noteFetches(&pace, 1, test.leased, 60*ms, test.report)
			if pace.IsCaughtUp() != test.wantCaughtUp {
				t.Errorf("after %s, the spacing is %v", test.name, pace.spacing)
			}
		}
	})
}

func TestBusyLedgerSpacesFetchesAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var pace Pace
		pace.NoteBusy(19, 3*time.Second)
		if pace.spacing != 6*time.Second {
			t.Errorf("the spacing is %v, want twice the time of the fetch", pace.spacing)
		}
		time.Sleep(2 * pace.spacing)
		if !pace.IsShared() {
			t.Error("the contention is forgotten before the next fetch can confirm it")
		}
	})
}

func TestWaitingKeysCountAsHotIfTheStoreCountsNoProcesses(t *testing.T) {
	t.Parallel()
	var pace Pace
	noteFetches(&pace, 2, 10, 60*ms, store.FetchReport{IsShared: true, IsNearEnd: true, KeyWaits: true})
	if got := pace.LingerTime(); got != 60*ms {
		t.Errorf("the settler lingers for %v, want one spacing", got)
	}
}

func TestPatienceFollowsThePrefetch(t *testing.T) {
	t.Parallel()
	for took, want := range map[time.Duration]time.Duration{ms: time.Second, 200 * ms: 2 * time.Second, time.Second: 3 * time.Second} {
		var pace Pace
		noteFetches(&pace, 2, 10, took, store.FetchReport{HasBacklog: true})
		if got := pace.ChoosePatience(); got != want {
			t.Errorf("with fetches of %v, the patience is %v, want %v", took, got, want)
		}
	}
}

func TestRecentTimeRisesQuicklyAndFallsSlowly(t *testing.T) {
	t.Parallel()
	var recent RecentTime
	for _, call := range []struct{ took, want time.Duration }{{100 * ms, 50 * ms}, {100 * ms, 100 * ms}, {20 * ms, 80 * ms}} {
		recent.Add(call.took)
		if recent.Estimate != call.want {
			t.Errorf("after a call of %v, the estimate is %v, want %v", call.took, recent.Estimate, call.want)
		}
	}
}

func TestRoundRobinGetsTheLongPrefetch(t *testing.T) {
	t.Parallel()
	var pace Pace
	pace.NoteFetch(Fetch{Wanted: 20, Leased: 20, Took: ms, IsRoundRobin: true}, &store.FetchReport{IsCaughtUp: true})
	if got := pace.PrefetchTime(); got != backlogPrefetch {
		t.Errorf("the prefetch is %v", got)
	}
}
