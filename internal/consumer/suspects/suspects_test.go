package suspects

import (
	"math/rand/v2"
	"testing"
	"time"
)

// Consumers of one process find suspects at random, and their handlers take random times. A suspect is fetched only while no other consumer
// may fetch, and no consumer is kept from fetching for longer than the limits allow.
func TestRandomIsolations(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	var process Process
	consumers := []*Consumer{NewConsumer(&process, random), NewConsumer(&process, random), NewConsumer(&process, random)}
	suspectEnds := make([]time.Time, len(consumers))
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	lastFree := now
	counts := make(map[Action]int)
	for range 300_000 {
		now = now.Add(time.Duration(random.Int64N(int64(50 * time.Millisecond))))
		i := random.IntN(len(consumers))
		c := consumers[i]
		status := Status{HasFreeHandler: random.IntN(50) > 0, IsProcessEmpty: random.IntN(20) == 0, HasSuspect: now.Before(suspectEnds[i])}
		step := c.Next(status, now)
		counts[step.Action]++
		switch step.Action {
		case Work:
			if c.MayFetch() && random.IntN(100) == 0 {
				c.Found(now)
			}
		case Wait:
			if !step.Until.After(now) {
				t.Fatalf("a wait until %v at %v", step.Until, now)
			}
		case FetchSuspect:
			if consumers[(i+1)%len(consumers)].MayFetch() {
				t.Fatal("another consumer may fetch beside a suspect")
			}
			suspectEnds[i] = now.Add([]time.Duration{time.Millisecond, time.Second, 2 * time.Minute}[random.IntN(3)])
			c.Fetched(random.IntN(10) > 0, now)
		case EndAlone:
			c.Stop(now)
		case PollGroups:
			c.NoteProgress(map[string]Progress{"group": {HasNew: true, HasOthers: random.IntN(4) == 0}}, now)
		}
		if process.isolating == nil {
			lastFree = now
		}
		if most := emptyingTime + isolationTime + emptyingTime + maxAloneTime; now.Sub(lastFree) > most {
			t.Fatalf("the process has been stopped for %v", now.Sub(lastFree))
		}
	}
	for action := Work; action <= PollGroups; action++ {
		if counts[action] == 0 {
			t.Errorf("action %d never came", action)
		}
	}
}

// If others have leases and nobody fetches the new events, the process goes back to its work after a second, and keeps its suspects.
func TestYieldAtStandstill(t *testing.T) {
	t.Parallel()
	for fetched, wantsYield := range map[int64]bool{100: true, 101: false} {
		var process Process
		c := NewConsumer(&process, rand.New(rand.NewPCG(1, 2)))
		start := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
		polls := []Progress{{Fetched: 100, HasNew: true, HasOthers: true}, {Fetched: fetched, HasNew: true, HasOthers: true}}
		c.Found(start)
		now := start
		for isAlone := true; isAlone; {
			switch step := c.Next(Status{HasFreeHandler: true, IsProcessEmpty: true, HasSuspect: true}, now); step.Action {
			case Wait:
				now = step.Until
			case FetchSuspect:
				c.Fetched(true, now)
			case PollGroups:
				c.NoteProgress(map[string]Progress{"group": polls[0]}, now)
				polls = polls[1:]
			case EndAlone:
				isAlone = false
			}
		}
		want := maxAloneTime
		if wantsYield {
			want = minAloneTime
		}
		if took := now.Sub(start); took != want || c.HasSuspects() != wantsYield {
			t.Errorf("cursor %d at the second look: alone for %v, suspects kept: %v", fetched, took, c.HasSuspects())
		}
	}
}

var testStart = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// beginIsolation returns a consumer that began to isolate suspects at testStart, and another one of its process.
func beginIsolation() (isolating, other *Consumer) {
	process := new(Process)
	random := rand.New(rand.NewPCG(1, 2))
	isolating = NewConsumer(process, random)
	isolating.Found(testStart)
	for range 2 { // it makes room, and then stops the process
		isolating.Next(Status{HasFreeHandler: true}, testStart)
	}
	return isolating, NewConsumer(process, random)
}

func TestCooldownFollowsTheIsolation(t *testing.T) {
	t.Parallel()
	for length, want := range map[time.Duration]time.Duration{2 * time.Second: 6 * time.Second, time.Minute: time.Minute} {
		c, _ := beginIsolation()
		end := testStart.Add(length)
		c.Stop(end)
		step := c.Next(Status{}, end)
		if step.Action != Work || step.Until.Sub(end) != want {
			t.Errorf("after an isolation of %v: %+v, want a cooldown of %v", length, step, want)
		}
	}
}

func TestConsumerWithoutFreeHandlerLetsOthersFetch(t *testing.T) {
	t.Parallel()
	c, other := beginIsolation()
	if other.MayFetch() {
		t.Fatal("the isolation has not begun")
	}
	c.Next(Status{HasFreeHandler: false}, testStart)
	if !other.MayFetch() {
		t.Error("the other consumer waits for handlers that may work for hours")
	}
}

func TestStandstillNeedsPeersAndNewEvents(t *testing.T) {
	t.Parallel()
	for _, progress := range []Progress{{HasNew: true}, {HasOthers: true}} {
		if isStandstill(progress, progress) {
			t.Errorf("%+v counts as a standstill", progress)
		}
	}
}

// Processes that polled at the same time would all yield, although one is enough.
func TestSecondPollsAreSpread(t *testing.T) {
	t.Parallel()
	c, other := beginIsolation()
	other.watch.begin(testStart)
	c.NoteProgress(nil, testStart)
	other.NoteProgress(nil, testStart)
	if c.watch.nextPoll.Equal(other.watch.nextPoll) {
		t.Errorf("both poll at %v", c.watch.nextPoll)
	}
}
