package heartbeat

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/activity"
	"github.com/rheo-go/rheo/store"
)

// This file works out from the heartbeat records which processes run each group, for rheo.GroupInfo.

// Process describes a process that runs a group.
type Process struct {
	ID                   int64
	Name, Version, Build string
	Work
	StartedAt, SeenAt time.Time
	Activity          *activity.Report // nil if unknown
	Filter            string           // the program's filter as JSON; empty if it has none, or if that is unknown
}

// Group is what the records say about one group.
type Group struct {
	// Processes lists the processes that currently run the group, sorted by name.
	Processes []Process
	// Departed lists the processes that have stopped running the group, or fallen silent, within about
	// [store.HeartbeatRetention].
	Departed []Process
	// SeenAt is the last time that any process is known to have run the group, or zero if no record mentions the group.
	SeenAt time.Time
	// FilterSeenAt is like SeenAt, but only for processes whose program has a filter.
	FilterSeenAt time.Time
}

// Describe returns what the records say about each of the groups. It ignores records that it cannot decode.
func Describe(groups []store.GroupName, heartbeats []store.Heartbeat, now time.Time) []Group {
	described := make([]Group, len(groups))
	byDigest := make(map[string]*Group, len(groups))
	for i, name := range groups {
		byDigest[digestOf(name)] = &described[i]
	}
	for _, h := range heartbeats {
		var r record
		if json.Unmarshal([]byte(h.Value), &r) != nil {
			continue
		}
		r.filterByDigest = make(map[string]string)
		for filter, digests := range r.Filters {
			for rest := digests; len(rest) >= digestSize; rest = rest[digestSize:] {
				r.filterByDigest[rest[:digestSize]] = filter
			}
		}
		for _, e := range r.Entries {
			for rest := e.Digests; len(rest) >= digestSize; rest = rest[digestSize:] {
				if g := byDigest[rest[:digestSize]]; g != nil {
					g.add(&r, rest[:digestSize], e.usage, h.SavedAt, now)
				}
			}
		}
	}
	for _, g := range described {
		slices.SortFunc(g.Processes, func(a, b Process) int { return cmp.Or(cmp.Compare(a.Name, b.Name), b.SeenAt.Compare(a.SeenAt)) })
	}
	return described
}

func (g *Group) add(r *record, digest string, u usage, savedAt, now time.Time) {
	seenAt := savedAt.Add(-time.Duration(u.StoppedAgo) * time.Second)
	if seenAt.After(g.SeenAt) {
		g.SeenAt = seenAt
	}
	if u.HasFilter && seenAt.After(g.FilterSeenAt) {
		g.FilterSeenAt = seenAt
	}
	if u.IsStopped || now.Sub(savedAt) >= longestSilence {
		g.Departed = append(g.Departed, Process{ID: r.ID, Work: u.Work, SeenAt: seenAt, Filter: r.filterByDigest[digest]})
		return
	}
	g.Processes = append(g.Processes, r.describeProcess(digest, u.Work, savedAt))
}

func (r *record) describeProcess(digest string, work Work, savedAt time.Time) Process {
	p := Process{Name: r.Name, Version: r.Version, Build: r.Build, Work: work, SeenAt: savedAt}
	p.ID = r.ID
	p.Filter = r.filterByDigest[digest]
	p.StartedAt = savedAt.Add(-time.Duration(r.Uptime) * time.Millisecond)
	if stored, ok := r.Activity[digest]; ok || !r.IsPartial {
		p.Activity = stored.Decode(savedAt)
	}
	return p
}
