package rotation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	handlers = 10
	latency  = 2 * time.Millisecond
)

// fleet simulates the processes of a group. Nobody polls, so an event for which nobody wakes stays in the store.
type fleet struct {
	*testing.T
	random        *rand.Rand
	ticket        uint64
	notifications chan func(*process) // all processes hear them in the same order
	running       sync.WaitGroup

	mu               sync.Mutex
	processes        []*process
	waiting, blocked int // events
	fetches, reports int
}

type process struct {
	*Member
	kill   context.CancelFunc
	isDead bool // it neither hears nor sends
	room   int
}

func withFleets(t *testing.T, processes int, run func(*fleet)) {
	t.Helper()
	first, _ := strconv.ParseUint(os.Getenv("RHEO_TEST_SEED"), 10, 64)
	for seed := first; seed < first+10; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &fleet{T: t, random: rand.New(rand.NewPCG(seed, 0)), notifications: make(chan func(*process), 1000)}
				t.Cleanup(f.running.Wait)
				f.running.Go(f.deliverNotifications)
				for range processes {
					f.start()
				}
				f.append(1, 2*time.Second) // they get to know each other
				f.takeCounts()
				run(f)
			})
		})
	}
}

func (f *fleet) locked(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *fleet) listLiving() (living []*process) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.processes {
		if !p.isDead {
			living = append(living, p)
		}
	}
	return living
}

func (f *fleet) deliverNotifications() {
	for {
		select {
		case hear := <-f.notifications:
			for _, p := range f.listLiving() {
				hear(p)
			}
		case <-f.Context().Done():
			return
		}
	}
}

func (f *fleet) start() {
	ctx, kill := context.WithCancel(f.Context())
	p := &process{kill: kill, room: handlers}
	wakes := make(chan struct{}, 1)
	wake := func() {
		select {
		case wakes <- struct{}{}:
		default:
		}
	}
	p.Member = New(Process{ID: f.random.Uint64(), Wake: wake, Send: func(r Report) { f.send(p, r) }})
	f.locked(func() { f.processes = append(f.processes, p) })
	f.running.Go(func() {
		defer p.Stop()
		for ctx.Err() == nil {
			f.fetch(p)
			select {
			case <-wakes:
			case <-ctx.Done():
			}
		}
	})
}

func (f *fleet) send(from *process, r Report) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if from.isDead {
		return
	}
	f.reports++
	f.notifications <- func(p *process) {
		if p != from {
			p.Hear(from.self.ID, r)
		}
	}
}

// fetch goes on until nothing is left, if the process has room.
func (f *fleet) fetch(p *process) {
	r := Result{Left: 1}
	f.locked(func() { r.Room = p.room })
	for r.Room > 0 && r.Left > 0 {
		end := p.Begin()
		f.locked(func() {
			f.fetches++
			r.Taken = min(r.Room, f.waiting)
			f.waiting -= r.Taken
			r.Left = f.waiting
			r.IsBlocked = f.blocked > 0
		})
		time.Sleep(latency)
		end(r)
	}
}

// append fails the test unless the events are fetched within the time.
func (f *fleet) append(events int, within time.Duration) {
	f.Helper()
	f.locked(func() { f.waiting += events })
	f.ticket++
	ticket := f.ticket
	f.notifications <- func(p *process) { p.Call(ticket, events) }
	f.expectFetched(within)
}

func (f *fleet) expectFetched(within time.Duration) {
	f.Helper()
	time.Sleep(within)
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.waiting > 0 {
		f.Fatalf("%d events still wait %v after ticket %d", f.waiting, within, f.ticket)
	}
}

func (f *fleet) takeCounts() (fetches, reports int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fetches = f.fetches
	reports = f.reports
	f.fetches = 0
	f.reports = 0
	return fetches, reports
}

func TestOneEventCostsOneFetch(t *testing.T) {
	const processes, events = 20, 100
	withFleets(t, processes, func(f *fleet) {
		for _, gap := range []time.Duration{10 * time.Millisecond, time.Minute} {
			for range events {
				f.append(1, gap)
			}
			time.Sleep(time.Minute)
			mostReports := min(events, processes*(1+int(events*gap/reportInterval)))
			fetches, reports := f.takeCounts()
			if fetches != events || reports > mostReports {
				f.Errorf("%d events, one in %v, cost %d fetches and %d reports", events, gap, fetches, reports)
			}
		}
	})
}

func TestBurstCallsEnoughProcessesAtOnce(t *testing.T) {
	withFleets(t, 20, func(f *fleet) {
		events := 1 + f.random.IntN(100)
		f.append(events, 0)
		fetches, _ := f.takeCounts()
		if fetches > 1+events/(handlers/2) {
			f.Errorf("%d events wake %d processes", events, fetches)
		}
	})
}

func TestWorkThatCanWaitCostsOneFetchASecond(t *testing.T) {
	withFleets(t, 20, func(f *fleet) {
		for range 100 {
			f.locked(func() { f.waiting = 1 })
			f.notifications <- func(p *process) { p.CallLater(time.Hour) }
			time.Sleep(49 * time.Millisecond)
		}
		f.expectFetched(MaxDelay)
		time.Sleep(time.Minute)
		fetches, _ := f.takeCounts()
		if fetches != 5 {
			f.Errorf("%d fetches in 5 seconds", fetches)
		}
	})
}

func TestBlockedEventIsFetchedWhenItsKeyIsFree(t *testing.T) {
	withFleets(t, 5, func(f *fleet) {
		wait := time.Duration(1+f.random.IntN(3000)) * time.Millisecond
		f.locked(func() { f.blocked = 1 })
		f.append(1, wait)
		f.locked(func() {
			f.blocked = 0
			f.waiting = 1
		})
		f.expectFetched(wait/2 + 2*minBlockedDelay)
	})
}

func TestOneMemberOfABurstPollsForABlockedEvent(t *testing.T) {
	withFleets(t, 8, func(f *fleet) {
		f.locked(func() { f.blocked = 1 })
		f.append(25, 10*time.Second)
		f.takeCounts()
		time.Sleep(10 * MaxDelay)
		fetches, _ := f.takeCounts()
		if fetches < 9 || fetches > 11 {
			f.Errorf("%d fetches in ten seconds, want about one per second", fetches)
		}
	})
}

func TestNewcomerLearnsOfTheOthers(t *testing.T) {
	withFleets(t, 8, func(f *fleet) {
		f.start()
		for range 2 {
			f.takeCounts()
			for range 100 {
				f.append(1, time.Minute)
			}
		}
		fetches, _ := f.takeCounts()
		if fetches > 105 {
			f.Errorf("100 events still cost %d fetches", fetches)
		}
	})
}

// Processes start, stop, crash, and become busy or free. The first one always has room.
func TestNoEventWaitsForAPoll(t *testing.T) {
	withFleets(t, 4, func(f *fleet) {
		var afterCrash time.Duration
		for step := range 200 {
			living := f.listLiving()
			p := living[f.random.IntN(len(living))]
			switch choice := f.random.IntN(8); {
			case choice == 0 || p == living[0]:
				f.start()
			case choice < 3:
				if step < 100 {
					p.Stop()
				} else {
					afterCrash = reportInterval + Grace
				}
				f.locked(func() { p.isDead = true })
				p.kill()
			case choice < 6:
				f.locked(func() { p.room = f.random.IntN(2) * handlers })
			}
			f.append(1+f.random.IntN(12), time.Duration(2*len(living)+1)*patience+afterCrash)
		}
	})
}
