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

// trimmer removes old events from the streams whose groups run in this process. It works in rounds. One call describes the streams that
// are due, and each that can have old events gets a turn of at most a second. It follows four rules.
//
// It keeps up. While old events are left, a stream has a turn in each round. If they do not become fewer quickly enough, the next turn rests
// less and takes larger steps. For example, a stream that gets 20,000 events a second soon has steps of 5,000 without a rest, while a limit
// that was just lowered is reached with a fifth of the time.
//
// Many small streams do not hold up a busy one. All streams that are not busy share one second of each round, and wait in a queue for it.
//
// One process does the work. Each process knows where a stream should begin after its own last turn. If it begins later, another
// process is removing events, and this one stays away. If that has ended for 15 seconds, the first process that notices takes over. This
// needs nothing in the store, and no agreement: if two work at once, what one has removed is gone for the other.
//
// Idle streams cost next to nothing. One call a minute describes them all, and a search follows only if an event can have become old.
type trimmer struct {
	config   *Config
	origin   time.Time                 // of the intervals; see planLook
	streams  map[string]*trimmedStream // by name
	failures FailureLog
	// lookFailures is apart from failures, because a look that works says nothing about the next turn.
	lookFailures FailureLog
	// described receives the streams that the trimmer has asked about. markStreams gets no others.
	described chan<- []Stream

	mu      sync.Mutex
	backlog map[string]int64 // see [Tasks.TrimBacklog]
}

// trimmedStream has the trimmer's state of one stream.
type trimmedStream struct {
	id      string
	limits  store.Retention
	ends    streamEnds // as they should be after the last turn
	effort  int        // an index of trimPaces
	removed int64      // by the last turn
	left    int64      // old events that the last turn has not reached

	lookAt    time.Time // when to ask the store about it again
	queuedAt  time.Time // since when it waits for a turn; zero if it needs none
	changedAt time.Time // when it has last grown or lost events
	busyAt    time.Time // when a turn has last found a whole step of old events
	otherAt   time.Time // when the trimmer has last seen that another process removes events
	// restsUntil is when the first event will be old. Until then, only a change of the stream can make a search worthwhile.
	restsUntil time.Time
	// listAt is when a turn may next list open events, after one has listed many in vain; see listTimePerEvent.
	listAt time.Time
	kept   keptCheck
}

func (s *trimmedStream) hasLimits() bool { return s.limits.MaxAge > 0 || s.limits.MaxEvents > 0 }

// isBusy stays true for a while, because one turn can find little by chance, for example while a consumer is behind.
func (s *trimmedStream) isBusy() bool { return time.Since(s.busyAt) < trimInterval }

func (s *trimmedStream) isTrimmedByOther() bool { return time.Since(s.otherAt) < takeOverTime }

// chooseInterval returns the time between two looks at the stream.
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

// streamEnds sums up where the partitions of a stream begin and end.
type streamEnds struct {
	first int64
	last  int64
	empty int // partitions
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

// The times between two looks at a stream.
const (
	busyTrimInterval = time.Second
	trimInterval     = 10 * time.Second
	idleTrimInterval = time.Minute
)

const (
	maxTrimTime    = time.Second
	takeOverTime   = 15 * time.Second // longer than trimInterval, so that the process at work can go on
	maxTrimRest    = time.Hour        // a trim also removes the copies of events that no group needs any more
	queuedPerRound = 50               // so that a long queue is not described again in each round
)

// A backlog that stays in the log would be listed again in each turn, by each process. So a process lists at most about 100 open
// events a second in vain. TestTrimmerListsABacklogSeldom needs that.
const (
	listTimePerEvent = 10 * time.Millisecond
	maxListDelay     = 5 * time.Minute
)

// trimPaces go from the least effort to the most.
var trimPaces = []retention.Pace{{Step: retention.Step, Rest: 4}, {Step: 2000, Rest: 1}, {Step: 5000}, {Step: store.MaxBatch}}

func newTrimmer(c *Config, described chan<- []Stream) *trimmer {
	failures := FailureLog{Logger: c.Logger, Message: "cannot remove old events; trying again from time to time"}
	return &trimmer{
		config: c, origin: time.Now(), described: described, backlog: make(map[string]int64),
		failures: failures, lookFailures: failures,
	}
}

func (t *trimmer) run(ctx context.Context) {
	for ctx.Err() == nil {
		infos := t.describeDueStreams(ctx)
		for i := range infos {
			t.lookAtStream(t.streams[infos[i].Name], &infos[i])
		}
		t.giveTurns(ctx, infos)
		t.noteBacklogs(infos)
		timing.WaitUnlessEnded(time.Until(t.findNextRound()), ctx.Done())
	}
}

// findNextRound also leaves no stream waiting for long that has only just got a consumer.
func (t *trimmer) findNextRound() time.Time {
	next := t.planLook(trimInterval)
	for _, s := range t.streams {
		if s.lookAt.Before(next) {
			next = s.lookAt
		}
	}
	return next
}

// planLook returns the next time at which a whole number of intervals has passed since the origin. So streams with the same interval share a call.
func (t *trimmer) planLook(interval time.Duration) time.Time {
	return t.origin.Add(time.Since(t.origin).Truncate(interval) + interval)
}

// describeDueStreams begins a round.
func (t *trimmer) describeDueStreams(ctx context.Context) (infos []Stream) {
	t.followConsumers()
	names := t.listDueStreams()
	if len(names) == 0 {
		return nil
	}
	err := t.config.callStore(ctx, &t.lookFailures, func(ctx context.Context) (err error) {
		infos, err = t.config.Client.DescribeStreams(store.AllowPending(ctx), names...)
		return err
	})
	if err != nil {
		t.postponeAll()
		return nil
	}
	select {
	case t.described <- infos:
	default: // the receiver is still busy with an earlier round
	}
	isDescribed := make(map[string]bool, len(infos))
	for i := range infos {
		isDescribed[infos[i].Name] = true
	}
	for _, name := range names {
		if !isDescribed[name] { // it was deleted
			t.streams[name] = &trimmedStream{lookAt: t.planLook(idleTrimInterval)}
		}
	}
	return slices.Clone(infos) // the round sorts them
}

// followConsumers adds the streams that have got a consumer here, and forgets those that no longer have one.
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
		case now.Before(s.lookAt):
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

// postponeAll gives a store that fails a rest.
func (t *trimmer) postponeAll() {
	next := t.planLook(trimInterval)
	for _, s := range t.streams {
		s.lookAt = timing.Later(s.lookAt, next)
	}
}

// lookAtStream plans the next look at the stream, and puts it into the queue if it needs a turn.
func (t *trimmer) lookAtStream(s *trimmedStream, info *Stream) {
	now := time.Now()
	ends := sumEnds(info)
	if s.id != info.ID || s.limits != info.Limits {
		*s = trimmedStream{id: info.ID, limits: info.Limits, kept: keptCheck{countedAt: now}}
		s.ends = streamEnds{first: ends.first, last: -1} // it counts as growing, even if it is still empty
	}
	before := s.ends
	s.ends = ends
	if ends.last != before.last {
		s.changedAt = now
	}
	if ends.first > before.first {
		t.noteOtherProcess(s)
	}
	s.lookAt = t.planLook(s.chooseInterval())
	if !s.hasLimits() || s.isTrimmedByOther() {
		return
	}
	hasTooMany := s.limits.MaxEvents > 0 && info.Events > s.limits.MaxEvents
	hasNewFirst := ends.empty < before.empty
	mayHaveOld := hasTooMany || hasNewFirst || !now.Before(s.restsUntil)
	if (mayHaveOld || s.kept.isDue()) && s.queuedAt.IsZero() {
		s.queuedAt = now.Add(rand.N(time.Second)) // processes that start together then begin with different streams
	}
}

// noteOtherProcess leaves the stream to another process that has removed events.
func (t *trimmer) noteOtherProcess(s *trimmedStream) {
	if s.removed > 0 { // Both have worked at once, and both step back. They must not come back at the same moment.
		t.origin = time.Now().Add(-rand.N(trimInterval))
	}
	*s = trimmedStream{id: s.id, limits: s.limits, ends: s.ends, kept: s.kept, otherAt: time.Now()}
}

// giveTurns gives a turn to each busy stream, and to as many others as fit into the time of one turn.
func (t *trimmer) giveTurns(ctx context.Context, infos []Stream) {
	slices.SortFunc(infos, func(a, b Stream) int { return t.compareQueued(a.Name, b.Name) })
	var used time.Duration // by streams that are not busy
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
			s.lookAt = time.Now()
		}
	}
}

// takeTurn removes old events, and plans the next look.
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
	s.restsUntil = time.Time{}
	if err != nil && done.Removed == 0 {
		s.effort = 0 // perhaps the step was too large
		s.left = max(s.left, done.Left)
		s.lookAt = t.planLook(trimInterval)
		return
	}
	s.noteTurn(done)
	s.lookAt = t.planLook(s.chooseInterval())
	if s.left > 0 {
		s.lookAt = time.Now()
	} else if s.kept.isUnderWay() {
		s.lookAt = t.planLook(busyTrimInterval)
	}
}

// noteTurn also chooses the effort of the next turn.
func (s *trimmedStream) noteTurn(done retention.Result) {
	now := time.Now()
	if done.Removed > 0 {
		s.changedAt = now
	} else {
		s.restsUntil = now.Add(min(done.TimeToOld, maxTrimRest))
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

// TrimBacklog returns, by stream, how many old events the trimmer's last turn has not reached.
func (t *Tasks) TrimBacklog() map[string]int64 {
	t.trimmer.mu.Lock()
	defer t.trimmer.mu.Unlock()
	return maps.Clone(t.trimmer.backlog)
}
