package pgstore

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storekit"
)

// DeadLetters implements [rheo.Store].
func (p *pgStore) DeadLetters(ctx context.Context, streamName, name string, after *rheo.DeadLetter, limit int) (letters []rheo.DeadLetter, err error) {
	partition, sequence := -1, int64(0)
	if after != nil {
		partition, sequence = after.Partition, after.Sequence
	}
	err = p.withStream(ctx, streamName, func(s *stream) error {
		var found bool
		err := p.readStream(ctx, s, func(batch *pgx.Batch) { // by name, because a cached group may have been deleted and created again
			batch.Queue(p.sql("group_find"), s.id, name).QueryRow(scanRow(&found, nil, nil, nil))
			batch.Queue(p.sql("dead_letters_begin"))
			batch.Queue(p.sql("dead_letters"), s.id, name, partition, sequence, limit).Query(readDeadLetters(s.name, &letters))
		})
		if err == nil && !found {
			return storekit.ErrNoGroup
		}
		return err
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
