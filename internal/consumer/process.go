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

// A suspect must run with nothing else in flight in the whole process, so this file tracks the runs of all clients and
// counts their fetches.
//
// The process must never look empty while a run has a lease or is about to get one, or a crash would be blamed on the
// wrong event (TestGuiltyEventOfAnotherGroup). Every fetch is therefore wrapped in beginFetch and endFetch, and adds
// its leases before calling endFetch.

// processRuns links the isolations of all runs in a process. It must not contain channels, because it is shared by all
// tests, and a channel created under testing/synctest belongs to one test.
type processRuns struct {
	mu    sync.Mutex // also guards each isolation's rules
	runs  []*isolation
	rules suspects.Process

	// These differ while a fetch is in progress. readProgress needs both totals, not just the difference.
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

// isEmpty reports whether no run holds leases or is about to. It requires p.mu.
func (p *processRuns) isEmpty() bool {
	// Check the fetches first. The lock keeps new ones from starting, but a running one can add its leases and end at
	// any time.
	if p.endedFetches.Load() != p.begunFetches.Load() {
		return false
	}
	return !slices.ContainsFunc(p.runs, func(s *isolation) bool { return s.leases.Len() > 0 })
}

// beginFetch returns false if another run is isolating suspects. Otherwise, call endFetch once the new leases have been
// added.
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

// pollTimeout bounds pollGroups, which blocks the fetch loop.
const pollTimeout = time.Second

// pollGroups reads the progress of each group in the process. Package suspects compares two such polls to detect that
// all processes have stopped fetching to isolate suspects.
func (s *isolation) pollGroups(ctx context.Context) map[string]suspects.Progress {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	all := make(map[string]suspects.Progress)
	for i, run := range s.process.listRuns() {
		if progress, ok := s.process.readProgress(ctx, run); ok {
			// The index is needed because two clients may have groups with the same name.
			name := strconv.Itoa(i) + " " + run.name.Stream + " " + run.name.Group
			all[name] = progress
		}
	}
	return all
}

// readProgress describes one run's group. It returns false if the store fails or the group is paused.
func (p *processRuns) readProgress(ctx context.Context, run *isolation) (progress suspects.Progress, ok bool) {
	// HasOthers must not count our own leases. Count them before the call, and add one for each overlapping fetch,
	// which may have leased a suspect.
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
