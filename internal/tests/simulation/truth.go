package simulation

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
)

// This file derives the ground truth about a service from its handlers and its incident, without ever asking Rheo.

// Truth is what the alerts should report. A time is 0 if the condition never occurred.
type Truth struct {
	// Standstill is the start of the first five minutes in which work was overdue and no progress was made.
	Standstill time.Duration
	// Overload is the start of an overload that lasted half an hour, with the backlog growing by at least one event per
	// minute.
	Overload time.Duration
	// GetsWorkDone is true if progress was at least a fifth of the arrivals in every two-minute window with late or
	// rejected work.
	GetsWorkDone bool
	// DrainsFallBehind is true if, for a quarter of an hour, each drain left more events untried than the one before,
	// and at least ten more in total. This can happen without a mishap, because with OrderingKey a single failure can
	// block a busy key until the next drain.
	DrainsFallBehind bool
	// MassRejection is the start of the first two consecutive five-minute periods that each had more than ten
	// rejections, and at most one success per fifty rejections.
	MassRejection time.Duration
	// Backlog is the remaining work at each sample, counted in calls: one per unfinished event, plus one per step that
	// it still needs.
	Backlog []int
}

// A moment is one sample of the service's state.
type moment struct {
	at                time.Duration
	arrived, progress int
	rejected          int
	owed              int // events that are due but not being handled
	untried           int // events that predate the latest drain and have had no call
	isOverdue, isLate bool
	hasLongCall       bool // a running call counts as progress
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
			s.failOn(sleep(ctx, interval+3*time.Millisecond)) // drift out of step with the producer
			moments = append(moments, s.describeMoment())
			look(t, s.store, s.now() > incident.Duration)
		}
		truth = incident.findTruth(moments, interval)
		cancel()
		s.running.Wait()
		_ = sleep(t.Context(), time.Minute) // let the consumers' last timers fire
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
	left := make([]int, moments[len(moments)-1].at/in.DrainInterval+1) // untried events per drain
	for _, m := range moments {
		left[m.at/in.DrainInterval] = m.untried
	}
	first := 0 // where the current rise started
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
		lastRun := during(max(0, m.at-in.DrainInterval-interval), 0)[0] // without drains, this is m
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
