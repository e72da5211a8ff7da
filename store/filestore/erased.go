package filestore

import (
	"context"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// ReadErased implements [rheo.ErasedReader]. Erased events stay in the log without a payload, and ordinary reads skip
// them. Copies and exports include them so that their IDs cannot be appended to the target either.
func (f *fileStore) ReadErased(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	d, err := f.beginCall(ctx)
	if err != nil {
		return nil, err
	}
	defer f.endCall()
	s, err := d.findStream(r.Stream)
	if err != nil {
		return nil, err
	}
	p, err := s.findPartition(r.Partition)
	if err != nil {
		return nil, err
	}
	var erased []rheo.Event
	add := func(int64) *rheo.Event {
		erased = append(erased, rheo.Event{})
		return &erased[len(erased)-1]
	}
	err = p.readBlocks(d.db, r.After+1, min(r.After+int64(r.Limit), p.last.Load()), false, func(b *block, from, to int64) (bool, error) {
		heads := fields{b: b.heads}
		for sequence := b.first; sequence <= to; sequence++ {
			headLength := heads.readUint()
			payloadLength := heads.readUint()
			heads.readBytes(headLength)
			if payloadLength > 0 || sequence < from {
				continue
			}
			if err := b.decodeEvents(sequence, sequence, s.name, p.number, add); err != nil {
				return false, err
			}
		}
		return true, nil
	})
	return erased, err
}

// ReadErased implements [rheo.ErasedReader].
func (j *joinedStore) ReadErased(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	out, err := j.callOwner(ctx, &request{Method: "ReadErased", Read: r})
	return out.Events, err
}
