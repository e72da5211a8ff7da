package rotation

import "time"

// This file tracks a member's fetches to find out whether it is doing its share. A member is a process, and a call is a
// wake-up that assigns events to it. If no fetch starts soon after a call, for example because the handlers are busy,
// the member forwards the call to another. The second time, it leaves the rotation, and rejoins only once a fetch has
// left no events behind. As a result, members send no reports while all are working through a backlog.

const (
	// patience is how soon a fetch must start after a call.
	patience = 10 * time.Millisecond
	// minBlockedDelay is the initial backoff for Result.IsBlocked.
	minBlockedDelay = 20 * time.Millisecond
)

// Result describes a finished fetch. After a failure, only Left is set.
type Result struct {
	Room  int // how many events the fetch asked for
	Taken int
	Left  int // roughly how many events another fetch would find
	// IsBlocked is true if an event is waiting behind one in flight, whose process may not know about it. The most
	// recently called member then keeps fetching, with exponential backoff.
	IsBlocked bool
	// IsPartial is true if the fetch covered only some partitions. Such a member answers every call, but the others
	// don't count on it.
	IsPartial bool
	// IsPaced is true if the member may need up to Grace to start a fetch, for example because of a rate limit.
	IsPaced bool
}

// Begin records the start of a fetch. Call end with its result.
func (m *Member) Begin() (end func(Result)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	owed := m.owed
	m.owed = 0
	m.spare -= owed
	m.running++
	m.hasForwarded = false
	m.forwardAlarm.cancel()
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

// awaitFetch sets an alarm to forward the call or leave the rotation if no fetch starts in time.
func (m *Member) awaitFetch() {
	switch {
	case m.running > 0:
	case m.owed > 0 && !m.last.IsPaced:
		m.forwardAlarm.ringBy(time.Now().Add(patience))
	case m.owed > 0 || m.last.Left > 0: // other members were usually called for the leftover events
		m.leaveAlarm.ringBy(time.Now().Add(Grace))
	}
}

func (m *Member) forwardCall() {
	if m.hasForwarded || m.share == 0 || m.last.Room == 0 {
		m.leave()
		return
	}
	m.self.Send(Report{Share: m.share, Left: m.owed, Ticket: m.ticket + 1})
	m.hasForwarded = true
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
	// Offer only half of a fetch's size, because the handlers may be busy when a call comes. Offering less would wake
	// other members needlessly.
	m.share = max(m.room/2, 1)
	m.room = 0
	m.mustReport = false
	m.reportedAt = time.Now()
	m.self.Send(Report{Share: m.share})
}
