package pgstore

import (
	"context"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
)

// Each PostgreSQL backend plans the statements of a fetch separately, on first use and again after each vacuum of their
// tables. That takes up to 20 ms, mostly with the group's cursor locked. If twenty processes each spread their fetches
// over a dozen connections, the group would stall for seconds, so back-to-back fetches stay on one connection.
//
// The transactional live loads in bench/fleet depend on these limits.
const (
	stickyCheck   = 200 * time.Millisecond // how often to check that the pool can still spare the connection
	maxStickyIdle = 2 * time.Second
	maxStickyAge  = time.Minute // so that the pool can enforce its connection lifetime
)

// stickySource is a [connSource] that keeps one connection between calls, as long as the pool has others to spare.
type stickySource struct {
	connSource

	mu   sync.Mutex
	idle *stickyConn
}

type stickyConn struct {
	borrowedConn
	since  time.Time
	usedAt time.Time
	timer  *time.Timer // runs checkIdle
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

func (s *stickySource) hasSpare() bool {
	pool := s.describe()
	return pool.Size == 0 || pool.InUse+2 <= pool.Size
}

// keepIdle keeps conn for the next call, for at most maxStickyIdle. It returns false if another connection is already
// being kept.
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

// takeIdle removes and returns the idle connection, or nil. A non-nil wanted restricts it to that connection, so that a
// timer that fires late can't take a newer one. The caller must either pass the result to keepIdle or give it back.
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

func (s *stickySource) giveBackIdle(wanted *stickyConn) {
	conn := s.takeIdle(wanted)
	if conn != nil {
		conn.giveBack(context.Background(), nil) //nolint:forbidigo // a timer has no caller, and only an error would need the context
	}
}
