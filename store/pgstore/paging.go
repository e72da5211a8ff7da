package pgstore

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// This file has the keyset pagination for tables that are sorted by partition and sequence.

// place is the position of an event in a stream.
type place struct {
	partition int
	sequence  int64
}

// beforeAll is the place before the first event of a stream.
var beforeAll = place{partition: -1}

// runPage runs a statement that removes up to limit rows after a place. It returns the place of the last row that the statement has looked
// at. If there is none, found is false.
func (p *pgStore) runPage(ctx context.Context, statement string, id int64, after place, limit int) (last place, found bool, err error) {
	err = p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		last = beforeAll
		p.queueSettings(batch, txSettings{commitsAsync: true})
		batch.Queue(statement, id, after.partition, after.sequence, limit).QueryRow(scanRow(&found, &last.partition, &last.sequence))
	})
	return last, found, err
}
