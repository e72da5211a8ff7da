package simulation

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
)

// This file says what has really happened in a service. It asks only the handlers and the incident, and never Rheo.

// Truth is what alerts should tell. A time is 0 if there was no such thing.
type Truth struct {
	// Standstill is the first time from which work was overdue, and none got done, for five minutes.
	Standstill time.Duration
	// Overload is the start of an overload that has lasted half an hour, and left at least one event a minute behind.
	Overload time.Duration
	// GetsWorkDone is true if, in any two minutes with late or rejected work, the progress was at least a fifth of the arrivals.
	GetsWorkDone bool
	// DrainsFallBehind is true if each run of a quarter of an hour has left more events untried, and ten more in all.
	// That needs no mishap: with order per key, a single failure can stop a busy key until the next run.
	DrainsFallBehind bool
	// MassRejection is the first time from which more than ten events were rejected in each of two periods of five
	// minutes, with at most one success for every fifty of them.
	MassRejection time.Duration
	// Backlog has the work that is left at each look: one call for each unfinished event, and one for each step it still needs.
	Backlog []int
}

// moment is the state of the service at one time.
type moment struct {
	at                time.Duration
	arrived, progress int
	rejected          int
	owed              int // events that wait, but not on purpose
	untried           int // events that were there at the start of the last drain, and have had no call
	isOverdue, isLate bool
	hasLongCall       bool // one runs that counts as progress
}

// Watch plays the incident for its Duration, and calls look after each interval.
func Watch(t *testing.T, incident Incident, interval time.Duration, look func(t *testing.T, store rheo.Store, isLast bool)) (truth Truth) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, &incident, Options{})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		group := s.startService(ctx)
		s.running.Go(func() { s.appendEvents(ctx, group.Stream()) })
		var moments []moment
		for s.now() <= incident.Duration {
			s.failOn(sleep(ctx, interval+3*time.Millisecond)) // not in step with the producer
			moments = append(moments, s.describeMoment())
			look(t, s.store, s.now() > incident.Duration)
		}
		truth = incident.findTruth(moments, interval)
		cancel()
		s.running.Wait()
		_ = sleep(t.Context(), time.Minute) // for the last timers of the consumers
	})
	return truth
}

func (s *service) describeMoment() moment {
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.incident
	m := moment{at: s.now(), progress: s.progress}
	var waited time.Duration
	for _, e := range s.events {
		if e.Appended > m.at {
			break
		}
		m.arrived++
		if e.isRejected {
			m.rejected++
			continue
		}
		if e.Calls == 0 && e.Appended < m.at.Truncate(in.DrainInterval) {
			m.untried++
		}
		m.hasLongCall = m.hasLongCall || m.at < e.progressUntil
		due := max(e.Appended, e.waitEnds, s.waitEnds)
		if in.Pause.From <= m.at && in.Pause.concerns(e) {
			due = max(due, in.Pause.Until)
		}
		if !e.IsDone && due <= m.at && m.at >= e.progressUntil {
			m.owed++
			waited = max(waited, m.at-due)
		}
		m.isLate = m.isLate || !e.IsDone && m.at-e.Appended >= 2*time.Minute
	}
	m.isOverdue = m.owed > 10 && waited >= 5*time.Minute+2*in.DrainInterval && m.at >= s.rateEnds
	if in.StopAt > 0 && m.at >= in.StopAt.Truncate(in.DrainInterval)+in.DrainInterval {
		m.isOverdue = m.owed > 0
	}
	return m
}

func (p Pause) concerns(e *Event) bool { return !p.IsOfKey || e.Key == 0 }

func (in *Incident) doDrainsFallBehind(moments []moment) bool {
	if in.DrainInterval == 0 {
		return false
	}
	left := make([]int, moments[len(moments)-1].at/in.DrainInterval+1) // by each run
	for _, m := range moments {
		left[m.at/in.DrainInterval] = m.untried
	}
	first := 0 // of the rise
	for i := 1; i < len(left); i++ {
		if left[i] <= left[i-1] {
			first = i
		}
		if time.Duration(i-first)*in.DrainInterval >= 15*time.Minute && left[i]-left[first] >= 10 {
			return true
		}
	}
	return false
}

func (in *Incident) findTruth(moments []moment, interval time.Duration) Truth {
	during := func(from, length time.Duration) []moment {
		return moments[min(int(from/interval), len(moments)-1):min(int((from+length)/interval)+1, len(moments))]
	}
	rejectsAll := func(from time.Duration) bool {
		period := during(from, 5*time.Minute)
		first := period[0]
		last := period[len(period)-1]
		return last.rejected-first.rejected > max(10, 50*(last.progress-first.progress)) && !first.hasLongCall
	}
	truth := Truth{GetsWorkDone: in.StopAt == 0, DrainsFallBehind: in.doDrainsFallBehind(moments)}
	for _, m := range moments {
		truth.Backlog = append(truth.Backlog, (m.arrived-m.rejected)*(in.Steps+1)-m.progress)
		if truth.MassRejection == 0 && m.rejected > 0 && rejectsAll(m.at) && rejectsAll(m.at+5*time.Minute) {
			truth.MassRejection = m.at
		}
		lastRun := during(max(0, m.at-in.DrainInterval-interval), 0)[0] // without drains, that is m
		goesOn := func(later moment) bool {
			return !later.isOverdue || later.hasLongCall || later.progress > lastRun.progress
		}
		hasTime := m.at+5*time.Minute <= in.Duration
		if truth.Standstill == 0 && hasTime && !goesOn(m) && !slices.ContainsFunc(during(m.at, 5*time.Minute), goesOn) {
			truth.Standstill = m.at
		}
		before := during(max(0, m.at-2*time.Minute-interval), 0)[0]
		if (m.isLate || m.rejected > before.rejected) && 5*(m.progress-before.progress) <= m.arrived-before.arrived {
			truth.GetsWorkDone = false
		}
	}
	if in.OverloadAt > 0 {
		lowest := func(from time.Duration) int {
			return slices.MinFunc(during(from, 10*time.Minute), func(a, b moment) int { return a.owed - b.owed }).owed
		}
		begin := max(in.OverloadAt, in.FirstWait)
		middle := lowest(begin + 10*time.Minute)
		if begin+30*time.Minute <= in.Duration && min(middle-lowest(begin), lowest(begin+20*time.Minute)-middle) >= 10 {
			truth.Overload = begin
		}
	}
	return truth
}
