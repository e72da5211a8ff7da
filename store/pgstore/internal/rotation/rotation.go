// Package rotation decides which processes respond to a wake-up notification. If twenty processes fetched for one
// event, nineteen would find nothing. One rule prevents this thundering herd:
//
//	A notification calls only as many members as its events need. A member that can't do its share forwards the call.
//
// A member is a process doing one kind of work, such as fetching for a group. Calling a member wakes it. Each
// notification carries a number, its ticket, from which all members compute the same order. They agree on who is called
// without a round trip:
//
//	ticket 41, 1 event    order B C A    B fetches
//	ticket 42, 7 events   order A B C    A and B fetch, because each has a share of 5
//	ticket 43, 1 event    order C A B    C has no free handler and says so, which calls A or B
//
// Members learn about each other from reports, which a called member sends at most once per second. If a report is
// overdue, the others forget that member and wake up.
//
// The relative order of two members doesn't depend on a third, so a process that knows too few members wakes too often
// but never too rarely. The rule affects only latency and cost, because polling finds anything that it misses.
package rotation

import (
	"maps"
	"sync"
	"time"
)

const (
	reportInterval = time.Second // minimum time between regular reports
	// Grace is how late a report may be.
	Grace = 200 * time.Millisecond
	// MaxDelay is the longest delay of [Member.CallLater].
	MaxDelay = time.Second
)

// Report describes a member to the others.
type Report struct {
	Share  int    `json:"share,omitempty"`  // events to assign to the member per call; 0 if it is leaving
	Left   int    `json:"left,omitempty"`   // how many events it is forwarding
	Ticket uint64 `json:"ticket,omitempty"` // picks who takes the forwarded events
}

// Process describes a member. Its functions must not block or call back into the Member.
type Process struct {
	ID   uint64 // random
	Wake func()
	Send func(Report)
}

// Member is this process in one rotation. It is safe for concurrent use.
type Member struct {
	self Process

	mu        sync.Mutex
	peers     map[uint64]*peer
	isStopped bool

	share      int // as last reported; 0 if the others don't count on this member
	room       int // the largest fetch size since the last report
	mustReport bool
	reportedAt time.Time

	last         Result
	spare        int    // how many more events the last fetch could have taken
	owed         int    // events that the member was called for, but hasn't started to fetch
	running      int    // fetches in progress
	ticket       uint64 // from the last call
	hasForwarded bool   // no fetch has started since a call was forwarded
	// blockedSince is when this member was last called, or zero if another has been called since; see Result.IsBlocked.
	blockedSince time.Time

	wakeAlarm, forwardAlarm, leaveAlarm, reportAlarm, overdueAlarm alarm
}

type peer struct {
	share   int
	heardAt time.Time
	dueAt   time.Time // when its next report is due; zero unless it was called
}

// New returns a member that knows no peers yet, and therefore answers every call.
func New(self Process) *Member {
	m := &Member{self: self, peers: make(map[uint64]*peer)}
	m.wakeAlarm = alarm{member: m, ring: m.wake}
	m.forwardAlarm = alarm{member: m, ring: m.forwardCall}
	m.leaveAlarm = alarm{member: m, ring: m.leave}
	m.reportAlarm = alarm{member: m, ring: m.reportIfDue}
	m.overdueAlarm = alarm{member: m, ring: m.dropOverdue}
	return m
}

// Stop leaves the rotation permanently.
func (m *Member) Stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.leave()
	m.isStopped = true
	for _, a := range []*alarm{&m.wakeAlarm, &m.forwardAlarm, &m.leaveAlarm, &m.reportAlarm, &m.overdueAlarm} {
		a.cancel()
	}
}

// Call handles a notification about the given number of events. All members must get the same call.
func (m *Member) Call(ticket uint64, events int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.call(ticket, events)
}

func (m *Member) call(ticket uint64, events int) {
	if events > 0 {
		m.ticket = ticket
		m.blockedSince = time.Time{}
	}
	if m.last.IsPartial {
		m.wake()
		return
	}
	order := m.sortMembers(ticket)
	for _, id := range order {
		if events <= 0 {
			return
		}
		if id == m.self.ID {
			m.accept(min(events, m.share))
			events -= m.share
			callsAnother := events > 0 && id != order[len(order)-1]
			if callsAnother && m.share > 0 { // only the last member called needs to poll for blocked events
				m.blockedSince = time.Time{}
			}
		} else {
			m.expectReport(m.peers[id], 0)
			events -= m.peers[id].share
		}
	}
}

// CallLater is for work that can wait. It always calls the same member, which wakes once for all calls within the
// delay.
func (m *Member) CallLater(delay time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	first := m.sortMembers(0)[0]
	if first == m.self.ID || m.last.IsPartial {
		m.wakeAlarm.ringBy(time.Now().Add(min(delay, MaxDelay)))
	} else {
		m.expectReport(m.peers[first], MaxDelay)
	}
}

// IsFirst reports whether the ticket calls this member first.
func (m *Member) IsFirst(ticket uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.sortMembers(ticket)[0] == m.self.ID
}

// Take wakes the member for as many locally produced events as it has room for, and returns that number. Only the rest
// need a call.
func (m *Member) Take(events int) (taken int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	taken = min(events, m.spare-m.owed)
	if taken <= 0 {
		return 0
	}
	m.accept(taken)
	return taken
}

// accept wakes this member for events that no other member will fetch.
func (m *Member) accept(events int) {
	m.owed += events
	m.blockedSince = time.Now()
	m.awaitFetch()
	m.wake()
}

func (m *Member) wake() {
	m.mustReport = true
	m.self.Wake()
}

// Hear handles a report from another member.
func (m *Member) Hear(from uint64, r Report) {
	m.mu.Lock()
	defer m.mu.Unlock()
	known := m.peers[from]
	switch {
	// Recent calls may have gone to this new member instead, so the known peers may have nothing to report.
	case known == nil && r.Share > 0:
		for _, p := range m.peers {
			p.dueAt = time.Time{}
		}
	// The peer may have left before our call reached it, so call another member.
	case known != nil && r.Share == 0 && !known.dueAt.IsZero():
		r.Left = max(r.Left, 1)
	}
	delete(m.peers, from)
	if r.Left > 0 {
		m.call(r.Ticket, r.Left)
	}
	if r.Share > 0 {
		m.peers[from] = &peer{share: r.Share, heardAt: time.Now()}
	}
}

func (m *Member) expectReport(p *peer, delay time.Duration) {
	dueAt := time.Now().Add(max(delay, time.Until(p.heardAt.Add(reportInterval))) + Grace)
	if p.dueAt.IsZero() || dueAt.Before(p.dueAt) {
		p.dueAt = dueAt
		m.overdueAlarm.ringBy(dueAt)
	}
}

func (m *Member) dropOverdue() {
	before := len(m.peers)
	maps.DeleteFunc(m.peers, func(_ uint64, p *peer) bool { return !p.dueAt.IsZero() && !p.dueAt.After(time.Now()) })
	if len(m.peers) < before {
		m.wake()
	}
	for _, p := range m.peers {
		if !p.dueAt.IsZero() {
			m.overdueAlarm.ringBy(p.dueAt)
		}
	}
}
