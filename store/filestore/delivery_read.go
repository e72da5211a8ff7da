package filestore

import (
	"bytes"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/delivery"
)

// A fetch needs the events of some ranges of sequences. Most are in the log. Those that Trim has removed while a group
// still needed them are in the bucket of kept events. This file reads from both, in the order of the sequences.

// checkIntact returns an error if the log is damaged in one of the ranges.
func (s *stream) checkIntact(db *database, ranges []delivery.Range) error {
	goOn := func(*block, int64, int64) (bool, error) { return true, nil }
	for _, r := range ranges {
		p := s.partitions[r.Partition]
		if err := p.readBlocks(db, r.From, min(r.To, p.last.Load()), false, goOn); err != nil {
			return err
		}
	}
	return nil
}

// readRanges passes on the events of a request in order: those that the log has, and those that were kept for a group.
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
	event     rheo.Event // the receiver copies it
}

// readRange asks the log first, because a trim may move events from there to the kept ones at any time, and never back.
func (r *rangeReader) readRange(p *partition, next, last int64) error {
	for r.wantsMore && next <= last {
		lastRemoved := last // the log lacks the events from next to this one
		err := p.readBlocks(r.db, next, last, false, func(b *block, from, to int64) (bool, error) {
			if from > next {
				lastRemoved = from - 1
				return false, nil
			}
			next = to + 1
			return r.passOn(p, b, from, to)
		})
		if err != nil || !r.wantsMore || next > last {
			return err
		}
		err = p.scanKept(r.db, next, lastRemoved, func(b *block) (bool, error) { return r.passOn(p, b, b.last, b.last) })
		if err != nil {
			return err
		}
		next = lastRemoved + 1
	}
	return nil
}

// passOn gives events of a block to the receiver, and reports whether it wants more.
func (r *rangeReader) passOn(p *partition, b *block, from, to int64) (wantsMore bool, err error) {
	piece, err := b.sliceEvents(from, to)
	if err != nil {
		return false, err
	}
	events := eventReader{heads: string(piece.heads), payloads: piece.payloads}
	if !r.request.KeysOnly {
		events.payloads = bytes.Clone(piece.payloads) // the memory of the block is valid only in its transaction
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
