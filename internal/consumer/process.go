package consumer

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/suspects"
	"github.com/rheo-go/rheo/store"
)

// A suspect is handled alone, with nothing else in flight in the whole process (suspects.go). So this file keeps a list
// of all runs in the process, across all Rheo clients, and counts their fetches.
//
// The process must never look empty while a run has a lease, or is about to get one. Otherwise a crash would be blamed on the wrong event
// (TestGuiltyEventOfAnotherGroup). So each fetch stands between beginFetch and endFetch, and the latter comes after its leases are added.

// processRuns links all runs of a process, each by its isolation: the part of a run that handles suspects. Package suspects decides which run may
// fetch. Its shared state is in processRuns.rules, and its state for one run in isolation.rules.
// processRuns must have no channels: those of testing/synctest belong to one test, and all tests of a process share it.
type processRuns struct {
	mu    sync.Mutex // also guards the rules of each run's isolation
	runs  []*isolation
	rules suspects.Process

	// These differ while a fetch is under way, whose leases no run has counted yet. readProgress needs both totals, not only the difference.
	begunFetches, endedFetches atomic.Int64
}

// thisProcess is shared by all clients.
var thisProcess = new(processRuns)

func (p *processRuns) add(s *isolation) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.runs = append(p.runs, s)
}

func (p *processRuns) remove(s *isolation) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.runs = slices.DeleteFunc(p.runs, func(other *isolation) bool { return other == s })
	if len(p.runs) == 0 {
		p.rules.Reset()
	}
}

func (p *processRuns) listRuns() []*isolation {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.runs)
}

// isEmpty reports whether no run owns leases or is about to. The caller holds the lock.
func (p *processRuns) isEmpty() bool {
	// The fetches come first: the lock lets none begin, but one can add its leases and end at any time.
	if p.endedFetches.Load() != p.begunFetches.Load() {
		return false
	}
	return !slices.ContainsFunc(p.runs, func(s *isolation) bool { return s.leases.Len() > 0 })
}

// beginFetch returns false if another run has stopped the process's fetches to handle suspects.
// Otherwise call endFetch when the run has added the new leases to its own.
func (s *isolation) beginFetch() (ok bool) {
	s.process.mu.Lock()
	defer s.process.mu.Unlock()
	if !s.rules.MayFetch() {
		return false
	}
	s.process.begunFetches.Add(1)
	return true
}

func (s *isolation) endFetch() { s.process.endedFetches.Add(1) }

// pollTimeout bounds pollGroups, during which the run does not fetch.
const pollTimeout = time.Second

// pollGroups reads how far each group of the process has fetched. A process stops its ordinary fetches while it handles suspects. If all processes
// do so at once, nobody handles new events. Package suspects detects that from two polls, and lets this process fetch again (standstill.go there).
func (s *isolation) pollGroups(ctx context.Context) map[string]suspects.Progress {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	all := make(map[string]suspects.Progress)
	for i, run := range s.process.listRuns() {
		if progress, ok := s.process.readProgress(ctx, run); ok {
			name := strconv.Itoa(i) + " " + run.name.Stream + " " + run.name.Group // two clients may have groups with the same names
			all[name] = progress
		}
	}
	return all
}

// readProgress describes the group of one run. It returns false if the store fails, or if the group stands still because it is paused.
func (p *processRuns) readProgress(ctx context.Context, run *isolation) (progress suspects.Progress, ok bool) {
	// HasOthers means that other processes have leases, so the run's own must not count. Count them before the call, and add one for each fetch that
	// overlaps it, which may have leased a suspect.
	endedBefore := p.endedFetches.Load()
	ownLeases := int64(run.leases.Len())
	info, err := run.group.Describe(store.AllowPending(ctx))
	if err != nil || info.Paused != "" {
		return suspects.Progress{}, false
	}
	ownLeases += p.begunFetches.Load() - endedBefore

	var appended int64
	for i := range info.Partitions {
		appended += info.Partitions[i].Last
	}
	unfetched := info.countUnfetched()
	return suspects.Progress{Fetched: appended - unfetched, HasNew: unfetched > 0, HasOthers: info.InFlight > ownLeases}, true
}
