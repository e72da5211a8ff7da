package kvstore

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// An append is one transaction that writes two keys per event: the event under its sequence number, and the sequence
// number under the event's ID. The second key lets a repeated append recognize its duplicates.

// Append implements [rheo.Store].
func (k *kvStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) (stored []rheo.Event, duplicates int, err error) {
	stored, err = withStream(ctx, k.db.Update, r.Stream, func(s *stream) (result []rheo.Event, err error) {
		if err := storeparts.CheckPartitions(r.Partitions, s.Config.Partitions); err != nil {
			return nil, err
		}
		result = slices.Clone(events)
		duplicates, err = s.appendEvents(result, r)
		return result, err
	})
	if err != nil {
		return nil, 0, err
	}
	k.hubs.Stream(r.Stream).Wake()
	return stored, duplicates, nil
}

// appendEvents stores the new events and sets their sequence numbers. It replaces each duplicate in events with the
// stored original.
func (s *stream) appendEvents(events []rheo.Event, r store.AppendRequest) (duplicates int, err error) {
	grown := make(map[int]bounds)
	for i := range events {
		e := &events[i]
		p := events[i].Partition
		if p >= s.Config.Partitions {
			return 0, storeparts.ErrNoStream // the stream was recreated with fewer partitions
		}
		if s.tx.getJSON(s.idKey(p, e.ID), &e.Sequence) {
			first := s.getEvent(p, e.Sequence)
			if err := storekit.CheckDuplicate(&first, e); err != nil {
				return 0, err
			}
			*e = first
			duplicates++
			continue
		}
		b, ok := grown[p]
		if !ok {
			b = s.getBounds(p)
			if !s.isAsExpected(r, p, b.Last) {
				return 0, storeparts.UnexpectedLast(p, r.Expected[p], b.Last)
			}
		}
		b.Last++
		grown[p] = b
		e.Sequence = b.Last
		s.putEvent(*e)
		s.tx.putJSON(s.idKey(p, e.ID), e.Sequence)
	}
	for p, b := range grown {
		s.tx.putJSON(s.boundsKey(p), b)
	}
	return duplicates, nil
}

func (s *stream) isAsExpected(r store.AppendRequest, p int, last int64) bool {
	want, isExpected := r.Expected[p]
	if !isExpected || want == last {
		return true
	}
	if want > last || r.OnlyKey == "" {
		return false
	}
	for e := range s.scanEvents(p, want+1, last) {
		if e.Key == r.OnlyKey {
			return false
		}
	}
	return true
}
