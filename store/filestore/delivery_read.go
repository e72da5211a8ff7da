package filestore

import (
	"bytes"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/delivery"
)

// A fetch reads events by ranges of sequence numbers. Most of these events are in the log, but any that were trimmed
// while a group still needed them exist only as retained copies. This file reads from both sources, in sequence order.

// checkIntact verifies the checksums of the blocks that contain the ranges.
func (s *stream) checkIntact(db *database, ranges []delivery.Range) error {
	nextBlock := func(*block, int64, int64) (bool, error) { return true, nil }
	for _, r := range ranges {
		p := s.partitions[r.Partition]
		if err := p.readBlocks(db, r.From, min(r.To, p.last.Load()), false, nextBlock); err != nil {
			return err
		}
	}
	return nil
}

func (s *stream) readRanges(db *database, request delivery.ReadRequest) error {
	r := rangeReader{db: db, request: request, wantsMore: true}
	for _, wanted := range request.Ranges {
		p := s.partitions[wanted.Partition]
		if err := r.readRange(p, wanted.From, min(wanted.To, p.last.Load())); err != nil {
			return err
		}
	}
	return nil
}

type rangeReader struct {
	db        *database
	request   delivery.ReadRequest
	wantsMore bool
	event     rheo.Event // reused for every event, since Receive makes its own copy
}

// readRange reads the events from next to last. It checks the log before the retained copies, because a concurrent trim
// can move an event from the log to the copies, but never the other way.
func (r *rangeReader) readRange(p *partition, next, last int64) error {
	for r.wantsMore && next <= last {
		lastRemoved := last // the events from next to lastRemoved are missing from the log
		err := p.readBlocks(r.db, next, last, false, func(b *block, from, to int64) (bool, error) {
			if from > next {
				lastRemoved = from - 1
				return false, nil
			}
			next = to + 1
			return r.emitEvents(p, b, from, to)
		})
		if err != nil || !r.wantsMore || next > last {
			return err
		}
		err = p.scanRetained(r.db, next, lastRemoved, func(b *block) (bool, error) { return r.emitEvents(p, b, b.last, b.last) })
		if err != nil {
			return err
		}
		next = lastRemoved + 1
	}
	return nil
}

func (r *rangeReader) emitEvents(p *partition, b *block, from, to int64) (wantsMore bool, err error) {
	piece, err := b.sliceEvents(from, to)
	if err != nil {
		return false, err
	}
	events := eventReader{heads: string(piece.heads), payloads: piece.payloads}
	if !r.request.KeysOnly {
		events.payloads = bytes.Clone(piece.payloads) // the block's memory is valid only during the transaction
	}
	for sequence := from; sequence <= to && r.wantsMore; sequence++ {
		r.event = rheo.Event{Stream: p.stream.name, Partition: p.number, Sequence: sequence}
		events.readEvent(&r.event)
		if events.bad {
			return false, errMalformed
		}
		if r.request.KeysOnly {
			r.event.Payload = nil
		}
		r.wantsMore = r.request.Receive(&r.event)
	}
	return r.wantsMore, nil
}
