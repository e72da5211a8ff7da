package rheo

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/store"
)

// An erasure must reach every copy of an event, even one that moves while the erasure is running. It therefore visits
// the three locations in the order in which events move through them:
//
//  1. The scheduled events, which may be appended at any moment.
//  2. The log, which may be trimmed at any moment.
//  3. The retained copies of trimmed events that a group still needs, as dead letters or pending events.

// Erase removes the key, metadata and payload of the matching events, and returns the number of events erased. It
// covers both the log and the copies of trimmed events that are retained for groups. Use it when someone asks you to
// delete their data, for example under the GDPR. To preview what it will erase, pass the same filter to [Stream.Query]
// and [Stream.KeptEvents].
//
// Erased events keep their position, ID, type and timestamp. Groups and queries skip them, and any error messages
// that groups recorded for them are removed. Appending an erased ID again stores nothing. Matching events that are
// still scheduled are cancelled and included in the count; see [Stream.Scheduled].
//
// If the stream has a [JobTable], Erase also removes the key, arguments, metadata, errors and result of the matching
// jobs, even if their events are already gone, and cancels those that are unfinished. The count doesn't include them. If
// the table can't be changed, Erase still erases the events, and then returns the reason. On a queue with
// priorities, it also erases in the streams of the classes, unless the filter has a condition on partition or sequence.
//
// Erase returns [ErrInvalid] if the filter is empty, or if one of its lists is empty or contains an empty string.
// Note that a nil list counts as unset, leaving the other fields to select the events. If your list of keys might
// be nil, use [Stream.EraseKeys].
//
// In an ordered group, an erased event may have overtaken any earlier dead letter of its partition, so [Group.Redrive]
// leaves those. Under [OrderingKey], that doesn't apply if the filter has nothing but keys.
//
// An erasure takes several steps, and returns [ErrAmbiguous] if it is interrupted between them. Retry until it
// succeeds.
//
// Erase does not reach backups, replicas or archives. See docs/guides/personal-data.md for how to deal with those.
func (s *Stream) Erase(ctx context.Context, filter Filter) (int64, error) {
	e := &erasure{stream: s}
	err := e.eraseEvents(ctx, filter)
	return e.result(err)
}

// EraseKeys erases all events that have one of the given keys, as [Stream.Erase] does. With no keys it does
// nothing, and if any key is empty it erases nothing and returns [ErrInvalid]. Prefer it to Erase when you select
// only by key.
func (s *Stream) EraseKeys(ctx context.Context, keys ...string) (erased int64, err error) {
	if slices.Contains(keys, "") {
		return 0, s.wrapError("erase events of", invalidf("key", "is empty, so nothing was erased"))
	}
	e := &erasure{stream: s}
	for some := range slices.Chunk(keys, keysPerStatement) {
		if err := e.eraseEvents(ctx, Filter{Keys: some}); err != nil {
			return e.result(err)
		}
	}
	return e.result(nil)
}

// keysPerStatement stays below every database's limit on parameters per statement.
const keysPerStatement = 1000

// erasure is the state of one call to Erase or EraseKeys.
type erasure struct {
	stream     *Stream
	streamID   string
	erased     int64         // number of events
	hasChanged bool          // rate limit or circuit breaker records may have changed, even if erased is 0
	jobs       *jobErasure   // nil until the stream has been read
	classes    []*erasure    // in the streams of a queue's priorities
	isByKey    bool          // the filter has nothing but keys
	reach      map[int]int64 // the last selected event of each partition, unless isByKey
}

func (e *erasure) result(err error) (int64, error) {
	for _, class := range e.classes {
		e.erased += class.erased
		e.jobs.err = errors.Join(e.jobs.err, class.jobs.err)
	}
	if err == nil && e.jobs != nil && e.jobs.err != nil {
		err = fmt.Errorf("the events are erased, but their jobs may still have the data: %w", e.jobs.err)
		return e.erased, e.stream.wrapError("erase events of", err)
	}
	return e.erased, e.stream.wrapError("erase events of", markAmbiguous(err, e.erased > 0 || e.hasChanged))
}

func (e *erasure) eraseEvents(ctx context.Context, filter Filter) error {
	s := e.stream
	if err := s.checkCall(ctx); err != nil {
		return err
	}
	if err := filter.checkSelection("to remove all events, delete the stream"); err != nil {
		return err
	}
	info, err := s.readInfo(ctx, s.client.store)
	if err != nil {
		return err
	}
	e.streamID = info.ID
	if e.jobs == nil {
		e.jobs = s.beginJobErasure(ctx, &info)
	}
	classes, err := e.beginInClasses(ctx, &info, filter)
	if err != nil {
		return err
	}
	all := append([]*erasure{e}, classes...)
	for _, part := range all {
		part.jobs.eraseMatching(ctx, filter, jobtable.Waiting)
	}
	for _, part := range all {
		if err := part.eraseInStream(ctx, filter); err != nil {
			return err
		}
	}
	return nil
}

func (e *erasure) eraseInStream(ctx context.Context, filter Filter) error {
	s := e.stream
	e.isByKey = hasOnlyKeys(filter)
	e.reach = make(map[int]int64)
	groups, err := s.client.store.Groups(store.AllowPending(ctx), s.name)
	if err != nil {
		return err
	}
	if err := e.eraseScheduled(ctx, filter, groups); err != nil {
		return err
	}
	erasedBeforeLog := e.erased
	if err := e.eraseEach(ctx, e.streamID, groups, s.query(ctx, filter, QueryOptions{})); err != nil {
		return err
	}
	groups, err = s.client.store.Groups(ctx, s.name) // reread, because the groups may have changed during the query
	if err != nil {
		return err
	}
	if err := e.noteReach(ctx, groups); err != nil {
		return err
	}
	if err := e.eraseKept(ctx, e.streamID, groups, filter); err != nil {
		return err
	}
	e.jobs.eraseMatching(ctx, filter)
	if e.isByKey { // a key can be paused even if the stream has no events for it
		if err := e.eraseLimitKeys(ctx, groups, filter.Keys); err != nil {
			return err
		}
	}
	if e.erased == erasedBeforeLog {
		// Nothing matched, but an interrupted call may already have erased the events, so wait until the store's
		// earlier writes are durable.
		return s.client.store.Confirm(ctx, s.name)
	}
	return nil
}

func hasOnlyKeys(filter Filter) bool {
	filter.Keys = nil
	return filter.isEmpty()
}

// eraseScheduled removes the matching scheduled events. It must run before the log is erased, so that an event that is
// appended in the meantime is found there.
func (e *erasure) eraseScheduled(ctx context.Context, filter Filter, groups []GroupInfo) error {
	s := e.stream
	for page, err := range s.scheduledPages(ctx, filter) {
		if errors.Is(err, ErrUnsupported) {
			return nil
		}
		if err != nil {
			return err
		}
		keys := make([]string, len(page))
		events := make([]Event, len(page))
		for i := range page {
			keys[i] = page[i].Key
			events[i] = page[i].Event
		}
		e.jobs.eraseJobsOf(ctx, groups, events)
		if err := e.eraseLimitKeys(ctx, groups, keys); err != nil {
			return err
		}
		ids, err := s.client.store.Unschedule(ctx, store.ScheduleRequest{Stream: s.name}, page)
		e.erased += int64(len(ids))
		if err != nil {
			return err
		}
	}
	return nil
}

// eraseKept erases what the groups store outside the log: their circuit breaker records, and the retained copies of
// matching events.
func (e *erasure) eraseKept(ctx context.Context, streamID string, groups []GroupInfo, filter Filter) error {
	s := e.stream
	latest, err := s.readInfo(ctx, s.client.store) // events may have been trimmed during the query
	if err != nil {
		return err
	}
	for i := range groups {
		if err := s.Group(groups[i].Name).eraseHolds(ctx); err != nil {
			return err
		}
		e.hasChanged = true // the store doesn't report whether there were any records
	}
	return e.eraseEach(ctx, streamID, groups, s.keptEvents(ctx, &latest, filter))
}

// eraseEach erases the events in small batches, so that it doesn't block other calls for long.
func (e *erasure) eraseEach(ctx context.Context, streamID string, groups []GroupInfo, events iter.Seq2[Event, error]) error {
	const step = 500
	s := e.stream
	var offsets []offset
	var keys []string
	var withJobs []Event
	eraseStep := func() error {
		if len(offsets) == 0 {
			return nil
		}
		if err := e.eraseLimitKeys(ctx, groups, keys); err != nil {
			return err
		}
		keys = nil
		e.jobs.eraseJobsOf(ctx, groups, withJobs)
		withJobs = nil
		last := make(map[int]int64)
		for _, at := range offsets {
			last[at.partition] = max(last[at.partition], at.sequence)
		}
		if err := e.noteErasure(ctx, groups, last); err != nil {
			return err
		}
		n, err := s.client.store.Erase(ctx, store.EraseRequest{Stream: s.name, StreamID: streamID, Ranges: rangesOf(offsets)})
		e.erased += n
		offsets = offsets[:0]
		return err
	}
	for event, err := range events {
		if err != nil {
			return err
		}
		offsets = append(offsets, offset{event.Partition, event.Sequence})
		keys = append(keys, event.Key)
		if len(e.jobs.tables) > 0 {
			withJobs = append(withJobs, event)
		}
		if len(offsets) == step {
			if err := eraseStep(); err != nil {
				return err
			}
		}
	}
	return eraseStep()
}

// eraseLimitKeys removes the keys' text and pause reasons from each group's limit records, without lifting the limits.
// Call it before erasing the events, because afterwards a retried erasure could no longer find their keys.
func (e *erasure) eraseLimitKeys(ctx context.Context, groups []GroupInfo, keys []string) error {
	scopes := make([]rates.Scope, len(keys))
	for i, key := range keys {
		scopes[i] = rates.Key(key)
	}
	eraseKey := func(_ rates.Scope, state *rates.State, _ rates.Time) {
		if state.Key != "" {
			state.Key = wording.ErasedKey
			state.PauseReason = ""
			e.hasChanged = true
		}
	}
	for some := range slices.Chunk(scopes, keysPerStatement) {
		for i := range groups {
			err := e.stream.Group(groups[i].Name).newLimitRecords(groups[i].ID).Edit(ctx, eraseKey, some...)
			if err != nil && !errors.Is(err, ErrNotFound) && !errors.Is(err, ErrUnsupported) {
				return err
			}
		}
	}
	return nil
}
