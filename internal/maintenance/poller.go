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

// poller looks for events of all groups whose consumers wait, with one call for all of them. Hints (notifications) make consumers fetch at once. Polling
// finds the rest: a retry that is due, an expired lease of another process, or an event whose hint was lost or ignored.
//
// With a stream for each tenant, even that one call would read thousands of rows each second. So while notifications work, the poller leaves
// out quiet groups. Such a group has nothing unfinished, and its stream has had no hint lately. Only a new event or an operator can give them
// work. Because a hint can be lost, each poll still includes some of them, in turns. For example, of 2,000 quiet groups it includes 34, and so
// reaches each once a minute.
type poller struct {
	config *Config
	looks  timing.CallTime

	hasHints bool // notifications worked at the last poll
	streams  map[string]*polledStream
	groups   map[store.GroupName]polledGroup
}

// polledStream says whether the groups of a stream may count as quiet.
type polledStream struct {
	hints       <-chan struct{}
	stopHints   func()
	activeUntil time.Time
}

// polledGroup has the last answer of the store about a group.
type polledGroup struct {
	askedAt time.Time
	isQuiet bool
}

const (
	// quietPerPoll is the least number of quiet groups in a poll. So nothing changes for a process that has no more groups than this.
	quietPerPoll = 10
	// quietRound is the longest time between two polls of a quiet group.
	quietRound = time.Minute
	// activeTime is how long the groups of a stream are polled after a hint. A consumer may leave the hint to another process, which can fail.
	activeTime = 5 * time.Second
	// unhintedTime is the same after work has come without a hint, for example from a process that sends no notifications.
	unhintedTime = 10 * time.Minute
)

func pollIdleGroups(ctx context.Context, c *Config) {
	p := &poller{config: c, streams: make(map[string]*polledStream)}
	defer p.watchStreams(nil)
	tick := time.NewTicker(consumer.PollInterval(c.Store))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		tick.Reset(consumer.PollInterval(c.Store)) // it may depend on whether the store gets notifications
		p.poll(ctx)
	}
}

func (p *poller) poll(ctx context.Context) {
	waiting := slices.DeleteFunc(p.config.Client.ListRuns(), func(r *consumer.Run) bool { return !r.NeedsPoll() })
	if len(waiting) == 0 {
		return
	}
	limited, end := p.looks.WithTimeout(ctx, timing.MaxCallTime)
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

// findQuiet brings up to date which of the groups are quiet.
func (p *poller) findQuiet(ctx context.Context, groups []store.GroupName) error {
	p.watchStreams(p.config.listRunningStreams())
	asked := p.chooseGroups(groups)
	quiet, hasHints, err := p.config.Store.FindQuiet(ctx, asked)
	p.hasHints = hasHints && err == nil
	if !p.hasHints {
		p.groups = nil
		return err
	}
	now := time.Now()
	isQuiet := setOf(quiet)
	for _, g := range asked {
		if p.groups[g].isQuiet && !isQuiet[g] {
			p.streams[g.Stream].activeUntil = now.Add(unhintedTime)
		}
		p.groups[g] = polledGroup{askedAt: now, isQuiet: isQuiet[g]}
	}
	return nil
}

// chooseGroups returns the groups of which the store should say whether they are quiet. It forgets all groups that do not wait, or whose
// stream is active.
func (p *poller) chooseGroups(groups []store.GroupName) (asked []store.GroupName) {
	if !p.hasHints {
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

// watchStreams notes which of the streams have had a hint, and stops watching all others. The names are sorted.
func (p *poller) watchStreams(names []string) {
	maps.DeleteFunc(p.streams, func(name string, s *polledStream) bool {
		_, isRunning := slices.BinarySearch(names, name)
		if !isRunning {
			s.stopHints()
		}
		return !isRunning
	})
	activeUntil := time.Now().Add(activeTime)
	for _, name := range names {
		s := p.streams[name]
		if s == nil {
			s = &polledStream{activeUntil: activeUntil}
			s.hints, s.stopHints = p.config.Store.Notify(name)
			p.streams[name] = s
		}
		select {
		case <-s.hints:
			s.activeUntil = timing.Later(s.activeUntil, activeUntil)
		default:
		}
	}
}
