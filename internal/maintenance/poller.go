package maintenance

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// poller polls for all of a client's idle groups with a single store call. Notifications normally make consumers fetch
// immediately, and polling finds the remaining work: a retry that is due, another process's expired lease, or an event
// whose notification was lost or ignored. The groups of a busy stream are woken in turns instead (poller_schedule.go).
//
// With a stream per tenant, even that single call would read thousands of rows per second. As long as notifications are
// working, the poller therefore skips quiet groups. A group is quiet if it has no unfinished events and its stream has
// had no recent notification, so that only a new event or an operator can give it work. Because a notification can be
// lost, each poll still includes some quiet groups, in rotation. With 2,000 quiet groups, for example, a poll includes
// 34 of them, which reaches every group once a minute.
type poller struct {
	config   *Config
	callTime timing.CallTime
	schedule pollSchedule

	hasNotifications bool // whether notifications were working at the last poll
	streams          map[string]*polledStream
	groups           map[store.GroupName]polledGroup
}

// polledStream tracks a stream's notifications. None of the stream's groups counts as quiet before activeUntil.
type polledStream struct {
	notifications <-chan struct{}
	stopWatching  func()
	activeUntil   time.Time
}

// polledGroup is the store's last answer to whether a group is quiet.
type polledGroup struct {
	askedAt time.Time
	isQuiet bool
}

const (
	// quietPerPoll is the minimum number of quiet groups in a poll. A process with no more idle groups than this polls
	// all of them every time.
	quietPerPoll = 10
	quietRound   = time.Minute // the longest that a quiet group goes without a poll
	// activeTime is how long we keep polling a stream's groups after a notification. Our consumer may have left the
	// event to another process, which could then fail.
	activeTime = 5 * time.Second
	// unannouncedTime is how long we keep polling a stream's groups after finding work that no notification announced,
	// for example from a process that sends no notifications.
	unannouncedTime = 10 * time.Minute
)

func pollIdleGroups(ctx context.Context, c *Config) {
	p := &poller{config: c, streams: make(map[string]*polledStream)}
	defer p.watchStreams(nil)
	p.schedule.pollAt = time.Now().Add(consumer.PollInterval(c.Store))
	for {
		timing.WaitUnlessEnded(time.Until(p.schedule.findNext()), ctx.Done())
		if ctx.Err() != nil {
			return
		}
		// The interval may depend on whether the store's notifications are currently working.
		interval := consumer.PollInterval(c.Store)
		now := time.Now()
		for _, r := range p.listWaiting(p.schedule.takeTurns(interval, now)) {
			r.Polled(ctx, true, nil) // the fetch stands in for the poll, and reports its own errors
		}
		if !now.Before(p.schedule.pollAt) {
			groups := p.schedule.takePoll(GroupsOf(c.Client.ListRuns()), c.Client.TakeReadCounts(), interval, now)
			p.poll(ctx, p.listWaiting(groups))
		}
	}
}

// listWaiting returns the idle runs of these groups.
func (p *poller) listWaiting(groups []store.GroupName) []*consumer.Run {
	isListed := setOf(groups)
	return slices.DeleteFunc(p.config.Client.ListRuns(), func(r *consumer.Run) bool { return !isListed[r.Name] || !r.NeedsPoll() })
}

func (p *poller) poll(ctx context.Context, waiting []*consumer.Run) {
	if len(waiting) == 0 {
		return
	}
	limited, end := p.callTime.WithTimeout(ctx, timing.MaxCallTime)
	due, err := p.findDue(limited, GroupsOf(waiting))
	end()
	isDue := setOf(due)
	for _, r := range waiting {
		r.Polled(ctx, isDue[r.Name], err)
	}
}

func (p *poller) findDue(ctx context.Context, groups []store.GroupName) ([]store.GroupName, error) {
	if !p.config.CanFindQuiet || len(groups) <= quietPerPoll {
		p.groups = nil
		return p.config.Store.FindDue(ctx, groups)
	}
	if err := p.findQuiet(ctx, groups); err != nil {
		return nil, err
	}
	groups = slices.DeleteFunc(groups, func(g store.GroupName) bool { return p.groups[g].isQuiet })
	if len(groups) == 0 {
		return nil, nil
	}
	return p.config.Store.FindDue(ctx, groups)
}

func (p *poller) findQuiet(ctx context.Context, groups []store.GroupName) error {
	p.watchStreams(p.config.listRunningStreams())
	asked := p.chooseGroups(groups)
	quiet, hasNotifications, err := p.config.Store.FindQuiet(ctx, asked)
	p.hasNotifications = hasNotifications && err == nil
	if !p.hasNotifications {
		p.groups = nil
		return err
	}
	now := time.Now()
	isQuiet := setOf(quiet)
	for _, g := range asked {
		if p.groups[g].isQuiet && !isQuiet[g] {
			p.streams[g.Stream].activeUntil = now.Add(unannouncedTime)
		}
		p.groups[g] = polledGroup{askedAt: now, isQuiet: isQuiet[g]}
	}
	return nil
}

// chooseGroups returns the groups to pass to FindQuiet: those that may have become quiet, plus the quiet groups that
// have gone longest without a check. It also drops from p.groups every group that is no longer idle or whose stream is
// active.
func (p *poller) chooseGroups(groups []store.GroupName) (asked []store.GroupName) {
	if !p.hasNotifications {
		groups = nil
	}
	now := time.Now()
	known := make(map[store.GroupName]polledGroup, len(groups))
	var quiet []store.GroupName
	for _, g := range groups {
		s := p.streams[g.Stream]
		if s == nil || now.Before(s.activeUntil) {
			continue
		}
		known[g] = p.groups[g]
		if known[g].isQuiet {
			quiet = append(quiet, g)
		} else if now.Sub(known[g].askedAt) >= activeTime {
			asked = append(asked, g)
		}
	}
	p.groups = known
	slices.SortFunc(quiet, func(a, b store.GroupName) int { return known[a].askedAt.Compare(known[b].askedAt) })
	polls := max(1, int(quietRound/consumer.PollInterval(p.config.Store)))
	n := max(quietPerPoll, (len(quiet)+polls-1)/polls)
	return append(asked, quiet[:min(n, len(quiet))]...)
}

// watchStreams watches exactly the named streams, and extends the active period of each stream that has had a
// notification. The names must be sorted.
func (p *poller) watchStreams(names []string) {
	maps.DeleteFunc(p.streams, func(name string, s *polledStream) bool {
		_, isRunning := slices.BinarySearch(names, name)
		if !isRunning {
			s.stopWatching()
		}
		return !isRunning
	})
	activeUntil := time.Now().Add(activeTime)
	for _, name := range names {
		s := p.streams[name]
		if s == nil {
			s = &polledStream{activeUntil: activeUntil}
			s.notifications, s.stopWatching = p.config.Store.Notify(name)
			p.streams[name] = s
		}
		select {
		case <-s.notifications:
			s.activeUntil = timing.Later(s.activeUntil, activeUntil)
		default:
		}
	}
}
