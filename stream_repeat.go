package rheo

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/maintenance"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// Repeat appends an event on a schedule, like cron. It blocks until ctx is cancelled or the schedule ends, and then
// returns nil. Each occurrence is appended once, however many processes call Repeat with the same name and key. If
// the store is unreachable or the process stalls, the events are appended late. If processes use different
// schedules, each schedule produces its own events, and the mismatch is logged.
//
// Leave the event's Timestamp and ID empty. Repeat sets the timestamp to the planned time, and builds the ID from
// the name and that time, as in "report/2030-01-07T08:00:00Z". If the event has a key, the ID ends with a hash of
// the key.
//
// The next occurrence is also stored as a scheduled event under the same name. If nothing is running when that event is
// due, it is appended as soon as Repeat or one of the stream's consumers starts. Any later occurrences that were missed
// in the meantime are skipped. When you stop calling Repeat, that last scheduled event is still appended unless you
// cancel it.
//
// Occurrences are handled concurrently, like any other events. To keep them from overlapping, give the event a key, and
// the group [OrderingKey] or a MaxPerKey of 1. Adding a key to a running schedule starts a second schedule.
//
// The first event is appended at the schedule's next time. To also get one right away, use [StartingNow].
//
// If the schedule is a plain interval, like "@every 1h" in cron libraries, Repeat uses [Every] instead so that all
// processes agree on the times. A cron schedule without a time zone runs in UTC, and Repeat logs a warning.
func (s *Stream) Repeat(ctx context.Context, name string, times Recurrence, event Event) error {
	return s.repeatUntil(ctx, name, times, event, nil)
}

// repeatUntil is Repeat, but also ends once isStopped returns true. That function may be nil.
func (s *Stream) repeatUntil(ctx context.Context, name string, times storehook.Recurrence, event Event, isStopped storehook.StopCheck) error {
	r, err := newRepetition(s, name, times, event)
	if err == nil {
		r.isStopped = isStopped
		err = r.run(ctx)
	}
	return s.wrapError("repeat an event in", err)
}

// repetition is the state of one call to Repeat. Each occurrence is identified by its time on the store's clock. When
// that time arrives, the occurrence is queued in r.open, and it moves to r.logged once its event is in the log. We keep
// checking the logged occurrences, so that we can append them again if a failover loses them.
type repetition struct {
	stream   *Stream
	name     string
	times    Recurrence
	event    Event
	logger   *slog.Logger
	calledAt time.Time // by the local clock

	isStopped storehook.StopCheck // may be nil

	streamID  string
	partition int          // shared by all occurrences
	passed    time.Time    // occurrences up to this time have been queued
	open      []time.Time  // due occurrences not yet seen in the log
	logged    []loggedTime // the latest occurrences seen in the log
	// earliest is the lowest sequence number that an occurrence in r.open can have. Once the log is trimmed past that
	// number, we can't tell whether another process appended the occurrence, so we skip it rather than risk a
	// duplicate.
	earliest int64

	scheduled    time.Time // the occurrence that this process last scheduled
	version      string    // of the scheduled event that this process last stored
	mayBeOverdue bool      // the scheduled event may be overdue, so append it before replacing it
	warnedAt     time.Time // when we last warned that the scheduled event was replaced
	hasEnded     bool
	runsAtStart  bool // the schedule came from StartingNow, and appendAtStart has yet to succeed
}

type loggedTime struct {
	at       time.Time
	sequence int64
}

const (
	timesPerAppend = 100
	maxLoggedTimes = 1000 // how many lost occurrences we can append again after a failover
	checkedTimes   = 10   // how many of the latest occurrences we check to detect such a loss
)

func newRepetition(s *Stream, name string, times Recurrence, event Event) (*repetition, error) {
	if event.ID != "" || !event.Timestamp.IsZero() {
		return nil, invalidf("event", "must have no ID and no timestamp, because each occurrence gets its own")
	}
	starting, runsAtStart := times.(startingNow)
	if runsAtStart {
		times = starting.Recurrence
	}
	times, err := agreeOnTimes(times)
	if err := cmp.Or(err, checkName("name", name)); err != nil {
		return nil, err
	}
	logger := s.client.logger.With(slog.String("stream", s.name), slog.String("name", name))
	return &repetition{
		stream: s, name: name, times: times, event: event, logger: logger, calledAt: time.Now(), mayBeOverdue: true, runsAtStart: runsAtStart,
	}, nil
}

func (r *repetition) run(ctx context.Context) error {
	if lacksZone(r.times) {
		r.logger.WarnContext(ctx, "the schedule of a recurring event has no time zone, so UTC is used; name a zone, as in CRON_TZ=Europe/Berlin")
	}
	failures := maintenance.FailureLog{Logger: r.logger, Message: "cannot schedule a recurring event; trying again"}
	hasWorked := false
	for !r.hasEnded && ctx.Err() == nil {
		wait, err := r.runOnce(ctx)
		switch {
		case err == nil:
			hasWorked = true
		case errors.Is(err, ErrConflict): // another version just appended this occurrence with different content
			err = nil
			wait = maintenance.MinDueWait
		case errkind.IsTemporary(err), hasWorked && errors.Is(err, ErrRefused):
			wait = maintenance.IdleDueWait
		default:
			return err
		}
		failures.Note(ctx, err)
		timing.WaitUnlessEnded(wait, ctx.Done())
	}
	return nil
}

// runOnce appends the due occurrences, schedules the next one, and returns how long to sleep.
func (r *repetition) runOnce(ctx context.Context) (wait time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, timing.MaxCallTime)
	defer cancel()
	// Read the stream before the clock, so that every event counted in info precedes all future occurrences.
	info, err := r.stream.readInfo(store.AllowPending(ctx), r.stream.client.store)
	if err != nil {
		return 0, err
	}
	due, err := r.stream.findDue(ctx)
	if err != nil {
		return 0, err
	}
	readAt := time.Now()
	// Ask after reading the clock, so that even a stalled process appends nothing that fell due after a stop.
	if err := r.endIfStopped(ctx); err != nil || r.hasEnded {
		return 0, err
	}
	r.noteStart(&info, due.now)
	if err := r.reopenLostTimes(ctx, info.Last[r.partition]); err != nil {
		return 0, err
	}
	next, err := r.queueDueTimes(due.now)
	if err != nil {
		return 0, err
	}
	if r.runsAtStart && len(r.open) == 0 && !next.IsZero() { // an occurrence that is due anyway also serves as the first
		if err := r.appendAtStart(ctx, &info, due.now, next); err != nil {
			return 0, err
		}
	}
	r.runsAtStart = false
	if err := r.appendOpenTimes(ctx, info.First[r.partition]); err != nil {
		return 0, err
	}
	switch {
	case next.IsZero():
		_, err := r.stream.AppendDue(ctx) // the schedule has ended, so leave no scheduled event behind
		r.hasEnded = err == nil
		return 0, err
	case !next.After(due.now): // more occurrences are due than fit in one append
		return 0, nil
	}
	r.earliest = info.Last[r.partition] + 1
	nextOnMachine := readAt.Add(next.Sub(due.now))
	// Time out so that a backlog of due events, or a lock on the scheduled event, can't delay the next occurrence.
	limited, cancelLimited := context.WithTimeout(ctx, max(time.Until(nextOnMachine), maintenance.IdleDueWait))
	defer cancelLimited()
	err = r.keepScheduled(limited, next)
	if errors.Is(limited.Err(), context.DeadlineExceeded) {
		return 0, nil // the next call retries
	}
	if r.hasEnded {
		return 0, nil
	}
	return waitBefore(time.Until(nextOnMachine)), err
}

// endIfStopped removes this process's scheduled event too, which it may have stored after the stop had looked for one.
func (r *repetition) endIfStopped(ctx context.Context) error {
	if r.isStopped == nil {
		return nil
	}
	isStopped, err := r.isStopped(ctx)
	if err == nil && isStopped && r.version != "" {
		_, err = r.stream.cancelIn(ctx, r.stream.client.store, r.event.Key, r.name, r.version)
	}
	r.hasEnded = isStopped && err == nil
	return err
}

// waitBefore returns how long to sleep, given the time left until the next occurrence.
func waitBefore(left time.Duration) time.Duration {
	// Wake up once more just before the occurrence to refresh repetition.earliest. With very short retention, an
	// outdated value would make us skip the occurrence.
	const lead = 400 * time.Millisecond
	if left > 2*lead {
		left -= lead
	}
	return min(left, time.Hour) // the clocks may drift apart, or this machine may be suspended
}

// noteStart initializes the state after the store's first reply, and resets the log-related part if the stream has been
// recreated.
func (r *repetition) noteStart(info *StreamInfo, now time.Time) {
	r.partition = partitionOfNamed(r.event.Key, r.name, info.Config.Partitions)
	switch {
	case r.passed.IsZero():
		// Count from the call to Repeat, because the store may have been unreachable at first.
		r.passed = now.Add(-time.Since(r.calledAt).Truncate(time.Second))
	case info.ID == r.streamID:
		return
	}
	r.streamID = info.ID
	r.earliest = info.Last[r.partition] + 1
	r.logged = nil
}

// queueDueTimes adds the due occurrences to r.open, stopping when the queue reaches timesPerAppend. It returns the
// first occurrence not queued, or zero if the schedule has ended.
func (r *repetition) queueDueTimes(now time.Time) (next time.Time, err error) {
	for {
		next = r.times.Next(r.passed.UTC())
		switch {
		case next.IsZero():
			return next, nil
		case !next.After(r.passed):
			return next, invalidf("times", "must advance, but Next(%s) is %s", r.passed.Format(time.RFC3339Nano), next.Format(time.RFC3339Nano))
		case next.After(now), len(r.open) >= timesPerAppend:
			return next, nil
		}
		r.open = append(r.open, next)
		r.passed = next
	}
}

// appendOpenTimes appends the open occurrences that are missing from the log. The parameter first is the sequence
// number of the partition's oldest remaining event.
func (r *repetition) appendOpenTimes(ctx context.Context, first int64) error {
	for len(r.open) > 0 {
		times := r.open[:min(len(r.open), timesPerAppend)]
		sequences, err := r.findSequences(ctx, times)
		if err != nil {
			return err
		}
		var missing []Event
		for _, at := range times {
			if e := r.eventAt(at); sequences[e.ID] == 0 {
				missing = append(missing, e)
			}
		}
		if len(missing) > 0 && first > r.earliest {
			r.logger.WarnContext(ctx, "occurrences of a recurring event are skipped: they are so late that retention may have removed their events",
				slog.Int("count", len(missing)), slog.Time("first", missing[0].Timestamp))
			r.mayBeOverdue = true
		} else if len(missing) > 0 {
			stored, err := r.stream.appendEvents(ctx, r.partition, missing)
			if err != nil {
				return err
			}
			for i := range stored {
				sequences[stored[i].ID] = stored[i].Sequence
			}
		}
		for _, at := range times {
			if sequence := sequences[r.idAt(at)]; sequence > 0 {
				r.logged = append(r.logged, loggedTime{at: at, sequence: sequence})
			}
		}
		r.logged = r.logged[max(0, len(r.logged)-maxLoggedTimes):]
		r.open = r.open[len(times):]
	}
	return nil
}

// reopenLostTimes queues occurrences again if the database has lost their events, as in a failover. The parameter last
// is the partition's last sequence number.
func (r *repetition) reopenLostTimes(ctx context.Context, last int64) error {
	older := r.logged[:max(0, len(r.logged)-checkedTimes)]
	kept, lost, err := r.checkLogged(ctx, r.logged[len(older):], last)
	if err != nil {
		return err
	}
	if len(lost) == 0 {
		r.logged = slices.Concat(older, kept)
		return nil
	}
	kept, lost, err = r.checkLogged(ctx, r.logged, last)
	if err != nil {
		return err
	}
	r.logger.WarnContext(ctx, "the database has lost recurring events; appending them again", slog.Int("count", len(lost)))
	r.logged = kept
	r.open = slices.Concat(lost, r.open)
	r.scheduled = time.Time{}
	r.mayBeOverdue = true
	return nil
}

// checkLogged splits the occurrences into those still at their sequence number and those lost. An occurrence whose ID
// the store has merely forgotten, for example through retention, is in neither list.
func (r *repetition) checkLogged(
	ctx context.Context, logged []loggedTime, last int64,
) (kept []loggedTime, lost []time.Time, err error) {
	times := make([]time.Time, len(logged))
	for i := range logged {
		times[i] = logged[i].at
	}
	sequences, err := r.findSequences(ctx, times)
	if err != nil {
		return nil, nil, err
	}
	for _, l := range logged {
		id := r.idAt(l.at)
		switch {
		case sequences[id] == l.sequence:
			kept = append(kept, l)
		case l.sequence > last:
			lost = append(lost, l.at)
		default:
			other, _, err := r.stream.client.store.Query(store.AllowPending(ctx), store.QueryRequest{
				Stream: r.stream.name,
				Where: []store.Predicate{
					{Field: "partition", Op: "=", Values: []any{jsonNumber(r.partition)}},
					{Field: "sequence", Op: "=", Values: []any{jsonNumber(l.sequence)}},
				},
				Limit: 1,
			})
			if err != nil {
				return nil, nil, err
			}
			if len(other) > 0 && other[0].ID != id {
				lost = append(lost, l.at)
			}
		}
	}
	return kept, lost, nil
}

// keepScheduled makes sure that the next occurrence is stored as a scheduled event.
func (r *repetition) keepScheduled(ctx context.Context, next time.Time) error {
	if next.Equal(r.scheduled) {
		waits, err := r.isStillScheduled(ctx)
		if waits || err != nil {
			return err
		}
	}
	if r.mayBeOverdue {
		// Stores can't look up a scheduled event by name, so append everything that is due.
		if _, err := r.stream.AppendDue(ctx); err != nil {
			return err
		}
		r.mayBeOverdue = false
	}
	waiting := ScheduledEvent{At: next, Name: r.name, Event: r.eventAt(next)}
	scheduled, err := r.stream.scheduleIn(ctx, r.stream.client.store, []ScheduledEvent{waiting})
	if errors.Is(err, ErrConflict) { // the occurrence is already in the log
		return nil
	}
	if err != nil || scheduled[0].Sequence != 0 {
		return err
	}
	r.scheduled = next
	r.version = scheduled[0].Version
	return r.endIfStopped(ctx)
}

// isStillScheduled reports whether the event that this process scheduled is still stored, and warns if it was replaced
// or cancelled.
func (r *repetition) isStillScheduled(ctx context.Context) (bool, error) {
	// Keep the page small, because thousands of keys may be due at the same time, each with a Repeat that reads it.
	const limit = 20
	page, err := r.stream.client.store.Scheduled(ctx, store.ScheduledRequest{
		Stream: r.stream.name, AfterTime: storedTime(r.scheduled), Until: r.scheduled.Add(time.Microsecond), Limit: limit, Bytes: scheduledPageBytes,
	})
	if err != nil {
		return false, err
	}
	if slices.ContainsFunc(page, func(e ScheduledEvent) bool { return e.Key == r.event.Key && e.Name == r.name }) {
		return true, nil
	}
	if len(page) == limit || time.Since(r.warnedAt) < oneDay {
		return false, nil
	}
	due, err := r.stream.findDue(ctx)
	if err == nil && due.now.Before(r.scheduled) { // otherwise the event may simply have been appended
		r.logger.WarnContext(ctx, "the waiting event of Repeat was replaced or cancelled; if another version has a different schedule, each gets its own events",
			slog.Time("next", r.scheduled))
		r.warnedAt = time.Now()
	}
	return false, err
}

// findSequences returns the sequence numbers of the occurrences that are in the log, by event ID. An event that is
// committed but not yet numbered maps to -1.
func (r *repetition) findSequences(ctx context.Context, times []time.Time) (map[string]int64, error) {
	events := make([]ScheduledEvent, len(times))
	for i, at := range times {
		events[i].Event = Event{ID: r.idAt(at), Partition: r.partition}
	}
	found, err := r.stream.findLogged(ctx, r.stream.client.store, events)
	sequences := make(map[string]int64, len(times))
	for id := range found {
		sequences[id.id] = found[id].Sequence
	}
	return sequences, err
}

func (r *repetition) eventAt(at time.Time) Event {
	e := r.event
	e.ID = r.idAt(at)
	e.Timestamp = at
	return e
}

// idAt returns an occurrence's event ID. The format must not change, because all releases have to agree on it.
func (r *repetition) idAt(at time.Time) string {
	suffix := "/" + at.UTC().Format(time.RFC3339Nano)
	if r.event.Key == "" {
		return r.name + suffix
	}
	// Hash the key, because it may be too long for an ID, and Erase doesn't remove IDs. The hash includes the name,
	// which may get truncated below.
	hash := sha256.Sum256([]byte(r.name + "\x00" + r.event.Key))
	suffix += fmt.Sprintf("/%x", hash[:12])
	name := r.name[:min(len(r.name), store.MaxNameBytes-len(suffix))]
	return strings.ToValidUTF8(name, "") + suffix
}

// A job that runs at start must run once, whether ten processes start together or one restarts ten times. We get that
// from the log's idempotency: the event at start is the schedule's latest occurrence, under the ID that every release
// gives it. Once the store may have forgotten that ID, the scheduled event for the next occurrence stands in for it,
// because Repeat stores that event only after it has appended the occurrences before it.

// appendAtStart appends the current period's occurrence, unless that has been done. It must succeed before next is
// scheduled.
func (r *repetition) appendAtStart(ctx context.Context, info *StreamInfo, now, next time.Time) error {
	at := findLatestTime(r.times, now)
	id := r.idAt(at)
	// An import, or a copy to another number of partitions, places an event without a key by its ID instead of its name.
	copiedTo := partitionOf(cmp.Or(r.event.Key, id), info.Config.Partitions)
	found, err := r.stream.findLogged(ctx, r.stream.client.store, []ScheduledEvent{
		{Event: Event{ID: id, Partition: r.partition}},
		{Event: Event{ID: id, Partition: copiedTo}},
	})
	if err != nil || len(found) > 0 {
		return err
	}
	mayHaveForgotten := func(partition int) bool {
		return info.First[partition] > 1 || r.stream.client.store.Capabilities().ForgetsIDs && info.Last[partition] > 0
	}
	if mayHaveForgotten(r.partition) || mayHaveForgotten(copiedTo) {
		hasRun, err := r.isScheduled(ctx, next)
		if err != nil || hasRun {
			return err
		}
	}
	// An earlier process may have left an occurrence scheduled, which comes first or is even this one.
	if _, err := r.stream.AppendDue(ctx); err != nil {
		return err
	}
	event := r.eventAt(at)
	event.Timestamp = now // the period's start could make the event look overdue, and expire it early
	stored, err := r.stream.appendEvents(ctx, r.partition, []Event{event})
	if err == nil && stored[0].Sequence > 0 {
		r.logged = append(r.logged, loggedTime{at: at, sequence: stored[0].Sequence})
	}
	return err
}

// isScheduled reports whether any process has stored the occurrence as a scheduled event.
func (r *repetition) isScheduled(ctx context.Context, at time.Time) (bool, error) {
	id := r.idAt(at)
	request := store.ScheduledRequest{
		Stream: r.stream.name, AfterTime: storedTime(at), Until: at.Add(time.Microsecond), Limit: scheduledPageEvents, Bytes: scheduledPageBytes,
	}
	for {
		page, err := r.stream.client.store.Scheduled(ctx, request)
		if err != nil || len(page) == 0 {
			return false, err
		}
		if slices.ContainsFunc(page, func(e ScheduledEvent) bool { return e.ID == id }) {
			return true, nil
		}
		request.AfterTime = page[len(page)-1].At
		request.AfterVersion = page[len(page)-1].Version
	}
}
