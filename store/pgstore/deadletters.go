package pgstore

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
)

// DeadLetters implements [rheo.Store].
func (p *pgStore) DeadLetters(ctx context.Context, stream, name string, after *rheo.DeadLetter, limit int) (letters []rheo.DeadLetter, err error) {
	g, err := p.findGroup(ctx, stream, name)
	if err != nil {
		return nil, err
	}
	partition, sequence := -1, int64(0)
	if after != nil {
		partition, sequence = after.Partition, after.Sequence
	}
	err = p.readStream(ctx, g.stream, func(batch *pgx.Batch) {
		batch.Queue(p.sql("dead_letters_begin"))
		batch.Queue(p.sql("dead_letters"), g.stream.id, g.id, partition, sequence, limit).Query(readDeadLetters(stream, &letters))
	})
	return letters, err
}

func readDeadLetters(stream string, into *[]rheo.DeadLetter) func(pgx.Rows) error {
	*into = nil
	return func(rows pgx.Rows) error {
		r := rowReader{stream: stream}
		var d rheo.DeadLetter
		_, err := pgx.ForEachRow(rows, append(r.scanTargets(), &d.Attempts, &d.Reason, &d.FailedAt), func() (err error) {
			d.Event, err = r.readEvent()
			d.FailedAt = d.FailedAt.UTC()
			*into = append(*into, d)
			return err
		})
		return err
	}
}
