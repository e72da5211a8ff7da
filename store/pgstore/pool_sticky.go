package pgstore

import (
	"context"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
)

// Each server process plans the statements of a fetch for itself: at its first fetch, and again after each vacuum of their tables. That takes
// up to 20 ms, mostly while it has the cursor locked. If the fetches of twenty processes wandered through pools of a dozen connections, the
// group would stand still for seconds. So fetches that follow each other closely stay on one connection.
//
// The live loads of bench/fleet with transactions need these limits.
const (
	stickyCheck   = 200 * time.Millisecond // how often it checks that the pool can spare an idle connection
	maxStickyIdle = 2 * time.Second
	maxStickyAge  = time.Minute // so that the pool can apply its own limits
)

// stickySource is a [connSource] that keeps a connection between calls, while the pool has others to spare.
type stickySource struct {
	connSource

	mu   sync.Mutex
	idle *stickyConn // or nil
}

type stickyConn struct {
	borrowedConn
	since  time.Time
	usedAt time.Time
	timer  *time.Timer // gives it back
}

func (s *stickySource) withConn(ctx context.Context, run func(*pgx.Conn) error) error {
	conn := s.takeIdle(nil)
	if conn == nil {
		borrowed, err := s.borrow(ctx)
		if err != nil {
			return err
		}
		conn = &stickyConn{borrowedConn: borrowed, since: time.Now()}
	}
	err := conn.use(run)
	mayKeep := err == nil && time.Since(conn.since) <= maxStickyAge && s.hasSpare()
	isKept := mayKeep && s.keepIdle(conn)
	if !isKept {
		conn.giveBack(ctx, err)
	}
	return err
}

// hasSpare reports whether the pool has two more connections for others.
func (s *stickySource) hasSpare() bool {
	pool := s.describe()
	return pool.Size == 0 || pool.InUse+2 <= pool.Size
}

// keepIdle keeps the connection for the next call, or until maxStickyIdle has passed. It returns false if another connection is kept already.
func (s *stickySource) keepIdle(conn *stickyConn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.idle != nil {
		return false
	}
	s.idle = conn
	conn.usedAt = time.Now()
	conn.timer = time.AfterFunc(stickyCheck, func() { s.checkIdle(conn) })
	return true
}

func (s *stickySource) checkIdle(conn *stickyConn) {
	s.mu.Lock()
	mayKeep := s.idle == conn && time.Since(conn.usedAt) < maxStickyIdle && s.hasSpare()
	if mayKeep {
		conn.timer.Reset(stickyCheck)
	}
	s.mu.Unlock()
	if !mayKeep {
		s.giveBackIdle(conn)
	}
}

// takeIdle returns the connection that is kept, or nil. If wanted is not nil, it takes only that one: a timer that fires late must not
// take a newer connection. Whoever gets a connection must keep it again or give it back.
func (s *stickySource) takeIdle(wanted *stickyConn) *stickyConn {
	s.mu.Lock()
	defer s.mu.Unlock()
	conn := s.idle
	if conn == nil || (wanted != nil && wanted != conn) {
		return nil
	}
	s.idle = nil
	conn.timer.Stop()
	return conn
}

// giveBackIdle gives back the connection that takeIdle returns.
func (s *stickySource) giveBackIdle(wanted *stickyConn) {
	conn := s.takeIdle(wanted)
	if conn != nil {
		conn.giveBack(context.Background(), nil) //nolint:forbidigo // a timer has no caller, and only an error would need the context
	}
}
