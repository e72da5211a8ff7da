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

// If the database is down for a minute, fifty consumers of one client write two log lines: one when it fails, and one when it works again
// (TestOutageIsLoggedOnce). That takes two levels:
//
//	callMonitor  one for each run (a running consumer or receiver)  decides when its outage begins and ends, and tells the observer
//	outageLog    one for each client                                logs when the first run's outage begins, and the last one's ends
//
// While [Client.HasOutage] is true, the client leaves out other warnings, and may skip the last writes of a run that
// ends: its heartbeat, and the record of a drain. So the times below also decide that.
//
// A monitor calls the log with its own lock held, so the log must never call a monitor.

const (
	// An outage ends when all operations work again, and none has failed for recoveryTime. Otherwise the log would fill up if one call of ten fails.
	recoveryTime = 5 * time.Second
	// An operation that was not tried again for staleFailureTime no longer counts as failing. There may be nothing left to settle, for example.
	staleFailureTime = time.Minute
)

// callMonitor has what all calls of one run share: their timeout, and which operations fail.
type callMonitor struct {
	health   *Health
	report   *reporter
	log      *outageLog
	pace     *timing.Pace
	callTime timing.CallTime

	mu          sync.Mutex
	hasOutage   bool
	lastFailure time.Time
	failing     map[string]time.Time // the last failure of each operation that has not worked since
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

// outageLog logs an outage once for all consumers and receivers of a client.
type outageLog struct {
	logger  *slog.Logger
	mu      sync.Mutex
	began   time.Time
	failing map[*callMonitor]bool // the runs for which the store fails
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

// forgetRun removes a run that ends while the store fails.
func (l *outageLog) forgetRun(run *callMonitor) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.failing, run)
}

// HasOutage reports whether the store fails for some run.
func (c *Client) HasOutage() bool {
	c.outages.mu.Lock()
	defer c.outages.mu.Unlock()
	return len(c.outages.failing) > 0
}
