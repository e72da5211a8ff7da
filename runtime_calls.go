package rheo

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/observe"
)

// This file is about a store that is slow or down. It answers three questions: how long a call may take (callTime),
// whether an error ends the run (endsRun), and what the log says (outage). If the database is away for a minute, fifty
// consumers of one client write two lines: one when it fails, and one when it works again.

// storeCalls follows the calls of one operation of the store, such as "store.fetch".
type storeCalls struct {
	run       *run
	operation string
	failures  atomic.Int64 // in a row
}

// callTime limits the time of calls to the store. A call may take 3 seconds, so that a dead connection does not hold up a run for long. After
// each timeout the next call may take twice as long, so that a slow store still works. The longer time stays for a minute after a call has
// needed it: a store whose commits are slow still answers a fetch at once if there is nothing to lease.
type callTime struct {
	mu       sync.Mutex
	timeouts int       // since the store became slow
	slowAt   time.Time // when a call has last needed more than half of its time
	// A deploy starts many processes at once, and none knows of the others yet. So if the first answer shows that the store is far away,
	// calls may take twice as long until startEnds.
	hasCalled bool
	startEnds time.Time
	// slowest is the longest time that a recent call has taken without timing out.
	slowest   time.Duration
	slowestAt time.Time
}

const (
	minCallTime = 3 * time.Second
	maxCallTime = 30 * time.Second
)

// limitTime returns the context for a call that may take no longer than most. Call end when the store has answered.
func (c *callTime) limitTime(ctx context.Context, most time.Duration) (limited context.Context, end func()) {
	return c.limitQueuedTime(ctx, 0, most)
}

// limitQueuedTime is like limitTime for a call that may first have to wait for those of other processes.
func (c *callTime) limitQueuedTime(ctx context.Context, queueTime, most time.Duration) (limited context.Context, end func()) {
	began := time.Now()
	c.mu.Lock()
	if began.Sub(c.slowAt) > time.Minute {
		c.timeouts = 0
	}
	timeouts := c.timeouts
	if began.Before(c.startEnds) {
		queueTime = max(queueTime, minCallTime)
	}
	limit := min(minCallTime<<min(timeouts, 10)+queueTime, most)
	isFirst := !c.hasCalled
	c.hasCalled = true
	c.mu.Unlock()
	limited, cancel := context.WithTimeout(ctx, limit)
	return limited, func() {
		cancel()
		took := time.Since(began)
		c.mu.Lock()
		defer c.mu.Unlock()
		if isFirst && took > quickCall && took <= limit/2 {
			c.startEnds = time.Now().Add(sharedTime)
		}
		if took > limit/2 {
			c.slowAt = time.Now()
		}
		if took >= limit-limit/10 { // a server that knows the deadline gives up just before it
			c.timeouts = max(c.timeouts, timeouts+1) // calls that time out together count once
		} else if took > c.slowest || time.Since(c.slowestAt) > maxCallTime {
			c.slowest = took
			c.slowestAt = time.Now()
		}
	}
}

// slowestCall returns the longest time that the store has recently needed for an answer.
func (c *callTime) slowestCall() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.slowestAt) > 2*maxCallTime { // an idle run makes no call that would replace it
		return 0
	}
	return c.slowest
}

// limitTime uses one limit for all operations of the run. If the commits of fetches are slow, so are those of settles.
func (c *storeCalls) limitTime(ctx context.Context, most time.Duration) (limited context.Context, end func()) {
	const margin = 4
	calls := &c.run.outage.callTime
	if !c.run.pace.isShared() {
		return calls.limitTime(ctx, most)
	}
	// The call may have to wait for those of other processes. That is no sign of a dead connection.
	return calls.limitQueuedTime(ctx, max(margin*calls.slowestCall(), minCallTime), most)
}

// recordFailure returns how many failures there were in a row.
func (c *storeCalls) recordFailure(ctx context.Context, err error) int {
	c.run.outage.recordFailure(ctx, c.operation, err)
	return int(c.failures.Add(1))
}

func (c *storeCalls) recordSuccess(ctx context.Context) {
	c.run.outage.recordSuccess(ctx, c.operation)
	c.failures.Store(0)
}

// endsRun reports whether the run must end with this error of the store. At the start, a refusal means a wrong password or a missing table. Once
// the run has worked, it is something that passes, such as a change of passwords.
func (r *run) endsRun(err error) bool {
	return isPermanent(err) && (!r.hasWorked.Load() || !errors.Is(err, ErrRefused))
}

// outage remembers which operations of the store fail for a run. It begins with the first failure. It ends when all operations work
// again, and none has failed for 5 seconds: otherwise the log would fill up if one call of ten fails.
type outage struct {
	run      *run
	callTime callTime

	mu      sync.Mutex
	last    time.Time            // the last failure
	failing map[string]time.Time // the last failure of each operation that has not worked since
}

func (o *outage) recordFailure(ctx context.Context, operation string, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.last.IsZero() {
		o.failing = make(map[string]time.Time)
		o.run.client.outages.noteFailure(ctx, o.run, operation, err)
		o.run.report.sendNotice(ctx, observe.StoreUnavailable, err)
	}
	o.last = time.Now()
	o.failing[operation] = o.last
}

func (o *outage) recordSuccess(ctx context.Context, operation string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.last.IsZero() {
		return
	}
	delete(o.failing, operation)
	for other, failed := range o.failing {
		if time.Since(failed) > time.Minute { // there was no reason to try it again
			delete(o.failing, other)
		}
	}
	if len(o.failing) == 0 && time.Since(o.last) >= 5*time.Second {
		o.last = time.Time{}
		o.run.client.outages.noteSuccess(ctx, o.run)
		o.run.report.sendNotice(ctx, observe.StoreAvailable, nil)
	}
}

// outageLog logs an outage once for all consumers and receivers of a client.
type outageLog struct {
	logger *slog.Logger
	mu     sync.Mutex
	began  time.Time
	runs   map[*run]bool // those for which the store fails
}

func (l *outageLog) noteFailure(ctx context.Context, r *run, operation string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.runs) == 0 {
		l.runs = make(map[*run]bool)
		l.began = time.Now()
		l.logger.LogAttrs(ctx, slog.LevelWarn, "the store fails; consumers try again until it works",
			slog.String("operation", operation), slog.String("reason", reasonOf(err)), slog.Any("error", err))
	}
	l.runs[r] = true
}

func (l *outageLog) noteSuccess(ctx context.Context, r *run) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.runs, r)
	if len(l.runs) == 0 {
		l.logger.LogAttrs(ctx, slog.LevelInfo, "the store works again", slog.Duration("after", time.Since(l.began)))
	}
}

// isOutage reports whether an error of the maintenance means trouble of the whole store, which the consumers report. A refusal does
// if the store also refuses to list its streams, as after a change of passwords.
func (c *Client) isOutage(ctx context.Context, err error) bool {
	if err == nil || isTemporary(err) {
		return err != nil
	}
	c.outages.mu.Lock()
	isLogged := len(c.outages.runs) > 0
	c.outages.mu.Unlock()
	if isLogged || !errors.Is(err, ErrRefused) {
		return isLogged
	}
	ctx, cancel := context.WithTimeout(ctx, minCallTime)
	defer cancel()
	_, err = c.store.Streams(ctx)
	return err != nil
}

// removeRun removes a run that ends while the store fails.
func (l *outageLog) removeRun(r *run) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.runs, r)
}
