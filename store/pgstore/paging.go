package pgstore

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// This file implements keyset pagination for tables ordered by partition and sequence.

type position struct {
	partition int
	sequence  int64
}

// beforeAll precedes every event of a stream.
var beforeAll = position{partition: -1}

// runPage runs a statement that examines up to limit rows after a position and deletes some or all of them, in its own
// transaction. The statement takes an ID, a partition, a sequence and the limit, and returns the position of the last
// row that it examined. If there were no rows, found is false.
func (p *pgStore) runPage(ctx context.Context, statement string, id int64, after position, limit int) (last position, found bool, err error) {
	err = p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		last = beforeAll
		p.queueSettings(batch, txSettings{commitsAsync: true})
		batch.Queue(statement, id, after.partition, after.sequence, limit).QueryRow(scanRow(&found, &last.partition, &last.sequence))
	})
	return last, found, err
}
