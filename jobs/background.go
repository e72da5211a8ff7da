package jobs

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/timing"
)

// A client has one set of loops for all the classes that it is consuming from a SQL table. Each round asks in a single
// statement which of them have any rows of interest, so that an idle class costs next to nothing. The loops only read.
// They dispatch the rest to a goroutine of the class, where a backlog, a lock or an error holds up no other class.

// background is what a client does for one SQL table. It is safe for concurrent use.
type background struct {
	running runningJobs

	mu      sync.Mutex
	members []*companion
	loops   []*loop
	tasks   *taskGroup // runs the loops while there are members
}

// loop makes a round of all members at each interval, and one of the newcomers shortly after they have joined.
type loop struct {
	interval  time.Duration
	round     func(ctx context.Context, members []*companion) error
	warning   string
	wake      chan struct{}
	newcomers []*companion // guarded by background.mu
}

func (c *class) findBackground() *background {
	found, ok := c.client.Backgrounds.Load(c.table.Name)
	if !ok {
		found, _ = c.client.Backgrounds.LoadOrStore(c.table.Name, new(background))
	}
	return found.(*background)
}

func (b *background) join(ctx context.Context, c *companion) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.members) == 0 {
		b.loops = []*loop{
			{interval: batchInterval, round: make(batchRounds).findReady, warning: cannotPublish},
			{interval: letterInterval, round: new(letterRounds).findNewLetters, warning: cannotCheckLetters},
			{interval: sweepInterval, round: findOverdue, warning: cannotSweep},
			{interval: sweepInterval, round: followSettings, warning: cannotPrepare},
			{interval: sweepInterval, round: new(removalRounds).findExpired, warning: cannotRemove},
		}
		_, b.tasks = newTaskGroup(context.WithoutCancel(ctx))
		for _, l := range b.loops {
			l.wake = make(chan struct{}, 1)
			b.tasks.start(func(ctx context.Context) error { return b.run(ctx, l) })
		}
	}
	b.members = append(b.members, c)
	for _, l := range b.loops {
		l.newcomers = append(l.newcomers, c)
		timing.TrySend(l.wake)
	}
}

// leave stops the loops if c is the last member, and waits for them.
func (b *background) leave(c *companion) {
	b.mu.Lock()
	b.members = slices.DeleteFunc(b.members, func(member *companion) bool { return member == c })
	isLast := len(b.members) == 0
	tasks := b.tasks
	b.mu.Unlock()
	if isLast {
		_ = tasks.stop() // the loops log their errors
	}
}

func (b *background) run(ctx context.Context, l *loop) error {
	const joinPause = 100 * time.Millisecond // lets the classes that start together share a round
	ticker := time.NewTicker(l.interval)
	defer ticker.Stop()
	for {
		isForAll := true
		select {
		case <-ctx.Done():
		case <-ticker.C:
		case <-l.wake:
			isForAll = false
			timing.WaitUnlessEnded(joinPause, ctx.Done())
		}
		if ctx.Err() != nil {
			return nil
		}
		members := b.listMembers(l, isForAll)
		limited, cancel := context.WithTimeout(ctx, maxCallTime)
		err := l.round(limited, members)
		cancel()
		if err != nil {
			members[0].warn(ctx, l.warning, err)
		}
	}
}

func (b *background) listMembers(l *loop, isForAll bool) []*companion {
	b.mu.Lock()
	defer b.mu.Unlock()
	newcomers := l.newcomers
	l.newcomers = nil
	return filter(b.members, func(c *companion) bool { return isForAll || slices.Contains(newcomers, c) })
}

func filter(members []*companion, keep func(*companion) bool) []*companion {
	return slices.DeleteFunc(slices.Clone(members), func(c *companion) bool { return !keep(c) })
}

// survey returns the earliest time of a kind of row for each stream that has any, by the stream's ID.
func survey(ctx context.Context, companions []*companion, kind jobtable.Survey) (map[string]time.Time, error) {
	var ids []string
	for _, c := range companions {
		if id := c.findStreamID(); id != "" {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 {
		return nil, nil
	}
	slices.Sort(ids)
	return companions[0].table.Survey(ctx, kind, slices.Compact(ids))
}

// dispatch starts the work in a goroutine of the class, and logs the warning if it fails. It does nothing if the class's
// consumer has stopped, or if earlier work with the same warning is still going on.
func (c *companion) dispatch(warning string, work task) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.chores == nil {
		return
	}
	if _, isBusy := c.busy.LoadOrStore(warning, true); isBusy {
		return
	}
	c.chores.start(func(ctx context.Context) error {
		defer c.busy.Delete(warning)
		if err := work(ctx); err != nil {
			c.warn(ctx, warning, err)
		}
		return nil
	})
}
