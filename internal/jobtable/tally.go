package jobtable

import (
	"context"
	"encoding/json"
	"time"
)

// GroupID identifies the jobs of one group.
type GroupID struct{ StreamID, Group string }

// Tally is what the rows add to a group's counts of events.
type Tally struct {
	Running int64
	// These count the cancelled jobs whose events have yet to be skipped, by whether they have fallen due. They leave out erased ones.
	CancelledDue, CancelledLater int64
	// EarliestDue is when the oldest job that is queued or retrying fell due. It is zero if none has.
	EarliestDue time.Time
}

// TallyAll returns a tally for each group that the sources' streams record. It takes one statement for each table and name
// of a group.
func TallyAll(ctx context.Context, sources []Source, now time.Time) (map[GroupID]Tally, error) {
	tables := make(map[string]*Table)
	streamIDs := make(map[Queue][]string)
	for _, source := range sources {
		tables[source.Table.Name] = source.Table
		for _, queue := range source.Stream.Queues {
			if queue.Name == source.Table.Name {
				queue.ClassOf = ""
				streamIDs[queue] = append(streamIDs[queue], source.Stream.ID)
			}
		}
	}
	tallies := make(map[GroupID]Tally)
	for queue, ids := range streamIDs {
		if err := tables[queue.Name].addTallies(ctx, tallies, queue.Group, ids, now); err != nil {
			return nil, err
		}
	}
	return tallies, nil
}

func (t *Table) addTallies(ctx context.Context, tallies map[GroupID]Tally, group string, streamIDs []string, now time.Time) error {
	type line struct {
		streamID                              string
		running, cancelledDue, cancelledLater int64
		queuedAt, retryingAt                  *int64
	}
	scan := func(rows Rows, l *line) error {
		return rows.Scan(&l.streamID, &l.running, &l.cancelledDue, &l.cancelledLater, &l.queuedAt, &l.retryingAt)
	}
	var lines []line
	list, _ := json.Marshal(streamIDs) // strings can always be encoded
	if err := t.run(ctx, t.pool, Reading, readInto(t.newStatement("tally", string(list), group, now.UnixMicro()), &lines, scan)); err != nil {
		return err
	}
	for _, l := range lines {
		id := GroupID{l.streamID, group}
		tally := tallies[id]
		tally.Running += l.running
		tally.CancelledDue += l.cancelledDue
		tally.CancelledLater += l.cancelledLater
		for _, at := range []*int64{l.queuedAt, l.retryingAt} {
			if at != nil && (tally.EarliestDue.IsZero() || *at < tally.EarliestDue.UnixMicro()) {
				tally.EarliestDue = time.UnixMicro(*at).UTC()
			}
		}
		tallies[id] = tally
	}
	return nil
}
