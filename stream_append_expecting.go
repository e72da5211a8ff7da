package rheo

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// Two requests may read the same account, both see a balance of 100, and both withdraw 80. AppendExpecting lets only
// one of them append. It makes three calls to the store:
//
//  1. Read the end of the key's partition, say sequence 500.
//  2. Query for events with the key after the caller's last event, up to 500. Finding any is a conflict.
//  3. Append, on condition that the key has no event after 500. If the store refuses, repeat from sequence 500.

// AppendExpecting appends events with the given key, provided that nobody else has appended to that key since you
// read it. Use it for optimistic concurrency control on an event-sourced entity, such as an account: read its
// events with [Stream.Query], make your decision, and append the result.
//
// Set last to the sequence number of the last event you read, or 0 if there was none. If the key has a later event,
// AppendExpecting stores nothing and returns [ErrConflict], and you should read and decide again. Events with other
// keys are not considered.
//
// After [ErrUnavailable] or [ErrAmbiguous], retry with the events that the call returned, and leave the key and last
// arguments unchanged. The events are then stored only once.
//
// Without a key index, each call scans the partition from sequence number last onwards, so create the stream with
// [StreamConfig].IndexKeys.
func (s *Stream) AppendExpecting(ctx context.Context, key string, last int64, events ...Event) ([]Event, error) {
	stored, err := s.observeAppend(ctx, observe.OperationAppend, events, func(ctx context.Context, metadata map[string]string) ([]Event, int, error) {
		keyed := slices.Clone(events)
		for i := range keyed {
			if keyed[i].Key != "" && keyed[i].Key != key {
				return nil, 0, invalidf("Event.Key", "is %q, but the events are for the key %q", keyed[i].Key, key)
			}
			keyed[i].Key = key
		}
		if key == "" {
			return nil, 0, invalidf("key", "must not be empty")
		}
		return s.appendExpecting(ctx, key, last, keyed, metadata)
	})
	return stored, s.wrapError("append to", err)
}

// appendExpecting searches for conflicts before it appends, so that the store's atomic check only has to cover the few
// events that arrived in the meantime.
func (s *Stream) appendExpecting(
	ctx context.Context, key string, last int64, events []Event, metadata map[string]string,
) (stored []Event, duplicates int, err error) {
	for seen, isRepeated := last, false; ; {
		info, err := s.readInfo(ctx, s.client.store)
		if err != nil {
			return nil, 0, err
		}
		partition := partitionOf(key, info.Config.Partitions)
		end := info.Last[partition]
		if last < 0 || last > end {
			return nil, 0, invalidf("last", "is %d, but the partition of the key has %d events", last, end)
		}
		later, err := s.readKey(ctx, partition, key, seen, end)
		if err != nil {
			return nil, 0, err
		}
		if len(later) > 0 && !isRepetition(later, events) {
			return nil, 0, fmt.Errorf("%w: the key %q has a later event with sequence %d; read its events and decide again",
				ErrConflict, key, later[0].Sequence)
		}
		r := store.AppendRequest{Stream: s.name, Partitions: info.Config.Partitions, Expected: map[int]int64{partition: end}, OnlyKey: key}
		stored, duplicates, err = s.storeEvents(ctx, s.client.store, r, partition, events, metadata)
		if errors.Is(err, ErrNotFound) && !isRepeated { // the store may have cached a deleted stream
			isRepeated = true
			events = stored
			continue
		}
		if !errors.Is(err, store.ErrOtherLast) {
			return stored, duplicates, err
		}
		// Retry with the same IDs, searching only the events that arrived since.
		seen = end
		events = stored
	}
}

// readKey returns up to one batch of the key's events with sequence numbers in (after, end].
func (s *Stream) readKey(ctx context.Context, partition int, key string, after, end int64) ([]Event, error) {
	if after >= end {
		return nil, nil
	}
	return Collect(s.query(ctx, Filter{Keys: []string{key}, Where: []Condition{
		{Field: "partition", Op: "=", Value: partition},
		{Field: "sequence", Op: ">", Value: after},
		{Field: "sequence", Op: "<=", Value: end},
	}}, QueryOptions{Limit: store.MaxBatch}))
}

// isRepetition reports whether the key's later events are the caller's own, which happens when the caller retries after
// a lost reply.
func isRepetition(later, events []Event) bool {
	return slices.EqualFunc(later, events, func(a, b Event) bool { return a.ID == b.ID })
}
