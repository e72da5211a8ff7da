package dbpool

import (
	"database/sql"
	"math"
	"sync"
	"time"
)

// A Meter sees only the transactions that Rheo begins for handlers. The application can fill the same pool with its own
// queries, so the heartbeat also uses the pool's statistics, which cover every caller.

// Usage is a reading of a pool's statistics.
type Usage struct {
	Pool
	Waited time.Duration // the total for all callers since the pool was created
	// IsGrowing is true if callers may have waited for new connections to open, rather than for busy ones.
	IsGrowing bool
}

// UsageReporter is a store that runs on a connection pool.
type UsageReporter interface {
	// PoolUsage is for Rheo's heartbeats. It does not call the database.
	PoolUsage() Usage
}

// ReadSQLUsage reads the statistics of a database/sql pool.
func ReadSQLUsage(db *sql.DB) Usage {
	return Usage{Pool: DescribeSQL(db), Waited: db.Stats().WaitDuration}
}

// UsageMeter compares successive readings of one pool. It is safe for concurrent use.
type UsageMeter struct {
	mu       sync.Mutex
	readAt   time.Time
	waited   time.Duration
	shortage Shortage
}

// Shortage records a new reading, and returns the pool's shortage since the previous one. A reading that follows too
// soon gets the previous answer.
func (m *UsageMeter) Shortage(u Usage) Shortage {
	const minWaiting = 0.5 // the average number of waiting callers that counts as a shortage
	m.mu.Lock()
	defer m.mu.Unlock()
	passed := time.Since(m.readAt)
	if passed < meterWindow/2 {
		return m.shortage
	}
	waiting := float64(u.Waited-m.waited) / float64(passed)
	m.readAt = time.Now()
	m.waited = u.Waited
	m.shortage = Shortage{}
	if waiting >= minWaiting && u.Size > 0 && !u.IsGrowing {
		m.shortage = Shortage{Size: u.Size, NeededSize: u.Size + int(math.Ceil(waiting)) + ownConnections, Setting: u.Setting}
	}
	return m.shortage
}
