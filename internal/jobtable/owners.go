package jobtable

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// A row of the table's first version names its stream, but not the store. It certainly belongs to our stream of that name
// if the stream has its event, or if no other store has such a stream and the row isn't older than ours.

// catalogEntry is a job table, or another store's table of streams.
type catalogEntry struct {
	schema, name string
	hasJobs      bool
	isHome       bool // it is in the store's schema
	isNear       bool // or at least on its search_path
}

func readCatalog(ctx context.Context, pool Pool, onlyNear bool) (entries []catalogEntry, err error) {
	name := "list_tables"
	if onlyNear {
		name = "list_near_tables"
	}
	scan := func(rows Rows, e *catalogEntry) error {
		return rows.Scan(&e.schema, &e.name, &e.hasJobs, &e.isHome, &e.isNear)
	}
	statement := openStreams(pool).newStatement(name, pool.Layout().Streams, onlyNear)
	err = pool.Run(ctx, Reading, readInto(statement, &entries, scan))
	return entries, err
}

func (e *catalogEntry) open(pool Pool) *Table {
	name := joinName(e.schema, e.name)
	if e.isHome {
		name = e.name
	}
	return openIn(pool, name, e.schema, e.name)
}

// ListNear returns the job tables that the store's connections find without a schema.
func ListNear(ctx context.Context, pool Pool) ([]*Table, error) { return listTables(ctx, pool, true) }

// ListAll also returns the job tables in other schemas, except those that have a store of their own beside them.
func ListAll(ctx context.Context, pool Pool) ([]*Table, error) { return listTables(ctx, pool, false) }

func listTables(ctx context.Context, pool Pool, onlyNear bool) (tables []*Table, err error) {
	entries, err := readCatalog(ctx, pool, onlyNear)
	for _, e := range entries {
		if e.mayBeOurs(entries) {
			tables = append(tables, e.open(pool))
		}
	}
	return tables, err
}

func (e *catalogEntry) mayBeOurs(all []catalogEntry) bool {
	return e.hasJobs && validName.MatchString(e.name) && (e.isNear || !e.isBesideAnotherStore(all))
}

func (e *catalogEntry) isBesideAnotherStore(all []catalogEntry) bool {
	return slices.ContainsFunc(all, func(other catalogEntry) bool { return !other.hasJobs && other.schema == e.schema })
}

// ListToUpgrade returns the job tables that the store with these streams may alter: those in a schema that it has to
// itself, and those that have unclaimed rows of its streams.
func ListToUpgrade(ctx context.Context, pool Pool, streams []string) (tables []*Table, err error) {
	entries, err := readCatalog(ctx, pool, false)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if !e.mayBeOurs(entries) {
			continue
		}
		table := e.open(pool)
		isOurs := e.isHome && !e.isBesideAnotherStore(entries)
		for i := 0; i < len(streams) && !isOurs; i++ {
			isOurs, err = table.hasOwnRows(ctx, streams[i], e.isNear)
			if err != nil && !IsRefusal(err) {
				return nil, err
			}
		}
		if isOurs {
			tables = append(tables, table)
		}
	}
	return tables, nil
}

// hasOwnRows trusts a stream's name only if the store's connections find the table, or no other store has such a stream.
func (t *Table) hasOwnRows(ctx context.Context, stream string, isNear bool) (bool, error) {
	hasRows, err := t.HasUnclaimed(ctx, stream)
	if !hasRows || isNear {
		return hasRows, err
	}
	hasRival, err := t.hasRival(ctx, stream)
	return err == nil && !hasRival, err
}

// HasRows reports whether the table has rows of the stream.
func (t *Table) HasRows(ctx context.Context, stream *Stream) (bool, error) {
	return t.hasAny(ctx, "has_rows", stream.ID, stream.Name)
}

// HasUnclaimed reports whether the table has unclaimed rows that name the stream. It needn't have been upgraded.
func (t *Table) HasUnclaimed(ctx context.Context, stream string) (bool, error) {
	hasRows, err := t.HasRows(ctx, &Stream{Name: stream})
	if IsRefusal(err) && !errors.Is(err, ErrMissing) {
		return t.hasAny(ctx, "has_rows_named", stream, stream+"/", stream+"0") // '0' follows '/'
	}
	return hasRows, err
}

// ListUnclaimed returns the groups that have unclaimed rows, by the name of their stream.
func (t *Table) ListUnclaimed(ctx context.Context) (map[string][]string, error) {
	var queues [][2]string
	scan := func(rows Rows, q *[2]string) error { return rows.Scan(&q[0], &q[1]) }
	err := t.run(ctx, t.pool, Reading, readInto(t.newStatement("list_unclaimed_queues"), &queues, scan))
	groups := make(map[string][]string)
	for _, q := range queues {
		groups[q[0]] = append(groups[q[0]], q[1])
	}
	return groups, err
}

// hasRival reports whether another store may have written rows for a stream of this name. A store in another schema that
// has a job table of the same name beside it uses that one.
func (t *Table) hasRival(ctx context.Context, stream string) (bool, error) {
	entries, err := readCatalog(ctx, t.pool, false)
	if err != nil {
		return false, err
	}
	_, name := splitName(t.Name)
	for _, e := range entries {
		isItsTable := func(other catalogEntry) bool {
			return other.hasJobs && other.schema == e.schema && other.name == name && other.open(t.pool).Name != t.Name
		}
		if e.hasJobs || slices.ContainsFunc(entries, isItsTable) {
			continue
		}
		hasStream, err := e.open(t.pool).hasAny(ctx, "has_stream_named", stream)
		if hasStream || IsRefusal(err) && !errors.Is(err, ErrMissing) {
			return true, nil
		}
		if err != nil && !IsRefusal(err) {
			return false, err
		}
	}
	return false, nil
}

// Claim gives a stream the unclaimed rows that certainly belong to it. The function findLogged returns those of the
// rows whose events the stream has.
func (t *Table) Claim(ctx context.Context, stream *Stream, findLogged func([]*Row) ([]*Row, error)) error {
	const pageSize = 5 * ListSize
	hasRival, err := t.hasRival(ctx, stream.Name)
	if err != nil {
		return err
	}
	for after := stream.Name + "/"; ; {
		rows, err := t.readRows(ctx, t.pool, State, "list_unclaimed", stream.Name, after, stream.Name+"0", pageSize)
		if err != nil || len(rows) == 0 {
			return err
		}
		after = rows[len(rows)-1].ID
		var own, unsure []*Row
		for _, r := range rows {
			if hasRival || r.UpdatedAt < stream.CreatedAt {
				unsure = append(unsure, r)
			} else {
				own = append(own, r)
			}
		}
		logged, err := findLogged(unsure)
		if err != nil {
			return err
		}
		if err := t.claimRows(ctx, stream, listIDs(append(own, logged...))); err != nil {
			return err
		}
	}
}

func (t *Table) claimRows(ctx context.Context, stream *Stream, ids []string) error {
	var statements []Statement
	for some := range slices.Chunk(ids, ListSize) {
		statements = append(statements, t.newStatement("claim", appendList([]any{stream.ID}, some)...))
		if t.dialect == MySQL {
			statements = append(statements, t.newStatement("claim_keys", appendList(nil, some)...))
		}
	}
	if len(statements) == 0 {
		return nil
	}
	return t.pool.RunLocking(ctx, func(ctx context.Context, tx Tx) error { return t.run(ctx, tx, Writing, statements...) })
}

// AdviseOnUnclaimed explains why rows that name the stream are left alone, and how to claim them.
func (t *Table) AdviseOnUnclaimed(stream *Stream) string {
	return fmt.Sprintf("the table %s has jobs from an earlier version of Rheo that may belong to another store's stream %q, or to a deleted one, "+
		"so Rheo neither lists, erases nor removes them; first migrate every store that shares the table, and if the rest are this stream's, run: %s",
		t.Name, stream.Name, t.spellOut("claim_by_hand", stream))
}

// AdviseOnOrphans is like AdviseOnUnclaimed for a stream that the store doesn't have. It returns "" if another store has one
// of that name.
func (t *Table) AdviseOnOrphans(ctx context.Context, stream string) (string, error) {
	hasRival, err := t.hasRival(ctx, stream)
	if err != nil || hasRival {
		return "", err
	}
	return fmt.Sprintf("the table %s has jobs from an earlier version of Rheo whose stream %q no longer exists, "+
		"so Rheo neither lists, erases nor removes them; to delete them with their arguments and results, run: %s",
		t.Name, stream, t.spellOut("remove_by_hand", &Stream{Name: stream})), nil
}

// spellOut returns a statement for a person to run, with the stream's ID and name in place of its parameters.
func (t *Table) spellOut(name string, stream *Stream) string {
	quote := func(text string) string {
		if t.dialect == MySQL && strings.Contains(text, `\`) { // whose meaning depends on the SQL mode
			return fmt.Sprintf("x'%x'", text)
		}
		return "'" + strings.ReplaceAll(text, "'", "''") + "'"
	}
	return strings.NewReplacer("$1", quote(stream.ID), "$2", quote(stream.Name)).Replace(t.names.Replace(sources[name]))
}
