package chaostest_test

import (
	"cmp"
	"slices"
	"testing"
	"time"
)

// The campaign with all features also has a MaxConcurrent. Its journals show how many handlers have run at once.

const (
	maxConcurrent = 6
	// featureCallTime makes calls overlap. Without the limit, each process would run ten at once.
	featureCallTime = 3 * time.Millisecond
)

// callSpan has the beginning and the end of a call, in microseconds.
type callSpan struct{ from, to int64 }

// listCalls returns the successful calls in the journal of one process. It leaves out those that took most of a lease:
// their process was frozen, and no limit can stop such a call.
func listCalls(journal []entry, lease time.Duration) (calls []callSpan) {
	beganAt := make(map[uint32]int64)
	for _, e := range journal {
		switch {
		case e.What == began:
			beganAt[e.Sequence] = e.At
		case e.What == succeeded && e.At-beganAt[e.Sequence] < lease.Microseconds()/2:
			calls = append(calls, callSpan{beganAt[e.Sequence], e.At})
		}
	}
	return calls
}

func countMostAtOnce(calls []callSpan) (most int) {
	slices.SortFunc(calls, func(a, b callSpan) int { return cmp.Compare(a.from, b.from) })
	var running []callSpan
	for _, call := range calls {
		running = slices.DeleteFunc(running, func(other callSpan) bool { return other.to <= call.from })
		running = append(running, call)
		most = max(most, len(running))
	}
	return most
}

func TestJudgeCountsCallsAtOnce(t *testing.T) {
	t.Parallel()
	var calls []callSpan
	for _, span := range []callSpan{{20, 30}, {10, 20}, {15, 25}, {1, 2_000_000}} {
		journal := []entry{{What: began, At: span.from}, {What: succeeded, At: span.to}}
		calls = append(calls, listCalls(journal, time.Second)...)
	}
	if most := countMostAtOnce(calls); most != 2 {
		t.Errorf("%d calls at once, want 2", most)
	}
}
