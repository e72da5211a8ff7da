package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
)

// A dead letter is a row with the group, the partition and sequence of the event, its attempts and its reason. Its
// content is read separately: from the log, or from the kept copies if retention has removed it there.

// listNewLetters returns the statements that add a dead letter for each event that the ledgers have rejected.
func (g *group) listNewLetters(m *mysqlStore, changes []*delivery.Change) []step {
	var rows []clause
	for _, c := range changes {
		for _, d := range c.Rejected {
			for sequence := d.From; sequence <= d.To; sequence++ {
				rows = append(rows, newRow(g.id, c.Partition, sequence, d.Attempts, d.Reason, m.nowInSQL()))
			}
		}
	}
	g.addedLetters.Add(int64(len(rows)))
	return m.listRowInserts("add-dead-letters", rows, store.MaxReasonBytes)
}

// DeadLetters implements [rheo.Store].
func (m *mysqlStore) DeadLetters(ctx context.Context, stream, name string, after *rheo.DeadLetter, limit int) ([]rheo.DeadLetter, error) {
	g, err := m.readGroup(ctx, stream, name)
	if err != nil {
		return nil, err
	}
	after = cmp.Or(after, &rheo.DeadLetter{})
	letters, err := queryRows(ctx, m.pool, g.scanDeadLetter, "dead-letters", g.id, after.Partition, after.Sequence, limit)
	if err != nil {
		return nil, err
	}
	places := make([]place, len(letters))
	for i := range letters {
		places[i] = place{letters[i].Partition, letters[i].Sequence}
	}
	events, err := g.stream.readPlaces(ctx, m.pool, places)
	if err != nil {
		return nil, err
	}
	for i, p := range places {
		if e := events[p]; e != nil {
			letters[i].Event = *e
		}
	}
	return letters, nil
}

// LastDeadLetters implements [rheo.LastDeadLetterReader].
func (m *mysqlStore) LastDeadLetters(ctx context.Context, stream, name string, limit int) ([]rheo.DeadLetter, error) {
	g, err := m.readGroup(ctx, stream, name)
	if err != nil {
		return nil, err
	}
	selects := make([]clause, g.stream.partitions)
	for partition := range selects {
		selects[partition] = m.newStatement("last-dead-letters", g.id, partition, limit)
	}
	return queryRows(ctx, m.pool, g.scanDeadLetter, "union-all", joinList(" UNION ALL ", selects))
}

// scanDeadLetter reads a dead letter without the content of its event.
func (g *group) scanDeadLetter(rows *sql.Rows, d *rheo.DeadLetter) error {
	var failedAt int64
	err := rows.Scan(&d.Partition, &d.Sequence, &d.Attempts, &d.Reason, &failedAt)
	d.Stream = g.stream.name
	d.FailedAt = time.UnixMicro(failedAt).UTC()
	return err
}
