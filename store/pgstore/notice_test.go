package pgstore

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore/internal/rotation"
)

// listener is a store without a database, with a consumer of a group that wants the type "placed".
type listener struct {
	*pgStore
	hints <-chan struct{}
}

func newListener(t *testing.T) *listener {
	t.Helper()
	p := New(nil, &Options{WithoutNotify: true}).store
	hints, stop := p.NotifyGroup("orders", "g")
	t.Cleanup(stop)
	l := &listener{pgStore: p, hints: hints}
	l.beginFetch()("placed")
	return l
}

func (l *listener) beginFetch() (end func(filter ...string)) {
	endFetch := l.watchFetch(&store.FetchRequest{Stream: "orders", Group: "g", Max: 10})
	return func(filter ...string) { endFetch(fetchOutcome{types: filter}, new(store.FetchReport), nil) }
}

func (l *listener) isWokenBy(payloads ...string) bool {
	for _, payload := range payloads {
		l.hear(payload)
	}
	synctest.Wait()
	select {
	case <-l.hints:
		return true
	default:
		return false
	}
}

func TestNoticeWakesOnlyThoseWhomItConcerns(t *testing.T) {
	t.Parallel()
	manyTypes := map[string]int{"placed": 1}
	manyReports := make(map[string]rotation.Report)
	for i := range 1000 {
		manyTypes[fmt.Sprint("type-", i)] = 1
		manyReports[fmt.Sprint("group-", i)] = rotation.Report{Share: 1}
	}
	for name, test := range map[string]struct {
		notice     notice
		now, later bool
	}{
		"its type":            {notice{Types: map[string]int{"placed": 1, "seen": 1}}, true, false},
		"another type":        {notice{Types: map[string]int{"seen": 1, "": 1}}, false, true},
		"taken by the sender": {notice{Types: map[string]int{"placed": 1}, Taken: map[string]int{"g": 1}}, false, false},
		"taken in part":       {notice{Types: map[string]int{"placed": 2}, Taken: map[string]int{"g": 1}}, true, false},
		"its retry":           {notice{Due: map[string]int{"g": 1}}, true, false},
		"another retry":       {notice{Due: map[string]int{"h": 1}}, false, false},
		"a change":            {notice{WakesAll: true}, true, false},
		"too long":            {notice{Types: manyTypes, Reports: manyReports}, true, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := newListener(t)
			test.notice.Stream = "orders"
			payloads := test.notice.listPayloads()
			if slices.ContainsFunc(payloads, func(p string) bool { return len(p) >= 8000 }) {
				t.Errorf("%s: a payload is too long", name)
			}
			now := l.isWokenBy(payloads...)
			time.Sleep(time.Second)
			later := l.isWokenBy()
			if now != test.now || later != test.later {
				t.Errorf("%s: wakes at once %v, and later %v", name, now, later)
			}
			if l.isWokenBy("e:orders", "n:{") {
				t.Errorf("%s: an unknown payload wakes the consumer", name)
			}
		})
	}
}

func TestNoticeDuringTheFetchThatFindsANewFilter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newListener(t)
		end := l.beginFetch()
		paid := notice{Stream: "orders", Types: map[string]int{"paid": 1}}
		isWoken := l.isWokenBy(paid.listPayloads()...)
		end("placed", "paid")
		if !isWoken && !l.isWokenBy() {
			t.Error("the old filter has hidden the notice")
		}
	})
}

func TestMovesDoNotGrowWithProcesses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		alone := countMoves(1, 0)
		for _, stopped := range []int{0, 19} {
			moves := countMoves(20, stopped)
			if moves < alone*9/10 || moves > alone*11/10 {
				t.Errorf("20 processes, of which %d stop, make %d moves; one makes %d", stopped, moves, alone)
			}
		}
	})
}

// countMoves counts the steps of all movers for a stream that is busy for ten seconds, and then quiet.
func countMoves(processes, stopped int) int64 {
	var life storeparts.Lifetime
	defer life.Close()
	var moves atomic.Int64
	var sending sync.WaitGroup
	defer sending.Wait()
	movers := make([]*mover, processes)
	for i := range movers {
		m := &mover{life: &life, wakeUps: make(chan struct{}, 1)}
		m.step = func(context.Context) (moved, error) {
			moves.Add(1)
			return moved{}, nil
		}
		m.member = rotation.New(rotation.Process{ID: uint64(i), Wake: m.wake, Send: func(r rotation.Report) {
			for _, other := range movers {
				if other != m {
					sending.Go(func() { other.hearReport(uint64(i), r) })
				}
			}
		}})
		movers[i] = m
	}
	for n := range 100 {
		for _, m := range movers {
			m.hearBusy()
		}
		time.Sleep(busyNoticeInterval)
		if n < stopped {
			movers[n].stop()
		}
	}
	time.Sleep(time.Hour)
	return moves.Load()
}
