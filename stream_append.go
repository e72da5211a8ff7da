package rheo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// This file contains the store-independent part of an append: it gives each event an ID and a timestamp, validates it,
// picks its partition by hashing the key, and passes the whole batch to the store.
//
// IDs are assigned before the store is called, and the events are returned even on an error, so that the caller can
// retry with the same IDs and the store can recognize duplicates.
//
// The defaults, validation and partitioning are duplicated in pgstore's SQL function append. Lookups by key and ID also
// rely on the same partitioning.

// Append adds events to the end of the stream and returns them as stored, with their IDs and sequence numbers.
// Within each partition the append is atomic, and the events are stored consecutively in the order given.
//
// Append is idempotent: if the partition already contains an event with the same ID, Append returns the original
// instead of storing a duplicate. To retry a failed call, use the events that the call returned, because they carry the
// IDs of the first attempt.
//
// Append can return these errors:
//   - [ErrNotFound]: the stream does not exist.
//   - [ErrInvalid]: an event exceeds a limit, or its payload is not valid JSON. Nothing was stored.
//   - [ErrConflict]: the partition contains a different event with the same ID. Nothing was stored in that
//     partition.
//   - [ErrUnavailable]: the store is unreachable. Nothing was stored.
//   - [ErrAmbiguous]: the connection was lost, or only some partitions were written. The events may have been
//     stored.
func (s *Stream) Append(ctx context.Context, events ...Event) ([]Event, error) {
	return s.appendEvents(ctx, routeByKey, events)
}

// AppendTo is like [Stream.Append], but writes all events to the given partition regardless of their keys. Use it
// if you assign partitions yourself.
func (s *Stream) AppendTo(ctx context.Context, partition int, events ...Event) ([]Event, error) {
	if partition < 0 {
		return nil, s.wrapError("append to", invalidf("partition", "is %d, must not be negative", partition))
	}
	return s.appendEvents(ctx, partition, events)
}

// AppendTx adds events to the stream inside your transaction, so that they are published if and only if it commits.
// This gives you a transactional outbox with no outbox table or relay to maintain.
//
//	err := txs.Run(ctx, func(tx pgx.Tx) error {
//		if _, err := tx.Exec(ctx, "INSERT INTO orders ..."); err != nil {
//			return err
//		}
//		return orders.AppendTx(ctx, txs.Tx(tx), placed)
//	})
//
// The events keep their order, and precede those of any append that starts after the commit. Events from a
// concurrent transaction may end up before, between or after them. To prevent that, lock the row that the events
// are about before you call AppendTx.
//
// A [Transactor], such as txs above, converts your transaction to a [Tx]. AppendTx returns [ErrUnsupported] if the
// store does not support transactions.
func (s *Stream) AppendTx(ctx context.Context, tx Tx, events ...Event) error {
	_, err := s.observeAppend(ctx, observe.OperationAppendTx, events, func(ctx context.Context, metadata map[string]string) ([]Event, int, error) {
		bound, err := s.client.bindTx(ctx, tx)
		if err != nil {
			return nil, 0, err
		}
		if hasNewIDs(tx) {
			ctx = storehook.AllowPieces(ctx)
		}
		return s.appendInto(ctx, bound, store.AppendRequest{Stream: s.name, NewIDs: hasNewIDs(tx)}, routeByKey, events, metadata)
	})
	return s.wrapError("append to", err)
}

// hasNewIDs reports whether package jobs is calling, with IDs that it has just generated.
func hasNewIDs(tx Tx) bool {
	_, isMarked := tx.(jobtable.NewIDsMarker)
	return isMarked
}

// routeByKey is passed instead of a partition number to route each event by its key.
const routeByKey = -1

func (s *Stream) appendEvents(ctx context.Context, partition int, events []Event) ([]Event, error) {
	stored, err := s.observeAppend(ctx, observe.OperationAppend, events, func(ctx context.Context, metadata map[string]string) ([]Event, int, error) {
		return s.appendInto(ctx, s.client.store, store.AppendRequest{Stream: s.name}, partition, events, metadata)
	})
	if err == nil {
		s.markAppended(ctx, stored)
	}
	return stored, s.wrapError("append to", err)
}

// appendInto appends using the cached partition count. Because the stream may have been recreated with a different
// count, it refreshes the cache if the partition is out of range or the store returns ErrNotFound.
func (s *Stream) appendInto(
	ctx context.Context, into Store, r store.AppendRequest, partition int, events []Event, metadata map[string]string,
) (stored []Event, duplicates int, err error) {
	r.Partitions, err = s.countPartitions(ctx, into)
	if err == nil && partition >= r.Partitions {
		s.client.partitions.Delete(s.name)
		r.Partitions, err = s.countPartitions(ctx, into)
	}
	if err != nil {
		return nil, 0, err
	}
	stored, duplicates, err = s.storeEvents(ctx, into, r, partition, events, metadata)
	if !errors.Is(err, ErrNotFound) {
		return stored, duplicates, err
	}
	info, err := s.readInfo(ctx, into)
	if err != nil {
		return stored, 0, err
	}
	r.Partitions = info.Config.Partitions
	return s.storeEvents(ctx, into, r, partition, stored, metadata) // retry with the same IDs
}

// storeEvents fills in, validates and stores the events. If the store fails, it still returns them with their IDs.
func (s *Stream) storeEvents(
	ctx context.Context, into Store, r store.AppendRequest, partition int, events []Event, metadata map[string]string,
) (stored []Event, duplicates int, err error) {
	if len(events) == 0 {
		return nil, 0, nil
	}
	if len(events) > store.MaxBatch {
		return nil, 0, invalidf("batch", "has %d events, the limit is %d", len(events), store.MaxBatch)
	}
	if partition != routeByKey {
		if err := checkRange("partition", int64(partition), 0, int64(r.Partitions-1)); err != nil {
			return nil, 0, err
		}
	}
	maxPayload := s.client.maxPayload
	if r.NewIDs { // the process that inserted these jobs has applied its own limit
		maxPayload = math.MaxInt
	}
	prepared := make([]Event, len(events))
	for i := range events {
		prepared[i] = events[i]
		if err := s.prepareEvent(&prepared[i], partition, r.Partitions, maxPayload, metadata); err != nil {
			return nil, 0, nameEvent(&events[i], i, len(events), err)
		}
	}
	if err := checkRepeatedIDs(events, prepared); err != nil {
		return nil, 0, err
	}
	r.NewIDs = r.NewIDs || !slices.ContainsFunc(events, func(e Event) bool { return e.ID != "" })
	stored, duplicates, err = into.Append(ctx, r, prepared)
	if err != nil && len(stored) == 0 || errors.Is(err, ErrNotFound) {
		stored = prepared
	}
	return stored, duplicates, err
}

// checkRepeatedIDs returns ErrConflict if two events in a batch share an ID and partition but differ in content. It
// skips generated IDs, which are always unique.
func checkRepeatedIDs(given, prepared []Event) error {
	if len(given) < 2 {
		return nil
	}
	var first map[eventID]int
	for i := range given {
		if given[i].ID == "" {
			continue
		}
		if first == nil {
			first = make(map[eventID]int, len(given))
		}
		e := &prepared[i]
		at := idOf(e)
		j, repeated := first[at]
		if !repeated {
			first[at] = i
			continue
		}
		if different := match.Difference((*match.Event)(&prepared[j]), (*match.Event)(e)); different != "" {
			return fmt.Errorf("%w: events %d and %d of %d have the same ID %q, but their %s differs", ErrConflict, j+1, i+1, len(given), e.ID, different)
		}
	}
	return nil
}

// prepareEvent fills in defaults, adds metadata, validates the event and picks its partition. Lookups by key or ID must
// pick the same partition. prepareScheduled overrides the choice for scheduled events.
func (s *Stream) prepareEvent(e *Event, partition, partitions, maxPayload int, metadata map[string]string) error {
	now := time.Now()
	e.Stream = s.name
	e.Sequence = 0
	if e.Timestamp.IsZero() {
		e.Timestamp = now
	}
	if err := checkTimestamp(e.Timestamp); err != nil {
		return err
	}
	e.Timestamp = storedTime(e.Timestamp)
	if e.ID == "" {
		e.ID = s.client.ids.next(now)
	}
	if e.Payload == nil {
		e.Payload = []byte("null")
	}
	s.warnOfEmptyCause(e)
	e.Metadata = mergeMetadata(e.Metadata, metadata)
	if err := checkEvent(e, maxPayload); err != nil {
		return err
	}
	switch {
	case partition != routeByKey:
		e.Partition = partition
	case e.Key != "":
		e.Partition = partitionOf(e.Key, partitions)
	default:
		e.Partition = partitionOf(e.ID, partitions)
	}
	return nil
}

// warnOfEmptyCause logs, once per client, that [Event.CausedBy] was given a cause without an ID.
func (s *Stream) warnOfEmptyCause(e *Event) {
	id, hasCause := e.Metadata[causationID]
	if !hasCause || id != "" {
		return
	}
	s.client.causeWarning.Do(func() {
		s.client.logger.Warn("an event is not linked to its cause, which has no ID; set the ID of the cause before you call CausedBy",
			"stream", s.name, "type", e.Type)
	})
}

func checkEvent(e *Event, maxPayload int) error {
	if err := checkName("id", e.ID); err != nil {
		return err
	}
	if err := checkText("key", e.Key, store.MaxKeyBytes); err != nil {
		return err
	}
	if e.Type != "" {
		if err := checkName("type", e.Type); err != nil {
			return err
		}
	}
	if err := checkMetadata(e.Metadata); err != nil {
		return err
	}
	return checkPayload(e.Payload, maxPayload)
}

// mergeMetadata lets the event's own entries override the added ones.
func mergeMetadata(own, added map[string]string) map[string]string {
	if len(added) == 0 {
		if len(own) == 0 {
			return nil
		}
		return own
	}
	all := make(map[string]string, len(own)+len(added))
	maps.Copy(all, added)
	maps.Copy(all, own)
	return all
}

// nameEvent prefixes err with the event's position in its batch.
func nameEvent(e *Event, index, count int, err error) error {
	switch {
	case count == 1:
		return err
	case e.ID != "" && len(e.ID) <= store.MaxNameBytes:
		return fmt.Errorf("event %d of %d (id %q): %w", index+1, count, e.ID, err)
	default:
		return fmt.Errorf("event %d of %d: %w", index+1, count, err)
	}
}

// observeAppend reports an append to the observer, and passes the observer's injected metadata to the callback.
func (s *Stream) observeAppend(
	ctx context.Context, name string, events []Event, do func(ctx context.Context, metadata map[string]string) ([]Event, int, error),
) ([]Event, error) {
	c := s.client
	if c.observer == nil {
		stored, _, err := do(ctx, nil)
		return orUnsent(stored, events, err), err
	}
	operation := observe.Operation{Name: name, Stream: s.name, Count: len(events)}
	ctx = c.observer.Start(ctx, operation)
	start := time.Now()
	var metadata map[string]string
	if c.injector != nil {
		metadata = c.injector.Inject(ctx)
	}
	stored, duplicates, err := do(ctx, metadata)
	c.observer.End(ctx, operation, observe.Result{
		Duration: time.Since(start), Count: countAppended(stored, duplicates, err), Duplicates: duplicates, Err: err, Reason: errkind.Reason(err),
	})
	return orUnsent(stored, events, err), err
}

// orUnsent returns the caller's original events if the append failed before they were sent. Callers retry with the
// returned events, so an empty result would lose them.
func orUnsent(stored, events []Event, err error) []Event {
	if err == nil || len(stored) > 0 || errors.Is(err, ErrInvalid) || errors.Is(err, ErrConflict) {
		return stored
	}
	unsent := slices.Clone(events)
	for i := range unsent {
		unsent[i].Sequence = 0
	}
	return unsent
}

// countAppended returns how many new events an append stored. After an error, only events with a sequence number count.
// On success all new events count, because in a transaction they may not be numbered until after the commit.
func countAppended(stored []Event, duplicates int, err error) int {
	if err == nil {
		return len(stored) - duplicates
	}
	n := 0
	for i := range stored {
		if stored[i].Sequence > 0 {
			n++
		}
	}
	return n - duplicates
}

// reportDrop reports a scheduled or transactional event that was accepted but later dropped, because a different event
// took its ID in the meantime.
func (c *Client) reportDrop(ctx context.Context, e store.DroppedEvent) {
	const message = "an event was dropped, because the stream has another event with the same ID; give each event an ID of its own"
	c.logger.LogAttrs(ctx, slog.LevelWarn, message,
		slog.String("stream", e.Stream), slog.String("event", e.ID), slog.String("type", e.Type), slog.Int("partition", e.Partition))
	if c.observer != nil {
		c.observer.Notice(ctx, observe.Notice{
			Kind: observe.EventDropped, Stream: e.Stream, Count: 1,
			Event: observe.Event{ID: e.ID, Type: e.Type, Partition: e.Partition},
		})
	}
}
