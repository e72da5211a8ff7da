package sqlitestore

import (
	"context"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// An erased event keeps its row, with an empty payload, and ordinary reads skip it. Copies and exports need these rows
// so that the target also refuses their IDs.

// ReadErased implements [rheo.ErasedReader].
func (s *Store) ReadErased(ctx context.Context, r store.ReadRequest) (erased []rheo.Event, err error) {
	found, err := s.sqlite.readStream(ctx, r.Stream)
	if err != nil {
		return nil, err
	}
	if r.Partition >= found.config.Partitions {
		return nil, storeparts.ErrNoStream // the stream was recreated with fewer partitions
	}
	reader := newEventReader(found)
	err = s.sqlite.session.queryRows(ctx, "list-erased", reader.dest, func() error {
		e, err := reader.decode()
		erased = append(erased, e)
		return err
	}, found.placeOf(r.Partition, r.After), found.placeOf(r.Partition, r.After+int64(r.Limit)))
	return erased, err
}
