package storeparts

import (
	"context"
	"math/rand/v2"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/rheo-go/rheo/store"
)

// fleet is a group with its processes. Its stream is two numbers.
type fleet struct {
	random       *rand.Rand
	processes    []*process
	last, cursor int64
}

type process struct {
	all     Hints
	hints   <-chan struct{}
	request store.FetchRequest
}

func newFleet(t *testing.T, size int, seed uint64, poll time.Duration) *fleet {
	t.Helper()
	f := &fleet{random: rand.New(rand.NewPCG(seed, 0))}
	for range size {
		p := &process{request: store.FetchRequest{Stream: "orders", Group: "billing", Max: 10}}
		hints, stop := p.all.Stream("orders").WatchGroup("billing", poll)
		t.Cleanup(stop)
		p.hints = hints
		f.processes = append(f.processes, p)
		f.fetch(p)
	}
	return f
}

func (f *fleet) fetch(p *process) (leased int64) {
	p.all.NoteCursors("orders", "billing", f.cursor)
	leased = min(f.last-f.cursor, int64(p.request.Max))
	f.cursor += leased
	p.all.NoteFetch(&p.request, int(leased), new(store.FetchReport), nil)
	return leased
}

// appendEvents returns how many processes get a hint. These fetch in a random order, each until it finds nothing.
func (f *fleet) appendEvents(n int64) (answers int) {
	f.last += n
	var awake []*process
	for _, i := range f.random.Perm(len(f.processes)) {
		p := f.processes[i]
		p.all.Stream("orders").Hear(n)
		if hasHint(p.hints) {
			awake = append(awake, p)
		}
	}
	answers = len(awake)
	for ; len(awake) > 0; awake = awake[1:] {
		if f.fetch(awake[0]) > 0 {
			awake = append(awake, awake[0])
		}
	}
	return answers
}

func hasHint(hints <-chan struct{}) bool {
	select {
	case <-hints:
		return true
	default:
		return false
	}
}

func TestSomeProcessAlwaysAnswers(t *testing.T) {
	t.Parallel()
	for seed := range uint64(50) {
		f := newFleet(t, 1+int(seed%10), seed, time.Second)
		for step := range 300 {
			events := int64(1)
			switch f.random.IntN(100) {
			case 0:
				events = eventsPerAnswer + f.random.Int64N(100)
			case 1, 2, 3, 4, 5: // a poll is faster than the hint
				f.last++
				f.fetch(f.processes[f.random.IntN(len(f.processes))])
			}
			answers := f.appendEvents(events)
			if f.cursor < f.last || events >= eventsPerAnswer && answers < len(f.processes) {
				t.Fatalf("seed %d, step %d: %d of %d processes answer %d events", seed, step, answers, len(f.processes), events)
			}
		}
	}
}

func TestFewProcessesAnswerOneEvent(t *testing.T) {
	t.Parallel()
	const events = 1000
	f := newFleet(t, 20, 1, time.Second)
	answers := 0
	for range events {
		answers += f.appendEvents(1)
	}
	if most := events * (1 + lossesToStandBy + 1); answers > most { // the winner, its later losses, and less than one that stands by
		t.Errorf("%d events get %d answers, want at most %d", events, answers, most)
	}
}

// loseEvents lets another process take single events, and returns for how many of them p gets a hint.
func (f *fleet) loseEvents(p *process, n int) (hints int) {
	for range n {
		f.last++
		f.cursor++
		p.all.Stream("orders").Hear(1)
		if hasHint(p.hints) {
			hints++
			f.fetch(p)
		}
	}
	return hints
}

func TestWhoStandsBy(t *testing.T) {
	t.Parallel()
	const events = lossesToStandBy + eventsPerAnswer
	for name, c := range map[string]struct {
		poll       time.Duration
		partitions []int
		backlog    int64
		want       int
	}{
		"a process that keeps losing":    {want: lossesToStandBy + 1},
		"a process that seldom polls":    {poll: time.Minute, want: events},
		"a process with some partitions": {partitions: []int{1}, want: events},
		"a process after a full fetch":   {backlog: 10, want: events},
	} {
		f := newFleet(t, 1, 1, c.poll)
		p := f.processes[0]
		p.request.Partitions = c.partitions
		f.last += c.backlog
		f.fetch(p)
		if got := f.loseEvents(p, events); got != c.want {
			t.Errorf("%s: %d hints for %d events, want %d", name, got, events, c.want)
		}
	}
}

func TestStandbyLeavesOtherHintsAlone(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, 1, 0)
	p := f.processes[0]
	stream := p.all.Stream("orders")
	f.loseEvents(p, lossesToStandBy)
	p.all.WakeAll()
	if !hasHint(p.hints) {
		t.Error("the consumer does not hear of a change by its own process")
	}
	for name, watch := range map[string]func() (<-chan struct{}, func()){
		"a reader":      stream.Watch,
		"another group": func() (<-chan struct{}, func()) { return stream.WatchGroup("search", 0) },
	} {
		hints, stop := watch()
		stream.Hear(1)
		if !hasHint(hints) || !stream.IsAwaited() {
			t.Errorf("%s stands by, too", name)
		}
		stop()
		if stream.IsAwaited() {
			t.Errorf("the stream is awaited after %s has stopped", name)
		}
	}
}

func TestStoreWaitsWhileNoHintIsNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all Hints
		expectWait := func(name string, want time.Duration) {
			began := time.Now()
			all.WaitUntilNeeded(t.Context())
			if got := time.Since(began); got != want {
				t.Errorf("%s: waited for %v, want %v", name, got, want)
			}
		}
		hints, stop := all.Stream("orders").WatchGroup("billing", 0)
		defer stop()
		expectWait("an idle consumer", 0)
		all.Stream("orders").Hear(1)
		expectWait("a busy consumer", 250*time.Millisecond)
		_, stopReader := all.Stream("payments").Watch()
		expectWait("an idle reader of another stream", 0)
		stopReader()
		time.AfterFunc(18*time.Millisecond, func() { <-hints })
		expectWait("a consumer that takes its hint", 20*time.Millisecond)
	})
}

// A weak pointer that is read during a garbage collection keeps its value alive. A store waits nearly all the time.
func TestWaitingStoreKeepsNoStreamAlive(t *testing.T) {
	var all Hints
	var streams []weak.Pointer[StreamHints]
	for i := range 100 {
		stream := all.Stream(strconv.Itoa(i))
		_, stop := stream.WatchGroup("worker", 0)
		stop()
		streams = append(streams, weak.Make(stream))
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	var waiter sync.WaitGroup
	t.Cleanup(waiter.Wait)
	started := make(chan struct{})
	waiter.Go(func() {
		close(started)
		for t.Context().Err() == nil {
			all.WaitUntilNeeded(canceled)
		}
	})
	<-started
	runtime.GC()
	alive := 0
	for _, stream := range streams {
		if stream.Value() != nil {
			alive++
		}
	}
	if alive > len(streams)/2 { // a register may still point to one
		t.Errorf("%d of %d streams without a watcher are alive", alive, len(streams))
	}
}
