package rheo

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/store"
)

// maintenance runs while a client has consumers or receivers, once for all of them. It tells the store that their groups are in use, and
// removes old events from their streams. Several processes do the same work without an agreement: what one has removed, the others no longer
// find.
type maintenance struct {
	client *Client
	cancel context.CancelFunc
	done   sync.WaitGroup
	joined chan struct{}     // receives a value when a group has got a consumer
	toMark chan []StreamInfo // see markStreams

	isFailing bool
	trimmed   map[string]trimmedStream // by name
}

// trimmedStream is a stream as it was when this process last trimmed it.
type trimmedStream struct {
	config     StreamConfig
	last       []int64
	restsUntil time.Time // until then it needs no trimming, unless it changes
}

const (
	keepAliveInterval = time.Minute
	trimInterval      = 10 * time.Second
	maxTrimRest       = time.Hour // a trim also removes the copies of events that no group needs any more
)

func startMaintenance(ctx context.Context, c *Client) *maintenance {
	ctx, cancel := context.WithCancel(ctx)
	m := &maintenance{client: c, cancel: cancel, joined: make(chan struct{}, 1), trimmed: make(map[string]trimmedStream)}
	m.toMark = make(chan []StreamInfo, 1)
	m.done.Go(func() { m.run(ctx) })
	m.done.Go(func() { m.markStreams(ctx) })
	if finder, ok := c.ownStore.(store.DueFinder); ok {
		m.done.Go(func() { m.pollIdleGroups(ctx, finder) })
	}
	if scheduler, ok := c.ownStore.(Scheduler); ok {
		m.done.Go(func() { m.appendDueEvents(ctx, scheduler) })
	}
	return m
}

func (m *maintenance) stop() {
	m.cancel()
	m.done.Wait()
}

func (m *maintenance) run(ctx context.Context) {
	keepAlive := time.NewTimer(0)
	trim := time.NewTimer(0)
	defer keepAlive.Stop()
	defer trim.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.joined:
			keepAlive.Reset(0)
		case <-keepAlive.C:
			groups := m.client.listRunning()
			m.callStore(ctx, func(ctx context.Context) error { return m.client.store.KeepAlive(ctx, groups) })
			keepAlive.Reset(keepAliveInterval)
		case <-trim.C:
			trim.Reset(m.trimStreams(ctx))
		}
	}
}

// trimStreams removes old events from all streams whose groups run here. It returns the time until it should do so again.
// That is longer while nothing is appended or removed, so that idle streams cost next to nothing.
func (m *maintenance) trimStreams(ctx context.Context) time.Duration {
	names := m.client.listRunningStreams()
	if len(names) == 0 {
		return keepAliveInterval
	}
	var infos []StreamInfo
	m.callStore(ctx, func(ctx context.Context) (err error) {
		infos, err = m.client.store.Streams(store.AllowPending(ctx), names...)
		return err
	})
	select {
	case m.toMark <- infos:
	default: // it is still busy with an earlier round
	}
	wait := keepAliveInterval
	for i := range infos {
		if infos[i].Config.hasLimits() {
			wait = min(wait, m.trimStream(ctx, &infos[i]))
		}
	}
	return backoff{min: wait, max: wait}.delay(1)
}

// trimStream removes old events from a stream, unless it cannot have any yet. It returns the time until the next round.
func (m *maintenance) trimStream(ctx context.Context, info *StreamInfo) (wait time.Duration) {
	wait = keepAliveInterval
	before := m.trimmed[info.Name]
	switch {
	case !slices.Equal(info.Last, before.last) || info.Config != before.config:
		wait = trimInterval
	case time.Now().Before(before.restsUntil):
		return wait
	}
	trimmed := trimmedStream{config: info.Config, last: info.Last}
	m.callStore(ctx, func(ctx context.Context) error {
		removed, timeToOld, err := m.client.Stream(info.Name).trimOld(ctx, info, func(took time.Duration) {
			const share = 4 // so that it uses at most a fifth of the time
			waitUnlessEnded(share*took, ctx.Done())
		})
		switch {
		case removed > 0 && ctx.Err() != nil:
			// there was more to remove than the time of a call allows
			wait = 0
			err = nil
		case removed > 0:
			wait = trimInterval
		case err == nil:
			trimmed.restsUntil = time.Now().Add(min(timeToOld, maxTrimRest))
		}
		return err
	})
	m.trimmed[info.Name] = trimmed
	return wait
}

// callStore makes a call to the store. The next round tries again. If the store cannot be reached, the consumers report it.
func (m *maintenance) callStore(ctx context.Context, call func(context.Context) error) {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	err := call(ctx)
	isFailing := err != nil && !errors.Is(err, ErrNotFound) && !m.client.isOutage(ctx, err)
	if isFailing && !m.isFailing {
		m.client.logger.LogAttrs(ctx, slog.LevelWarn, "cannot remove old events; trying again from time to time", slog.Any("error", err))
	}
	m.isFailing = isFailing
}

// listRunningStreams returns the streams that have a consumer or a receiver in this process.
func (c *Client) listRunningStreams() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	names := make([]string, 0, len(c.running))
	for r := range c.running {
		names = append(names, r.group.stream.name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// listRunning returns the groups that have a consumer or a receiver in this process.
func (c *Client) listRunning() []store.GroupName {
	c.mu.Lock()
	defer c.mu.Unlock()
	return groupsOf(slices.Collect(maps.Keys(c.running)))
}

// pollIdleGroups looks for events of all groups whose consumers wait, with one call for all of them. So hundreds of idle groups cost the
// database next to nothing. Hints make consumers fetch at once. Polling finds the rest: a retry that is due, an expired lease of
// another process, or an event whose hint was lost.
func (m *maintenance) pollIdleGroups(ctx context.Context, finder store.DueFinder) {
	tick := time.NewTicker(pollInterval(m.client.store))
	defer tick.Stop()
	var looks callTime
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		tick.Reset(pollInterval(m.client.store)) // it may depend on whether the store gets notifications
		waiting := m.client.listWaiting()
		if len(waiting) == 0 {
			continue
		}
		limited, end := looks.limitTime(ctx, maxCallTime)
		due, err := finder.FindDue(limited, groupsOf(waiting))
		end()
		for _, r := range waiting {
			r.recordLook(ctx, err)
			if err != nil || slices.Contains(due, r.group.storeName()) { // a fetch may still work, or end the run
				trySend(r.wakeups.events)
			}
		}
	}
}

// recordLook notes whether the store could look for events. Err is nil also if it has leased some.
func (r *run) recordLook(ctx context.Context, err error) {
	switch {
	case r.isStopping(): // its health is final
	case err != nil:
		r.health.set(lookCall, err)
		r.looks.recordFailure(ctx, err)
	default:
		r.health.set(lookCall, nil)
		r.looks.recordSuccess(ctx)
		if r.leases.len() == 0 { // no settlement is left that could succeed
			r.health.set(settlingCall, nil)
		}
	}
}

// listWaiting returns the runs that wait for events.
func (c *Client) listWaiting() []*run {
	c.mu.Lock()
	defer c.mu.Unlock()
	var waiting []*run
	for r := range c.running {
		if r.isWaiting.Load() {
			waiting = append(waiting, r)
		}
	}
	return waiting
}

func groupsOf(runs []*run) []store.GroupName {
	var groups []store.GroupName
	for _, r := range runs {
		if name := r.group.storeName(); !slices.Contains(groups, name) {
			groups = append(groups, name)
		}
	}
	return groups
}
