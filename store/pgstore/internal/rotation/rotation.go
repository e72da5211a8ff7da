// Package rotation decides which processes answer a wake-up notification. If twenty fetched one event, nineteen would
// find nothing: a thundering herd. There is one rule:
//
//	A notification calls as many members as its events need. One that cannot do its share passes it on.
//
// A member is a process that does one kind of work, such as the fetches of a group. A notification has a number, its
// ticket, from which all members compute the same order. So they agree on who is called without a round trip:
//
//	ticket 41, 1 event    order B C A    B fetches
//	ticket 42, 7 events   order A B C    A and B fetch, because each has a share of 5
//	ticket 43, 1 event    order C A B    C has no free handler. It says so, which calls A or B
//
// Members know each other from their reports. One that was called sends a report, at most once a second. If that is
// overdue, all others forget the member, and wake.
//
// The order of two members does not depend on a third. So a process that knows too few members wakes too often, and
// never too seldom. The rule affects only latency and cost: polls find what it misses.
package rotation

import (
	"maps"
	"sync"
	"time"
)

const (
	// reportInterval is the least time between two reports of a member that stays.
	reportInterval = time.Second
	// Grace is how late a report may be.
	Grace = 200 * time.Millisecond
	// MaxDelay is the longest delay of [Member.CallLater].
	MaxDelay = time.Second
)

// Report describes a member to the others. Processes of other releases read its JSON.
type Report struct {
	Share  int    `json:"share,omitempty"`  // for how many events of a notification to call it; 0 if it leaves
	Left   int    `json:"left,omitempty"`   // how many events it passes on
	Ticket uint64 `json:"ticket,omitempty"` // calls others for these
}

// Process describes a member. The functions must neither block nor call the member.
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

	share      int // as the others know it; 0 if they do not count on this member
	room       int // the largest Result.Room since the last report
	mustReport bool
	reportedAt time.Time

	last      Result
	spare     int    // how many more events the last fetch could have taken
	owed      int    // the events for which it was called, and has not begun a fetch
	running   int    // fetches
	ticket    uint64 // of the last call
	hasPassed bool   // it has passed a call on, and begun no fetch since
	// blockedSince is when it was last called, or zero if another member was called since; see Result.IsBlocked.
	blockedSince time.Time

	wakeAlarm, passAlarm, leaveAlarm, reportAlarm, overdueAlarm alarm
}

// peer is another member.
type peer struct {
	share   int
	heardAt time.Time
	dueAt   time.Time // of its next report; zero unless it was called
}

// New returns a member that knows no others, and so answers each call.
func New(self Process) *Member {
	m := &Member{self: self, peers: make(map[uint64]*peer)}
	m.wakeAlarm = alarm{member: m, ring: m.wake}
	m.passAlarm = alarm{member: m, ring: m.passOn}
	m.leaveAlarm = alarm{member: m, ring: m.leave}
	m.reportAlarm = alarm{member: m, ring: m.reportIfDue}
	m.overdueAlarm = alarm{member: m, ring: m.dropOverdue}
	return m
}

// Stop leaves the rotation for good.
func (m *Member) Stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.leave()
	m.isStopped = true
	for _, a := range []*alarm{&m.wakeAlarm, &m.passAlarm, &m.leaveAlarm, &m.reportAlarm, &m.overdueAlarm} {
		a.cancel()
	}
}

// Call says that a notification is about so many events. All members must get the same call.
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
			if callsAnother && m.share > 0 { // it is enough that the last one polls for blocked events
				m.blockedSince = time.Time{}
			}
		} else {
			m.expectReport(m.peers[id], 0)
			events -= m.peers[id].share
		}
	}
}

// CallLater is for work that can wait. It always calls the same member, which wakes once for all calls within the delay.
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

// Take is for events of which this process knows first. It wakes for as many as it has room for, and returns that
// number. Only the rest needs a call.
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

// accept wakes this member for events that no other will fetch.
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

// Hear takes the report of another member.
func (m *Member) Hear(from uint64, r Report) {
	m.mu.Lock()
	defer m.mu.Unlock()
	known := m.peers[from]
	switch {
	case known == nil && r.Share > 0: // the calls may have gone to the stranger, and not to the expected members
		for _, p := range m.peers {
			p.dueAt = time.Time{}
		}
	case known != nil && r.Share == 0 && !known.dueAt.IsZero(): // a call may have crossed the report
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
