package filestore

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// ReadErased implements [rheo.ErasedReader].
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
	const step = 64 // the other events may be large
	var erased []rheo.Event
	last := min(r.After+int64(r.Limit), p.last.Load())
	for first := max(r.After+1, p.first.Load()); first <= last; first += step {
		events, err := p.readEvents(d.db, first, min(first+step-1, last))
		if err != nil {
			return nil, err
		}
		erased = append(erased, slices.DeleteFunc(events, func(e rheo.Event) bool { return e.Payload != nil })...)
	}
	return erased, nil
}

// ReadErased implements [rheo.ErasedReader].
func (j *joinedStore) ReadErased(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	out, err := j.callOwner(ctx, &request{Method: "ReadErased", Read: r})
	return out.Events, err
}
