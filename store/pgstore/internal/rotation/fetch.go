package rotation

import "time"

// This file follows the fetches of a member, to find out whether it does its share. The member need not say why it does
// not: its handlers may be busy, its circuit breaker open, or its connection lost. If no fetch begins soon after a call,
// it passes the call on. The second time it leaves, and comes back when a fetch has left nothing. So while all work on a
// backlog, nobody sends reports.

const (
	// patience is how soon a fetch must begin after a call.
	patience = 10 * time.Millisecond
	// minBlockedDelay is the shortest time until a member fetches again for a blocked event.
	minBlockedDelay = 20 * time.Millisecond
)

// Result describes a fetch. If it has failed, only Left is set.
type Result struct {
	Room  int // how many events it has asked for
	Taken int
	Left  int // about how many another fetch would find
	// IsBlocked is true if an event waits for one in flight, whose process may not know that. The member that was called
	// last then fetches again, with exponential backoff.
	IsBlocked bool
	// IsPartial is true if it has not looked at all partitions. Such a member answers each call, and nobody counts on it.
	IsPartial bool
	// IsPaced is true if the member may need up to Grace to begin a fetch, for example to wait for a rate limit.
	IsPaced bool
}

// Begin notes that a fetch begins. Call end with its result.
func (m *Member) Begin() (end func(Result)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	owed := m.owed
	m.owed = 0
	m.spare -= owed
	m.running++
	m.hasPassed = false
	m.passAlarm.cancel()
	m.leaveAlarm.cancel()
	return func(r Result) { m.endFetch(owed, r) }
}

func (m *Member) endFetch(owed int, r Result) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running--
	m.last = r
	m.room = max(m.room, r.Room)
	m.spare = r.Room - r.Taken
	if r.IsBlocked && !m.blockedSince.IsZero() {
		delay := min(max(time.Since(m.blockedSince)/2, minBlockedDelay), MaxDelay)
		m.wakeAlarm.ringBy(time.Now().Add(delay))
	}
	if r.IsPartial {
		m.owed += owed
		m.leave()
		return
	}
	if r.Left > 0 {
		m.owed += max(owed-r.Taken, 0)
	}
	m.awaitFetch()
	m.reportIfDue()
}

// awaitFetch makes the member leave if it does not go on with its work.
func (m *Member) awaitFetch() {
	switch {
	case m.running > 0:
	case m.owed > 0 && !m.last.IsPaced:
		m.passAlarm.ringBy(time.Now().Add(patience))
	case m.owed > 0 || m.last.Left > 0: // usually others were called for what it has left
		m.leaveAlarm.ringBy(time.Now().Add(Grace))
	}
}

func (m *Member) passOn() {
	if m.hasPassed || m.share == 0 || m.last.Room == 0 {
		m.leave()
		return
	}
	m.self.Send(Report{Share: m.share, Left: m.owed, Ticket: m.ticket + 1})
	m.hasPassed = true
	m.spare = 0
	m.owed = 0
	m.awaitFetch()
}

func (m *Member) leave() {
	if m.share > 0 || m.owed > 0 {
		m.self.Send(Report{Left: max(m.owed, m.last.Left), Ticket: m.ticket + 1})
	}
	m.share = 0
	m.room = 0
	m.spare = 0
	m.owed = 0
}

func (m *Member) reportIfDue() {
	hasFetched := m.room > 0
	isBehind := m.share == 0 && m.last.Left > 0
	if !m.mustReport || !hasFetched || isBehind || m.isStopped {
		return
	}
	dueAt := m.reportedAt.Add(reportInterval)
	if time.Now().Before(dueAt) {
		m.reportAlarm.ringBy(dueAt)
		return
	}
	m.share = max(m.room/2, 1) // its handlers may be busy when it is called, but each needless fetch costs CPU time
	m.room = 0
	m.mustReport = false
	m.reportedAt = time.Now()
	m.self.Send(Report{Share: m.share})
}
