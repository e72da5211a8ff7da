package consumer

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/observe"
)

// If the database is down for a minute, a client with fifty consumers logs only two lines: one when it fails, and one
// when it recovers (TestOutageIsLoggedOnce). This takes two levels:
//
//	callMonitor  per run     decides when the run's outage starts and ends, and tells the observer
//	outageLog    per client  logs when the first run's outage starts, and when the last one's ends
//
// While [Client.HasOutage] is true, the client suppresses other warnings, and may skip a stopping run's last writes
// (its heartbeat and the record of a drain), so the times below affect that too.
//
// A monitor calls the log while holding its own lock, so the log must never call a monitor.

const (
	// An outage ends when all operations work again and none has failed for recoveryTime. Otherwise, intermittent
	// failures would flood the log.
	recoveryTime = 5 * time.Second
	// An operation that hasn't been retried for staleFailureTime no longer counts as failing. There may be nothing left
	// to settle, for example.
	staleFailureTime = time.Minute
)

// callMonitor is the state shared by a run's store calls: their timeout, and which operations are failing.
type callMonitor struct {
	health   *Health
	report   *reporter
	log      *outageLog
	pace     *timing.Pace
	callTime timing.CallTime

	mu          sync.Mutex
	hasOutage   bool
	lastFailure time.Time
	failing     map[string]time.Time // last failure of each operation that hasn't succeeded since
}

func (m *callMonitor) newStoreCalls(operation string, kind callKind) *storeCalls {
	return &storeCalls{monitor: m, operation: operation, kind: kind}
}

func (m *callMonitor) recordFailure(ctx context.Context, operation string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.hasOutage {
		m.hasOutage = true
		m.failing = make(map[string]time.Time)
		m.log.beginOutage(ctx, m, operation, err)
		m.report.sendNotice(ctx, observe.StoreUnavailable, err)
	}
	m.lastFailure = time.Now()
	m.failing[operation] = m.lastFailure
}

func (m *callMonitor) recordSuccess(ctx context.Context, operation string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.hasOutage {
		return
	}
	delete(m.failing, operation)
	maps.DeleteFunc(m.failing, func(_ string, failedAt time.Time) bool { return time.Since(failedAt) > staleFailureTime })
	if len(m.failing) == 0 && time.Since(m.lastFailure) >= recoveryTime {
		m.hasOutage = false
		m.log.endOutage(ctx, m)
		m.report.sendNotice(ctx, observe.StoreAvailable, nil)
	}
}

type outageLog struct {
	logger  *slog.Logger
	mu      sync.Mutex
	began   time.Time
	failing map[*callMonitor]bool // runs that currently have an outage
}

func (l *outageLog) beginOutage(ctx context.Context, run *callMonitor, operation string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.failing) == 0 {
		l.failing = make(map[*callMonitor]bool)
		l.began = time.Now()
		message := "the store fails; consumers try again until it works"
		if errors.Is(err, dbpool.ErrFull) {
			message = "the pool has no free connection; consumers try again until it has one"
		}
		l.logger.LogAttrs(ctx, slog.LevelWarn, message,
			slog.String("operation", operation), slog.String("reason", errkind.Reason(err)), slog.Any("error", err))
	}
	l.failing[run] = true
}

func (l *outageLog) endOutage(ctx context.Context, run *callMonitor) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.failing, run)
	if len(l.failing) == 0 {
		l.logger.LogAttrs(ctx, slog.LevelInfo, "the store works again", slog.Duration("after", time.Since(l.began)))
	}
}

// forgetRun removes a run that has ended, possibly during an outage.
func (l *outageLog) forgetRun(run *callMonitor) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.failing, run)
}

// HasOutage reports whether the store is failing for any run.
func (c *Client) HasOutage() bool {
	c.outages.mu.Lock()
	defer c.outages.mu.Unlock()
	return len(c.outages.failing) > 0
}
