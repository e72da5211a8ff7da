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

// A dead letter's row has only the group, the event's position, the attempts and the reason. The event itself is read
// separately, from the log or, once it has been trimmed, from its retained copy.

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
	positions := make([]position, len(letters))
	for i := range letters {
		positions[i] = position{letters[i].Partition, letters[i].Sequence}
	}
	events, err := g.stream.readPositions(ctx, m.pool, positions)
	if err != nil {
		return nil, err
	}
	for i, p := range positions {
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

func (g *group) scanDeadLetter(rows *sql.Rows, d *rheo.DeadLetter) error {
	var failedAt int64
	err := rows.Scan(&d.Partition, &d.Sequence, &d.Attempts, &d.Reason, &failedAt)
	d.Stream = g.stream.name
	d.FailedAt = time.UnixMicro(failedAt).UTC()
	return err
}
