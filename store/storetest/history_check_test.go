package storetest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// problemList collects the problems that a check reports, instead of failing the test.
type problemList struct {
	*testing.T
	problems []string
}

func (*problemList) Logf(string, ...any) {}

func (p *problemList) Fatalf(format string, args ...any) {
	p.problems = append(p.problems, fmt.Sprintf(format, args...))
}

// callAt returns the span of a call at a logical time. The clock advances by a minute with each step.
func callAt(step int64) span {
	now := NewClock().Now().Add(time.Duration(step) * time.Minute)
	return span{from: step, to: step + 1, began: now, ended: now}
}

// stalledAt returns the span of a call that lasts as long as a lease.
func stalledAt(step int64) span {
	s := callAt(step)
	s.ended = s.began.Add(leaseDuration)
	return s
}

// deliveryAt returns a delivery from partition 0 whose lease expires before the next call.
func deliveryAt(step, sequence int64, isAlone bool) *recordedDelivery {
	fetch := callAt(step)
	d := &rheo.Delivery{Attempt: 1}
	d.Sequence = sequence
	d.Lease = store.Lease{ID: fmt.Sprint(step), ExpiresAt: fetch.began.Add(time.Second), Alone: isAlone}
	return &recordedDelivery{Delivery: d, fetch: fetch, leasedAt: fetch.began}
}

// otherCalls are the calls in a history besides those that delivered an event.
type otherCalls struct {
	fetches []recordedFetch
	replays []recordedReplay
}

// newCheck returns a check of a group with order per partition, whose only partition has two events. The first event
// is appended at the logical time 4.
func newCheck(problems *problemList, others otherCalls, deliveries ...*recordedDelivery) *historyCheck {
	h := &history{subject: &subject{reporter: problems}, logs: [][]string{{"first", "second"}}}
	h.appends = []recordedAppend{{span: callAt(4), stored: []rheo.Event{{Sequence: 1}}}}
	config := rheo.GroupConfig{MaxAttempts: 3, Ordering: rheo.OrderingPartition}
	g := &groupHistory{config: config, fetches: slices.Clone(others.fetches), replays: others.replays}
	c := &historyCheck{history: h, groupHistory: g, byEvent: make(map[place][]*recordedDelivery)}
	for _, d := range deliveries {
		c.byEvent[placeOf(d)] = append(c.byEvent[placeOf(d)], d)
		g.fetches = append(g.fetches, recordedFetch{span: d.fetch})
	}
	return c
}

// Each history lacks one expired lease, which only a fetch that withheld the event can supply.
func TestWithheldFetchesExplainOnlyTheirLeases(t *testing.T) {
	histories := map[string]func(*problemList, otherCalls){
		"an earlier event was not finished": func(problems *problemList, others otherCalls) {
			second := deliveryAt(50, 2, false)
			c := newCheck(problems, others, deliveryAt(10, 1, false), deliveryAt(30, 1, true), deliveryAt(40, 1, true), second)
			c.checkOrder(placeOf(second), c.byEvent[placeOf(second)])
		},
		"the event is a dead letter with 9 strikes": func(problems *problemList, others otherCalls) {
			c := newCheck(problems, others, deliveryAt(10, 1, false), deliveryAt(30, 1, true), deliveryAt(40, 1, true))
			c.dead = []store.DeadRange{{Range: store.Range{From: 1, To: 1}}}
			c.checkLastAttempt(c.byEvent[place{0, 1}], rheo.DeadLetter{}, true)
		},
		"a call was refused although the lease was valid": func(problems *problemList, others otherCalls) {
			first := deliveryAt(10, 1, false)
			first.settles = []recordedSettle{{span: callAt(50), err: rheo.ErrStaleLease}}
			c := newCheck(problems, others, first)
			c.checkLeaseUses(first, c.byEvent[placeOf(first)])
		},
	}
	replayAt := func(step int64) []recordedReplay {
		return []recordedReplay{{span: callAt(step), selects: func(int, int64) bool { return false }}}
	}
	elsewhere := store.FetchRequest{Partitions: []int{1}}
	fetches := []struct {
		name        string
		fetch       recordedFetch
		replays     []recordedReplay
		isExplained bool
	}{
		{name: "stalled", fetch: recordedFetch{span: stalledAt(20), hasSkipped: true}, isExplained: true},
		{name: "during a replay", fetch: recordedFetch{span: callAt(20), hasSkipped: true}, replays: replayAt(20), isExplained: true},
		{name: "after a replay", fetch: recordedFetch{span: callAt(20), hasSkipped: true}, replays: replayAt(15)},
		{name: "quick", fetch: recordedFetch{span: callAt(20), hasSkipped: true}},
		{name: "skipped nothing", fetch: recordedFetch{span: stalledAt(20)}},
		{name: "before the append", fetch: recordedFetch{span: stalledAt(1), hasSkipped: true}},
		{name: "in another partition", fetch: recordedFetch{span: stalledAt(20), request: elsewhere, hasSkipped: true}},
	}
	for problem, check := range histories {
		for _, f := range fetches {
			t.Run(problem+"/"+f.name, func(t *testing.T) {
				list := &problemList{T: t}
				check(list, otherCalls{fetches: []recordedFetch{f.fetch}, replays: f.replays})
				reported := strings.Join(list.problems, "\n")
				if f.isExplained && reported != "" {
					t.Errorf("the check reports %q, want nothing", reported)
				}
				if !f.isExplained && !strings.Contains(reported, problem) {
					t.Errorf("the check reports %q, want %q", reported, problem)
				}
			})
		}
	}
}

func TestWithheldFetchesAddStrikesSinceLastRetry(t *testing.T) {
	withholdAt := func(step int64, isAlone bool) recordedFetch {
		return recordedFetch{span: stalledAt(step), request: store.FetchRequest{Alone: isAlone}, hasSkipped: true}
	}
	retried := deliveryAt(20, 1, false)
	retried.settles = []recordedSettle{{span: callAt(30), Settlement: store.Settlement{Outcome: store.Retry}}}
	others := otherCalls{fetches: []recordedFetch{withholdAt(10, false), withholdAt(40, false), withholdAt(50, true)}}
	c := newCheck(&problemList{T: t}, others, retried)
	for until, want := range map[int64]int{5: 0, 15: 1, 35: 0, 45: 1, 55: 5} {
		got := c.maxStrikes([]*recordedDelivery{retried}, until)
		if got != want {
			t.Errorf("at the logical time %d, the event may have %d strikes, want %d", until, got, want)
		}
	}
}
