package semaphore

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/rates"
)

const start = rates.Time(1_800_000_000_000_000)

// newDemand returns a holder with a backlog.
func newDemand(number, limit, capacity int) Demand {
	return Demand{
		ID: fmt.Sprintf("%010d", number), Limit: limit, Lease: time.Hour, Turn: 3 * time.Second,
		Capacity: capacity, Wanted: min(capacity, limit), ShortSince: start,
	}
}

func TestRandomHoldersKeepTheLimit(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		limit := 1 + random.IntN(25)
		shares := make([]Share, 1+random.IntN(20))
		running := make([]int, len(shares))
		mostSlow := CountForSlow(limit)
		allKnowFailing := seed%2 == 0
		if allKnowFailing {
			mostSlow = CountForFailing(limit)
		}
		var table Table
		for step := range 200 {
			i := random.IntN(len(shares))
			d := newDemand(i, limit, 1+i)
			d.Wanted = random.IntN(d.Capacity + 1)
			d.Running = random.IntN(max(shares[i].Places, running[i]) + 1)
			d.Used = d.Running
			d.Pinned = random.IntN(d.Running + 1)
			d.KnowsSlow = random.IntN(2) == 0
			d.KnowsFailing = allKnowFailing || random.IntN(2) == 0
			d.ShortSince = rates.Time(random.IntN(3))
			running[i] = d.Running
			shares[i], _ = table.Update(&d, start.Add(time.Duration(step)*time.Second))

			var calls, slow int
			for i, share := range shares {
				calls += max(share.Places, running[i])
				slow += max(share.ForSlow, 0)
			}
			if calls > limit || slow > mostSlow || shares[i].ForSlow < 0 {
				t.Fatalf("seed %d: %d calls may run, %d of them slow, under the limit %d: %+v", seed, calls, slow, limit, table)
			}
		}
	}
}

func TestBusyHoldersGetEvenShares(t *testing.T) {
	t.Parallel()
	var table Table
	got := make([]int, 3)
	for step := range 60 {
		d := newDemand(step%3, 5, 10)
		share, isChanged := table.Update(&d, start.Add(time.Duration(step)*time.Second/2))
		got[step%3] = share.Places
		if isChanged && step >= 30 {
			t.Fatalf("the table still changes at step %d: %+v", step, table)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, []int{1, 2, 2}) {
		t.Errorf("the shares are %v", got)
	}
}

func TestReserveIsRoundedUpOnlyWhileCallsFail(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ limit, holders, capacity, forSlow, forFailing int }{
		{limit: 3, holders: 1, capacity: 10, forSlow: 3, forFailing: 2},
		{limit: 15, holders: 2, capacity: 20, forSlow: 14, forFailing: 13},
		{limit: 12, holders: 3, capacity: 4, forSlow: 11, forFailing: 9},
	} {
		for knowsFailing, want := range map[bool]int{false: test.forSlow, true: test.forFailing} {
			var table Table
			for step := range 120 {
				d := newDemand(step%test.holders, test.limit, test.capacity)
				d.KnowsSlow = true
				d.KnowsFailing = knowsFailing
				table.Update(&d, start.Add(time.Duration(step)*time.Second))
			}
			got := 0
			for _, h := range table.Holders {
				got += h.ForSlow
			}
			if got != want {
				t.Errorf("%+v, failing %v: %d slots are not reserved", test, knowsFailing, got)
			}
		}
	}
}

// Each holder has one place that slow events may not use, as after the limit was lowered.
func TestEachHolderGetsAPlaceForSlowEvents(t *testing.T) {
	t.Parallel()
	for _, capacity := range []int{1, 2, 10} {
		var table Table
		for number := range 3 {
			table.Holders = append(table.Holders, Holder{ID: newDemand(number, 0, 0).ID, Places: 1, Expires: 2 * start})
		}
		hadPlace := make([]bool, 3)
		for step := range 60 {
			d := newDemand(step%3, 3, capacity)
			d.KnowsSlow = true
			d.KnowsFailing = true
			share, _ := table.Update(&d, start.Add(time.Duration(step)*time.Second))
			hadPlace[step%3] = hadPlace[step%3] || share.ForSlow > 0
		}
		if slices.Contains(hadPlace, false) {
			t.Errorf("capacity %d: %v", capacity, hadPlace)
		}
	}
}

func encodeFullTable(t *testing.T) []byte {
	t.Helper()
	table := Table{Request: Request{ID: "0123456789", Has: 1000, Since: start, Expires: 2 * start}, NextTurn: 2 * start}
	for number := range 1000 {
		d := newDemand(number, 10_000, 20)
		table.Update(&d, start)
	}
	encoded, err := json.Marshal(table)
	if err != nil {
		t.Fatal(err)
	}
	return encoded
}

func TestTableFitsIntoRecord(t *testing.T) {
	t.Parallel()
	if size := len(encodeFullTable(t)); size > 16<<10 {
		t.Errorf("the table has %d bytes", size)
	}
}

func TestHolderDoesNotOvertakeTheRequestThatItServes(t *testing.T) {
	now := rates.Time(0).Add(time.Hour)
	expires := now.Add(time.Minute)
	table := Table{
		Holders: []Holder{{ID: "holder", Places: 2, ForSlow: 1, Expires: expires}},
		Request: Request{ID: "next", Since: now.Add(-time.Second), Expires: expires},
	}
	demand := Demand{
		ID: "holder", Limit: 2, Lease: time.Minute, Turn: time.Second, Capacity: 10, Wanted: 2, Running: 1, Used: 2,
		KnowsSlow: true, KnowsFailing: true, ShortSince: now.Add(-time.Minute),
	}
	share, _ := table.Update(&demand, now)
	if share.Places != 1 || table.Request.ID != "next" {
		t.Errorf("the holder keeps %d places and %q has the request, want 1 and \"next\"", share.Places, table.Request.ID)
	}
}
