package jobtable

import (
	"context"
	"slices"
	"time"
)

// StreamRow is a row of the store's table of streams.
type StreamRow struct {
	Name          string
	ID, CreatedAt int64
	Partitions    int // 0 if only the settings have the number
	Settings      string
	Key           int64 // see Stream.Key; 0 if there is no such stream
}

// openStreams returns a table whose only use is to run the statements about streams.
func openStreams(conn Conn) *Table {
	layout := conn.Layout()
	return &Table{dialect: layout.Dialect, names: newNames(layout, "", "")}
}

// ReadStream is [ReadStreams] for one stream.
func ReadStream(ctx context.Context, conn Conn, name string) (row StreamRow, isFound bool, err error) {
	found, err := ReadStreams(ctx, conn, name)
	if err != nil || len(found) == 0 {
		return StreamRow{}, false, err
	}
	return found[0], true, nil
}

// ReadStreams reads the rows of up to ListSize streams without locking them.
func ReadStreams(ctx context.Context, conn Conn, names ...string) (found []StreamRow, err error) {
	scan := func(rows Rows, r *StreamRow) error {
		err := rows.Scan(&r.Name, &r.ID, &r.CreatedAt, &r.Partitions, &r.Settings)
		r.Key = r.ID
		if conn.Layout().Dialect == SQLite { // which gives a deleted stream's ID to the next one
			r.Key = r.CreatedAt
		}
		return err
	}
	err = conn.Run(ctx, Reading, readInto(openStreams(conn).newStatement("find_streams", appendList(nil, names)...), &found, scan))
	return found, err
}

// GroupRow is a row of the store's table of groups.
type GroupRow struct{ Stream, Settings string }

// ReadGroups reads the groups of one name in several streams. Unlike rheo.Group.Info, it doesn't count their events.
func ReadGroups(ctx context.Context, conn Conn, group string, streams []string) (found []GroupRow, err error) {
	scan := func(rows Rows, r *GroupRow) error { return rows.Scan(&r.Stream, &r.Settings) }
	statement := openStreams(conn).newStatement("find_groups", appendList([]any{group}, streams)...)
	statement.IsLookup = true
	err = conn.Run(ctx, Reading, readInto(statement, &found, scan))
	return found, err
}

// SwapSettings replaces a stream's settings, unless they have changed since the row was read.
func SwapSettings(ctx context.Context, conn Conn, row *StreamRow, settings string) (isSwapped bool, err error) {
	var changed int64
	statement := openStreams(conn).newStatement("swap_settings", row.ID, row.Settings, settings)
	statement.Changed = &changed
	err = conn.Run(ctx, WritingIfOpen, statement)
	return changed > 0, err
}

// DueTimes selects the scheduled events that are due from From to To. The zero value selects all.
type DueTimes struct{ From, To time.Time }

// ScheduledAt says where an event is among the scheduled ones.
type ScheduledAt struct {
	ID, Version string
	Due         int64 // in microseconds since 1970
}

// FindScheduled returns those of the rows' events that are scheduled under their ID, as a delayed job's is.
// The store's own methods can find a scheduled event only by its time, which any number of jobs may share.
func FindScheduled(ctx context.Context, conn Conn, rows []*Row) (all []ScheduledAt, err error) {
	const rowsPerStatement = 50
	t := openStreams(conn)
	for some := range slices.Chunk(rows, rowsPerStatement) {
		queries := make([]Statement, len(some))
		for i, r := range some {
			queries[i] = t.newStatement("find_scheduled", r.Stream, Private(r.Key), r.ListEventIDs()[0])
		}
		var found []ScheduledAt
		scan := func(rows Rows, at *ScheduledAt) error { return rows.Scan(&at.ID, &at.Version, &at.Due) }
		if err := conn.Run(ctx, Reading, readInto(t.unite(queries), &found, scan)); err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}
