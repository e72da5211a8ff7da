package rheo

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/store"
)

// A scheduled event, such as a reminder in three days, is stored outside the log and has no sequence number until it is
// due. This file stores, replaces, cancels and lists such events, and stream_schedule_due.go appends them.
//
// Scheduled events are identified by key and name rather than by ID, because the log accepts an ID only once, whereas
// the customer "alice" may get a "reminder" again and again.
//
// The defaults, validation and partitioning are duplicated in pgstore's SQL function append.

// ScheduledEvent is an event that will be appended when it is due. Until then it is stored outside the log,
// invisible to groups, queries and retention. A zero Timestamp is set to the time of the append.
type ScheduledEvent struct {
	Event
	// At is when the event is due, according to the store's clock. A time in the past makes it due immediately. It
	// may be at most 10 years ahead.
	At time.Time `json:"at"`
	// Name lets you replace or cancel the event. Names are scoped to the key, so every customer can have a "reminder".
	// A name can be reused once its event has been appended. An event without a key is partitioned by its name.
	// Default: the ID.
	Name string `json:"name"`
	// Version is set by Rheo. It changes each time the name is scheduled, and orders events that are due at the
	// same time.
	Version string `json:"version,omitempty"`
}

// ScheduleInfo describes the scheduled events of a stream.
type ScheduleInfo struct {
	// Waiting is the number of scheduled events.
	Waiting int64 `json:"waiting"`
	// Next is the earliest due time, which may be in the past. It is zero if nothing is scheduled.
	Next time.Time `json:"next,omitzero"`
	// Late is how long the earliest event has been overdue, according to the store's clock. It stays under a second
	// while the stream has a running consumer.
	Late time.Duration `json:"late,omitempty"`
}

// Schedule stores events to be appended later, exactly once and never before they are due. Any process that runs a
// consumer or receiver for the stream appends them when their time comes.
//
// An event replaces any scheduled event with the same key and name, which lets you postpone it. For the same
// reason, you can safely retry a failed call with the events it returned, which have their IDs and names filled in.
//
// IDs work as in [Stream.Append]: if the log already contains the ID, nothing is scheduled and the returned event has
// its sequence number set. For that reason, leave the ID empty if you reuse a name. Schedule returns the same errors as
// Append, and [ErrUnsupported] if the store does not implement [Scheduler].
func (s *Stream) Schedule(ctx context.Context, events ...ScheduledEvent) ([]ScheduledEvent, error) {
	scheduled, err := s.scheduleIn(ctx, s.client.store, events)
	if err != nil && scheduled == nil {
		scheduled = slices.Clone(events) // callers retry with the result, so it must not be empty
	}
	return scheduled, s.wrapError("schedule in", err)
}

// ScheduleTx is like [Stream.Schedule], but runs in your transaction, so the events are scheduled if and only if it
// commits. See [Stream.AppendTx] for how to obtain tx.
func (s *Stream) ScheduleTx(ctx context.Context, tx Tx, events ...ScheduledEvent) error {
	bound, err := s.client.bindTx(ctx, tx)
	if err == nil {
		_, err = s.scheduleWithIDs(ctx, bound, events, hasNewIDs(tx))
	}
	return s.wrapError("schedule in", err)
}

func (s *Stream) scheduleIn(ctx context.Context, in *backend, events []ScheduledEvent) ([]ScheduledEvent, error) {
	return s.scheduleWithIDs(ctx, in, events, false)
}

// scheduleWithIDs doesn't look for the IDs in the log if areNew is true.
func (s *Stream) scheduleWithIDs(ctx context.Context, in *backend, events []ScheduledEvent, areNew bool) (scheduled []ScheduledEvent, err error) {
	if err := s.checkScheduling(ctx); err != nil {
		return nil, err
	}
	err = s.withPartitions(ctx, in, func(partitions int) (err error) {
		scheduled, err = s.scheduleEvents(ctx, in, partitions, events, areNew)
		return err
	})
	return scheduled, err
}

func (s *Stream) scheduleEvents(ctx context.Context, in *backend, partitions int, events []ScheduledEvent, areIDsNew bool) ([]ScheduledEvent, error) {
	prepared, withID, err := s.prepareScheduled(ctx, events, partitions)
	if err != nil {
		return nil, err
	}
	if areIDsNew {
		withID = nil
	}
	logged, err := s.findLogged(ctx, in, withID)
	if err != nil {
		return prepared, err
	}
	for i := range prepared {
		if first, ok := logged[idOf(&prepared[i].Event)]; ok {
			if err := checkSameContent(&first, &prepared[i].Event); err != nil {
				return prepared, nameEvent(&prepared[i].Event, i, len(prepared), err)
			}
			prepared[i].Event = first
		}
	}
	waiting := lastOfEachName(prepared)
	if len(waiting) == 0 {
		return prepared, nil
	}
	if err := in.Schedule(ctx, store.ScheduleRequest{Stream: s.name, Partitions: partitions}, waiting); err != nil {
		return prepared, err
	}
	s.client.noteScheduled(waiting)
	return prepared, nil
}

// prepareScheduled fills in and validates the events. It also returns those with a caller-supplied ID, since only they
// can already be in the log.
func (s *Stream) prepareScheduled(ctx context.Context, events []ScheduledEvent, partitions int) (prepared, withID []ScheduledEvent, err error) {
	if len(events) > store.MaxBatch {
		return nil, nil, invalidf("batch", "has %d events, the limit is %d", len(events), store.MaxBatch)
	}
	var metadata map[string]string
	if s.client.injector != nil {
		metadata = s.client.injector.Inject(ctx)
	}
	prepared = slices.Clone(events)
	now := time.Now()
	for i := range prepared {
		e := &prepared[i]
		err := cmp.Or(s.prepareEvent(&e.Event, 0, partitions, s.client.maxPayload, metadata), checkDueTime(e.At, now))
		e.Name = cmp.Or(e.Name, e.ID)
		if err = cmp.Or(err, checkName("name", e.Name)); err != nil {
			return nil, nil, nameEvent(&events[i].Event, i, len(events), err)
		}
		if events[i].Timestamp.IsZero() {
			e.Timestamp = time.Time{}
		}
		// Round up, so that the event is never early.
		e.At = storedTime(e.At.Add(time.Microsecond - 1))
		e.Partition = partitionOfNamed(e.Key, e.Name, partitions)
		e.Version = s.client.ids.next(now)
		if events[i].ID != "" {
			withID = append(withID, *e)
		}
	}
	return prepared, withID, nil
}

func checkDueTime(at, now time.Time) error {
	switch {
	case at.IsZero():
		return invalidf("time", "is missing; set At")
	case at.Unix() < 0:
		return invalidf("time", "is %s, must not be before 1970", at.UTC().Format(time.RFC3339))
	case at.After(now.AddDate(store.MaxScheduleYears, 0, 0)):
		return invalidf("time", "is %s, must be at most %d years ahead", at.UTC().Format(time.RFC3339), store.MaxScheduleYears)
	}
	return nil
}

// lastOfEachName returns the events to store, omitting those already in the log or replaced later in the batch.
func lastOfEachName(events []ScheduledEvent) []ScheduledEvent {
	kept := make([]ScheduledEvent, 0, len(events))
	seen := make(map[[2]string]bool, len(events))
	for _, e := range slices.Backward(events) {
		if name := [2]string{e.Key, e.Name}; e.Sequence == 0 && !seen[name] {
			seen[name] = true
			kept = append(kept, e)
		}
	}
	slices.Reverse(kept)
	return kept
}

// checkSameContent returns ErrConflict if an event differs from the logged event with the same ID. An erased event,
// which has no payload, matches anything.
func checkSameContent(logged, given *Event) error {
	if logged.Payload == nil {
		return nil
	}
	if different := match.Difference((*match.Event)(logged), (*match.Event)(given)); different != "" {
		return fmt.Errorf("%w: partition %d has another event with the ID %q: its %s differs; to use a name again, set Name and leave the ID empty",
			ErrConflict, logged.Partition, logged.ID, different)
	}
	return nil
}

// Cancel removes the scheduled event with the given key and name. Pass an empty key if the event has none. If the event
// belongs to a delayed job of package jobs, that job is cancelled too.
//
// If Cancel returns true, the event will never be appended, unless it is an occurrence of a [Stream.Repeat] that is
// still running. If it returns false, the event was already appended, already cancelled or never scheduled. After
// [ErrAmbiguous], call Cancel again. If the second call returns false, query the stream to find out whether the event
// was appended.
func (s *Stream) Cancel(ctx context.Context, key, name string) (cancelled bool, err error) {
	return s.CancelVersion(ctx, key, name, "")
}

// CancelVersion is like [Stream.Cancel], but returns false if the event has been rescheduled since [Stream.Scheduled]
// returned it with this version. An empty version matches any.
func (s *Stream) CancelVersion(ctx context.Context, key, name, version string) (cancelled bool, err error) {
	cancelled, err = s.cancelIn(ctx, s.client.store, key, name, version)
	return cancelled, s.wrapError("cancel an event of", err)
}

// CancelTx is like [Stream.Cancel], but runs in your transaction. If it returns true, the event is not appended
// while the transaction is open. If the transaction rolls back, the event remains scheduled.
func (s *Stream) CancelTx(ctx context.Context, tx Tx, key, name string) (cancelled bool, err error) {
	bound, err := s.client.bindTx(ctx, tx)
	if err == nil {
		cancelled, err = s.cancelIn(ctx, bound, key, name, "")
	}
	return cancelled, s.wrapError("cancel an event of", err)
}

func (s *Stream) cancelIn(ctx context.Context, in *backend, key, name, version string) (bool, error) {
	if err := cmp.Or(s.checkScheduling(ctx), checkText("key", key, store.MaxKeyBytes), checkName("name", name)); err != nil {
		return false, err
	}
	var conn jobtable.Conn = in.findJobPool()
	if in.inTx {
		conn = in.findJobTx()
	}
	if conn != nil {
		stream, err := conn.FindStream(ctx, s.name)
		if err != nil {
			return false, err
		}
		if len(stream.Queues) > 0 {
			return s.cancelWithJob(ctx, in, stream, key, name, version)
		}
	}
	id, err := s.unschedule(ctx, in, key, name, version)
	return id != "", err
}

// unschedule returns the ID of the event, or "" if none was kept from being appended.
func (s *Stream) unschedule(ctx context.Context, in *backend, key, name, version string) (id string, err error) {
	named := []ScheduledEvent{{Name: name, Version: version, Event: Event{Key: key}}}
	var ids []string
	err = s.withPartitions(ctx, in, func(partitions int) (err error) {
		named[0].Partition = partitionOfNamed(key, name, partitions)
		ids, err = in.Unschedule(ctx, store.ScheduleRequest{Stream: s.name, Partitions: partitions}, named)
		return err
	})
	if err != nil || len(ids) == 0 {
		return "", err
	}
	// The event may already be in the log, if it was rescheduled at the very moment when it was being appended.
	named[0].ID = ids[0]
	logged, err := s.findLogged(ctx, in, named)
	if err != nil && !in.inTx { // in a transaction, the caller can still roll back the removal
		err = fmt.Errorf("%w: the event is no longer scheduled, but the log cannot be read: %w", ErrAmbiguous, err)
	}
	if err != nil || len(logged) > 0 {
		return "", err
	}
	return ids[0], nil
}

// Scheduled returns the scheduled events that match the filter, in order of due time. If an event has no timestamp, the
// filter uses its At field instead. A condition on the sequence number matches nothing. Scheduled reads a page at a
// time, so you can stop early.
func (s *Stream) Scheduled(ctx context.Context, filter Filter) iter.Seq2[ScheduledEvent, error] {
	return func(yield func(ScheduledEvent, error) bool) {
		for page, err := range s.scheduledPages(ctx, filter) {
			if err != nil {
				yield(ScheduledEvent{}, s.wrapError("list the scheduled events of", err))
			}
			for i := range page {
				if !yield(page[i], nil) {
					return
				}
			}
		}
	}
}

// These limits keep a page of scheduled events small enough to read in one call and append in another.
const (
	scheduledPageEvents = 1000
	scheduledPageBytes  = 4 << 20
)

// scheduledPages yields the matching events in non-empty pages. An error is yielded last, without a page.
func (s *Stream) scheduledPages(ctx context.Context, filter Filter) iter.Seq2[[]ScheduledEvent, error] {
	return s.scheduledPagesIn(ctx, filter, jobtable.DueTimes{})
}

// scheduledPagesIn is like scheduledPages, but reads only the events that are due at the given times.
func (s *Stream) scheduledPagesIn(ctx context.Context, filter Filter, due jobtable.DueTimes) iter.Seq2[[]ScheduledEvent, error] {
	return func(yield func([]ScheduledEvent, error) bool) {
		where, invalid := filter.parse()
		if err := cmp.Or(s.checkScheduling(ctx), invalid); err != nil {
			yield(nil, err)
			return
		}
		if slices.ContainsFunc(where, func(p store.Predicate) bool { return p.Field == "sequence" }) {
			return
		}
		until := cmp.Or(due.To, endTimestamp.Add(-time.Second))
		r := store.ScheduledRequest{Stream: s.name, AfterTime: due.From, Until: until, Limit: scheduledPageEvents, Bytes: scheduledPageBytes}
		for {
			page, err := s.client.store.Scheduled(ctx, r)
			if err != nil {
				yield(nil, err)
			}
			if err != nil || len(page) == 0 {
				return
			}
			r.AfterTime = page[len(page)-1].At
			r.AfterVersion = page[len(page)-1].Version
			selected := page[:0]
			for i, e := range page {
				e.setTimestamp(e.At)
				isSelected, err := checkMatch(ctx, where, &e.Event)
				if err != nil {
					yield(nil, err)
					return
				}
				if isSelected {
					selected = append(selected, page[i])
				}
			}
			if len(selected) > 0 && !yield(selected, nil) {
				return
			}
		}
	}
}

func (e *ScheduledEvent) setTimestamp(t time.Time) {
	if e.Timestamp.IsZero() {
		e.Timestamp = t
	}
}

// ScheduleInfo reports how many events are scheduled and whether any are overdue. It has to count them, so call it
// at most every few seconds. For several streams, use [Client.ScheduleInfos].
func (s *Stream) ScheduleInfo(ctx context.Context) (ScheduleInfo, error) {
	info, err := s.describeScheduled(ctx)
	return info, s.wrapError("describe the scheduled events of", err)
}

func (s *Stream) describeScheduled(ctx context.Context) (info ScheduleInfo, err error) {
	if err := s.checkScheduling(ctx); err != nil {
		return ScheduleInfo{}, err
	}
	info.Waiting, err = s.client.store.CountScheduled(ctx, s.name)
	if err != nil || info.Waiting == 0 {
		return ScheduleInfo{}, err
	}
	next, now, err := s.client.store.NextScheduled(ctx, []string{s.name})
	info.Next = next[s.name]
	if err != nil || info.Next.IsZero() {
		return ScheduleInfo{}, err
	}
	info.Late = max(0, now.Sub(info.Next))
	return info, nil
}

func (s *Stream) checkScheduling(ctx context.Context) error {
	return cmp.Or(s.checkCall(ctx), s.client.store.checkScheduler())
}

// partitionOfNamed returns the partition of a scheduled or recurring event. Processes of all releases must agree on it,
// because names and IDs are unique only within a partition.
func partitionOfNamed(key, name string, partitions int) int {
	return partitionOf(cmp.Or(key, name), partitions)
}
