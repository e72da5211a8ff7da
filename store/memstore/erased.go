package memstore

import (
	"context"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// ReadErased implements [rheo.ErasedReader]. Erased events remain in the log without a payload, hidden from
// ordinary reads. Copies and exports include them so that their IDs cannot be appended to the target either.
func (s *Store) ReadErased(ctx context.Context, r store.ReadRequest) (erased []rheo.Event, err error) {
	found, err := s.backend.(*memStore).findStream(ctx, r.Stream)
	if err != nil {
		return nil, err
	}
	if r.Partition >= len(found.partitions) {
		return nil, storeparts.ErrNoStream // the stream was recreated with fewer partitions
	}
	v := found.partitions[r.Partition].view()
	for sequence := max(r.After+1, v.first); sequence <= min(r.After+int64(r.Limit), v.last()); sequence++ {
		if e := v.event(sequence); e.Payload == nil {
			erased = append(erased, *e)
		}
	}
	return erased, nil
}
