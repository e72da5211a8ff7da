package dbpool

import (
	"sync"
	"time"
)

// A warning in one process's log is easy to miss, so each consumer also measures its handlers' waits for connections,
// and reports them in its heartbeat. Other releases read a Shortage from the stored heartbeats, so its JSON names must
// not change.

const (
	meterWindow = 15 * time.Second
	// minWaitShare is the fraction of their time that handlers must spend waiting for connections before a larger pool
	// is worth recommending.
	minWaitShare = 0.2
)

// Shortage describes a pool that is too small for a consumer's handlers. The zero value means that it is large enough.
type Shortage struct {
	Size       int    `json:"size"`
	NeededSize int    `json:"needed_size"`
	Setting    string `json:"setting"`
}

// Meter measures one consumer's transactions. The zero value is ready to use, and it is safe for concurrent use.
type Meter struct {
	mu                sync.Mutex
	began             time.Time // the start of the current window
	current, previous window
}

type window struct {
	waited, worked time.Duration
	worst          Shortage
}

func chooseWorse(a, b Shortage) Shortage {
	if a.NeededSize > b.NeededSize {
		return a
	}
	return b
}

// Shortage returns the worst shortage in the last 15 to 30 seconds, unless the waits were insignificant.
func (m *Meter) Shortage() Shortage {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rotateWindows()
	waited := m.current.waited + m.previous.waited
	worked := m.current.worked + m.previous.worked
	isSmallShare := waited.Seconds() < minWaitShare*(waited+worked).Seconds()
	if waited < notableWait || isSmallShare {
		return Shortage{}
	}
	return chooseWorse(m.previous.worst, m.current.worst)
}

func (m *Meter) addWait(waited time.Duration, shortage Shortage) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rotateWindows()
	m.current.waited += waited
	m.current.worst = chooseWorse(m.current.worst, shortage)
}

func (m *Meter) addWork(worked time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rotateWindows()
	m.current.worked += worked
}

// rotateWindows requires the caller to hold mu.
func (m *Meter) rotateWindows() {
	age := time.Since(m.began)
	if age < meterWindow {
		return
	}
	m.previous = m.current
	m.current = window{}
	m.began = m.began.Add(meterWindow)
	if age >= 2*meterWindow { // a whole window has passed without a call
		m.previous = window{}
		m.began = time.Now()
	}
}
