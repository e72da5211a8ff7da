package maintenance

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/retention"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// trimmer removes old events (those past the retention limits) from the streams that have a run in this process. It
// works in rounds. Each round polls the streams that are due with a single call, and then gives each stream that may
// have old events a turn of about a second at most. The design has four goals.
//
// The trimmer keeps up. A stream gets a turn in every round for as long as it has old events. If that backlog is not
// shrinking fast enough, the next turn takes larger steps and sleeps less between them. For example, a stream that
// receives 20,000 events per second soon gets steps of 5,000 events with no sleep, whereas after a limit has merely
// been lowered, the trimmer works only a fifth of the time.
//
// Many small streams do not delay a busy stream. The streams that are not busy share one second per round, and queue
// for it.
//
// Normally only one process trims a stream. Each process knows where the stream should start after its own last turn.
// If the stream starts later than that, another process must be trimming it, so this process backs off. Once the other
// process has trimmed nothing for 15 seconds, the first process to notice takes over. This needs no state in the store
// and no coordination, because it is harmless for two processes to trim at once.
//
// Idle streams cost almost nothing. One call per minute polls all of them, and the trimmer searches a stream only if an
// event may have become old.
type trimmer struct {
	config   *Config
	origin   time.Time                 // the time that all polls are aligned to; see planPoll
	streams  map[string]*trimmedStream // by name
	failures FailureLog
	// pollFailures is separate from failures, because a successful poll does not mean that trimming works again.
	pollFailures FailureLog
	// described passes each round's stream descriptions to markStreams, which reads none of its own.
	described chan<- []Stream

	mu      sync.Mutex
	backlog map[string]int64 // see [Tasks.TrimBacklog]
}

type trimmedStream struct {
	id      string
	limits  store.Retention
	ends    streamEnds // as last polled, adjusted for what our own turn removed
	effort  int        // an index into trimPaces
	removed int64      // events that the last turn removed
	left    int64      // old events that the last turn left behind

	pollAt    time.Time
	queuedAt  time.Time // when the stream began waiting for a turn, or zero if it needs none
	changedAt time.Time // when the stream last grew, or we last trimmed it
	busyAt    time.Time // when a turn last found at least a full step of old events
	otherAt   time.Time // when we last noticed another process trimming the stream
	// firstOldAt is when the stream's first event will become old. Until then, searching for old events is pointless
	// unless the stream changes.
	firstOldAt time.Time
	// listAt is the earliest time at which a turn may list unfinished events again; see listTimePerEvent.
	listAt time.Time
	kept   keptCheck
}

func (s *trimmedStream) hasLimits() bool { return s.limits.MaxAge > 0 || s.limits.MaxEvents > 0 }

// isBusy stays true for trimInterval after a turn that had much to remove, because the next turn may happen to find few
// old events, for example while a consumer is lagging.
func (s *trimmedStream) isBusy() bool { return time.Since(s.busyAt) < trimInterval }

func (s *trimmedStream) isTrimmedByOther() bool { return time.Since(s.otherAt) < takeOverTime }

func (s *trimmedStream) chooseInterval() time.Duration {
	switch {
	case !s.hasLimits():
		return idleTrimInterval
	case s.isBusy():
		return busyTrimInterval
	case s.isTrimmedByOther() || time.Since(s.changedAt) < trimInterval:
		return trimInterval
	default:
		return idleTrimInterval
	}
}

// streamEnds sums the first and last sequence numbers of a stream's partitions, which is enough to detect trims and
// appends.
type streamEnds struct {
	first int64
	last  int64
	empty int // the number of empty partitions
}

func sumEnds(info *Stream) (ends streamEnds) {
	for p := range info.Last {
		ends.first += info.First[p]
		ends.last += info.Last[p]
		if info.First[p] > info.Last[p] {
			ends.empty++
		}
	}
	return ends
}

const (
	busyTrimInterval = time.Second
	trimInterval     = 10 * time.Second
	idleTrimInterval = time.Minute
)

const (
	maxTrimTime    = time.Second
	takeOverTime   = 15 * time.Second // longer than trimInterval, so that the process that is trimming keeps the job
	maxTrimRest    = time.Hour        // even a stream without old events needs trims, to drop unneeded retained copies
	queuedPerRound = 50               // avoids polling a long queue of streams again in every round
)

// To trim past unfinished events, a turn has to list them. If they form a backlog that stays in the log, every process
// would list them again in every turn. After a fruitless listing, a process therefore waits long enough to average at
// most about 100 listed events per second (TestTrimmerListsABacklogSeldom).
const (
	listTimePerEvent = 10 * time.Millisecond
	maxListDelay     = 5 * time.Minute
)

// trimPaces is ordered from the gentlest pace to the most aggressive.
var trimPaces = []retention.Pace{{Step: retention.Step, Rest: 4}, {Step: 2000, Rest: 1}, {Step: 5000}, {Step: store.MaxBatch}}

func newTrimmer(c *Config, described chan<- []Stream) *trimmer {
	failures := FailureLog{Logger: c.Logger, Message: "cannot remove old events; trying again from time to time"}
	return &trimmer{
		config: c, origin: time.Now(), described: described, backlog: make(map[string]int64),
		failures: failures, pollFailures: failures,
	}
}

func (t *trimmer) run(ctx context.Context) {
	for ctx.Err() == nil {
		infos := t.describeDueStreams(ctx)
		for i := range infos {
			t.examineStream(t.streams[infos[i].Name], &infos[i])
		}
		t.giveTurns(ctx, infos)
		t.noteBacklogs(infos)
		timing.WaitUnlessEnded(time.Until(t.findNextRound()), ctx.Done())
	}
}

// findNextRound never waits longer than trimInterval, so that a stream that has just gained a consumer is picked up
// soon.
func (t *trimmer) findNextRound() time.Time {
	next := t.planPoll(trimInterval)
	for _, s := range t.streams {
		if s.pollAt.Before(next) {
			next = s.pollAt
		}
	}
	return next
}

// planPoll rounds the current time up to a whole number of intervals after t.origin, so that streams with the same
// interval share one store call.
func (t *trimmer) planPoll(interval time.Duration) time.Time {
	return t.origin.Add(time.Since(t.origin).Truncate(interval) + interval)
}

func (t *trimmer) describeDueStreams(ctx context.Context) (infos []Stream) {
	t.followConsumers()
	names := t.listDueStreams()
	if len(names) == 0 {
		return nil
	}
	err := t.config.callStore(ctx, &t.pollFailures, func(ctx context.Context) (err error) {
		infos, err = t.config.Client.DescribeStreams(store.AllowPending(ctx), names...)
		return err
	})
	if err != nil {
		t.postponeAll()
		return nil
	}
	select {
	case t.described <- infos:
	default: // markStreams is still busy with an earlier round
	}
	isDescribed := make(map[string]bool, len(infos))
	for i := range infos {
		isDescribed[infos[i].Name] = true
	}
	for _, name := range names {
		if !isDescribed[name] { // the stream was deleted
			t.streams[name] = &trimmedStream{pollAt: t.planPoll(idleTrimInterval)}
		}
	}
	return slices.Clone(infos) // giveTurns sorts the slice, which markStreams may be reading
}

func (t *trimmer) followConsumers() {
	running := make(map[string]*trimmedStream)
	for _, name := range t.config.listRunningStreams() {
		running[name] = t.streams[name]
		if running[name] == nil {
			running[name] = new(trimmedStream)
		}
	}
	t.streams = running
}

func (t *trimmer) listDueStreams() (due []string) {
	now := time.Now()
	var queued []string
	for name, s := range t.streams {
		switch {
		case now.Before(s.pollAt):
		case s.queuedAt.IsZero():
			due = append(due, name)
		default:
			queued = append(queued, name)
		}
	}
	slices.SortFunc(queued, t.compareQueued)
	return append(due, queued[:min(queuedPerRound, len(queued))]...)
}

func (t *trimmer) compareQueued(a, b string) int {
	return t.streams[a].queuedAt.Compare(t.streams[b].queuedAt)
}

// postponeAll delays all polls, to give a failing store a break.
func (t *trimmer) postponeAll() {
	next := t.planPoll(trimInterval)
	for _, s := range t.streams {
		s.pollAt = timing.Later(s.pollAt, next)
	}
}

func (t *trimmer) examineStream(s *trimmedStream, info *Stream) {
	now := time.Now()
	ends := sumEnds(info)
	if s.id != info.ID || s.limits != info.Limits {
		*s = trimmedStream{id: info.ID, limits: info.Limits, kept: keptCheck{countedAt: now}}
		s.ends = streamEnds{first: ends.first, last: -1} // treat a new stream as growing, even if it is empty
	}
	before := s.ends
	s.ends = ends
	if ends.last != before.last {
		s.changedAt = now
	}
	if ends.first > before.first {
		t.noteOtherProcess(s)
	}
	s.pollAt = t.planPoll(s.chooseInterval())
	if !s.hasLimits() || s.isTrimmedByOther() {
		return
	}
	hasTooMany := s.limits.MaxEvents > 0 && info.Events > s.limits.MaxEvents
	hasNewFirst := ends.empty < before.empty
	mayHaveOld := hasTooMany || hasNewFirst || !now.Before(s.firstOldAt)
	if (mayHaveOld || s.kept.isDue()) && s.queuedAt.IsZero() {
		// The jitter makes processes that started together begin with different streams.
		s.queuedAt = now.Add(rand.N(time.Second))
	}
}

func (t *trimmer) noteOtherProcess(s *trimmedStream) {
	// If we removed events too, both processes were trimming at once, and both are now backing off. Shift our schedule
	// by a random amount, so that they do not resume at the same moment.
	if s.removed > 0 {
		t.origin = time.Now().Add(-rand.N(trimInterval))
	}
	*s = trimmedStream{id: s.id, limits: s.limits, ends: s.ends, kept: s.kept, otherAt: time.Now()}
}

// giveTurns gives a turn to every busy stream in the queue, and to as many other queued streams as fit into
// maxTrimTime.
func (t *trimmer) giveTurns(ctx context.Context, infos []Stream) {
	slices.SortFunc(infos, func(a, b Stream) int { return t.compareQueued(a.Name, b.Name) })
	var used time.Duration // time spent on streams that are not busy
	for i := range infos {
		s := t.streams[infos[i].Name]
		switch {
		case s.queuedAt.IsZero():
		case s.isBusy() || s.left > 0:
			t.takeTurn(ctx, s, &infos[i])
		case used < maxTrimTime:
			began := time.Now()
			t.takeTurn(ctx, s, &infos[i])
			used += time.Since(began)
		default:
			s.pollAt = time.Now()
		}
	}
}

func (t *trimmer) takeTurn(ctx context.Context, s *trimmedStream, info *Stream) {
	pace := trimPaces[s.effort]
	pace.MaxTime = maxTrimTime
	pace.LeavesOpen = time.Now().Before(s.listAt)
	var done retention.Result
	err := t.config.callStore(ctx, &t.failures, func(ctx context.Context) (err error) {
		done, err = info.Log.TrimOld(ctx, pace)
		s.kept.noteCopies(done.Copied)
		if err != nil || !s.kept.isDue() {
			return err
		}
		return s.kept.checkSome(ctx, info.Log)
	})
	s.queuedAt = time.Time{}
	s.firstOldAt = time.Time{}
	if err != nil && done.Removed == 0 {
		s.effort = 0 // the step may have been too large
		s.left = max(s.left, done.Left)
		s.pollAt = t.planPoll(trimInterval)
		return
	}
	s.noteTurn(done)
	s.pollAt = t.planPoll(s.chooseInterval())
	if s.left > 0 {
		s.pollAt = time.Now()
	} else if s.kept.isUnderWay() {
		s.pollAt = t.planPoll(busyTrimInterval)
	}
}

func (s *trimmedStream) noteTurn(done retention.Result) {
	now := time.Now()
	if done.Removed > 0 {
		s.changedAt = now
	} else {
		s.firstOldAt = now.Add(min(done.TimeToOld, maxTrimRest))
	}
	if done.Listed > 0 {
		s.listAt = now.Add(min(time.Duration(done.Listed)*listTimePerEvent, maxListDelay))
	}
	if done.Left > 0 || done.Removed >= retention.Step {
		s.busyAt = now
	}
	hasShrunk := s.left-done.Left >= done.Removed/2
	switch {
	case !s.isBusy():
		s.effort = 0
	case s.left > 0 && done.Left > 0 && !hasShrunk:
		s.effort = min(s.effort+1, len(trimPaces)-1)
	}
	s.ends.first += done.Removed
	s.removed = done.Removed
	s.left = done.Left
}

func (t *trimmer) noteBacklogs(infos []Stream) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range infos {
		t.backlog[infos[i].Name] = t.streams[infos[i].Name].left
	}
	maps.DeleteFunc(t.backlog, func(name string, _ int64) bool {
		s := t.streams[name]
		return s == nil || !s.hasLimits()
	})
}

// TrimBacklog returns, for each stream, how many old events the trimmer's last turn left behind.
func (t *Tasks) TrimBacklog() map[string]int64 {
	t.trimmer.mu.Lock()
	defer t.trimmer.mu.Unlock()
	return maps.Clone(t.trimmer.backlog)
}
