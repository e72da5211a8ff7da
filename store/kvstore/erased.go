package kvstore

import (
	"context"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// ReadErased implements [rheo.ErasedReader]. Erased events remain in the log without a payload, hidden from
// ordinary reads. Copies and exports include them so that their IDs cannot be appended to the target either.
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
