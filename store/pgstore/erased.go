package pgstore

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// An erased event keeps its row with a NULL payload, and ordinary reads skip it. Copies and exports need these rows so
// that their target rejects the erased IDs too.

// ReadErased implements [rheo.ErasedReader].
func (s *Store) ReadErased(ctx context.Context, r store.ReadRequest) (erased []rheo.Event, err error) {
	p := s.store
	found, err := p.findStream(ctx, r.Stream)
	if err != nil {
		return nil, err
	}
	err = p.readStream(ctx, found, func(batch *pgx.Batch) {
		erased = nil
		batch.Queue(p.sql("read_erased"), found.id, r.Partition, r.After, r.After+int64(r.Limit)).Query(readEvents(found.name, &erased))
	})
	return erased, err
}
