package mysqlstore

import (
	"context"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// An erased event keeps its row, without a payload, and ordinary reads skip it. Copies and exports need these rows so
// that the target also refuses their IDs.

// ReadErased implements [rheo.ErasedReader].
func (s *Store) ReadErased(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	found, err := s.mysql.readStream(ctx, r.Stream)
	if err != nil {
		return nil, err
	}
	return queryRows(ctx, s.mysql.pool, found.scanEvent, "list-erased", found.id, r.Partition, r.After, r.After+int64(r.Limit))
}
