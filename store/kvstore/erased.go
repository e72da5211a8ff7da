package kvstore

import (
	"context"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// ReadErased implements [rheo.ErasedReader]. An erased event stays in the log without a payload, and ordinary reads
// leave it out. Copies and exports need it, so that their target also refuses its ID.
func (s *Store) ReadErased(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	return withStream(ctx, s.backend.(*kvStore).db.View, r.Stream, func(s *stream) (erased []rheo.Event, _ error) {
		for e := range s.scanEvents(r.Partition, max(r.After+1, s.getBounds(r.Partition).First), r.After+int64(r.Limit)) {
			if e.Payload == nil {
				erased = append(erased, *e)
			}
		}
		return erased, nil
	})
}
