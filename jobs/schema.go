package jobs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// Schema returns the SQL script that creates the table, for your migration tool. The database is "postgres", "mysql"
// (also for MariaDB) or "sqlite". Pass the same options as to [New].
//
// On MySQL, the script also creates a small table for unique jobs, whose name ends with "_keys". Your service needs the
// SELECT, INSERT, UPDATE and DELETE privileges on both.
func Schema(database string, options *Options) (string, error) {
	script, err := jobtable.CreateScript(jobtable.Dialect(database), options.tableName())
	return script, wrapError("print the job table's schema", err)
}

// UpgradeScript is like [Schema], but returns the script that upgrades a table from an earlier version of Rheo. You need
// it only if neither [New] nor [Admin.Migrate] may alter tables. Afterwards, either of them gives the rows to their streams.
// Run it with a short lock timeout, because a statement that is waiting for the table blocks all its readers.
func UpgradeScript(database string, options *Options) (string, error) {
	script, err := jobtable.UpgradeScript(jobtable.Dialect(database), options.tableName())
	return script, wrapError("print the job table's upgrade", err)
}

// MigrationScript combines [Schema] and [UpgradeScript]: it creates the table if it is missing, and upgrades it if it is
// old. It is what rheo migrate --print --job-table prints. Run its statements on one connection. If the table is up to date,
// the script changes nothing, but on SQLite it fails.
func MigrationScript(database string, options *Options) (string, error) {
	script, err := jobtable.MigrationScript(jobtable.Dialect(database), options.tableName())
	return script, wrapError("print the job table's migration", err)
}

// Migrated is what [Admin.Migrate] has done to one table.
type Migrated struct {
	Table string
	// WasUpgraded is false if the table was up to date.
	WasUpgraded bool
	// Advice says what to do about rows that no stream could claim. Each entry ends with a SQL statement.
	Advice []string
}

// Migrate does for existing job tables what [New] does for its own: it upgrades them, gives their rows to their streams,
// and records them with those streams. It finds the tables that have jobs of the store's streams, and all tables in
// its schema unless another store shares that. Pass the names of any others. On a store without SQL, it does nothing.
func (a *Admin) Migrate(ctx context.Context, tables ...string) ([]Migrated, error) {
	migrated, err := a.migrate(ctx, tables)
	return migrated, wrapError("migrate the job tables", err)
}

func (a *Admin) migrate(ctx context.Context, names []string) (migrated []Migrated, err error) {
	client, err := rheohook.Jobs.DescribeClient(a.client, ctx)
	if errors.Is(err, rheo.ErrUnsupported) && len(names) == 0 {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	tables, err := a.listTablesToMigrate(ctx, client.Pool, names)
	if err != nil {
		return nil, err
	}
	for _, table := range tables {
		result := Migrated{Table: table.Name}
		result.WasUpgraded, err = table.Upgrade(ctx)
		if err == nil {
			result.Advice, err = claimRows(ctx, a.client, client.Pool, table, true)
		}
		if err != nil {
			return migrated, err
		}
		migrated = append(migrated, result)
	}
	return migrated, nil
}

func (a *Admin) listTablesToMigrate(ctx context.Context, pool jobtable.Pool, names []string) ([]*jobtable.Table, error) {
	infos, err := a.client.Streams(ctx)
	if err != nil {
		return nil, err
	}
	streams := make([]string, len(infos))
	for i := range infos {
		streams[i] = infos[i].Name
	}
	tables, err := jobtable.ListToUpgrade(ctx, pool, streams)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		table, err := jobtable.OpenNamed(pool, name)
		if err == nil {
			table, err = table.Locate(ctx, pool)
		}
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(tables, func(t *jobtable.Table) bool { return t.Name == table.Name }) {
			tables = append(tables, table)
		}
	}
	return tables, nil
}

// claimRows gives a table's unclaimed rows to the store's streams, and returns advice on those that remain. A stream
// records the table only afterwards, so unless isThorough is true, one that records it needs no second look.
func claimRows(ctx context.Context, client *rheo.Client, pool jobtable.Pool, table *jobtable.Table, isThorough bool) (advice []string, err error) {
	groups, err := table.ListUnclaimed(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		stream, err := pool.FindStream(ctx, name)
		if errors.Is(err, rheo.ErrNotFound) {
			text, err := table.AdviseOnOrphans(ctx, name)
			if err != nil {
				return nil, err
			}
			if text != "" {
				advice = append(advice, text)
			}
			continue
		}
		if err != nil {
			return nil, err
		}
		if isThorough || !slices.ContainsFunc(stream.Queues, func(q jobtable.Queue) bool { return q.Name == table.Name }) {
			err = table.Claim(ctx, stream, func(rows []*jobtable.Row) ([]*jobtable.Row, error) { return findLogged(ctx, client, stream, rows) })
			for i := 0; i < len(groups[name]) && err == nil; i++ {
				err = pool.RecordQueue(ctx, name, jobtable.Queue{Name: table.Name, Group: groups[name][i]})
			}
			if err != nil {
				return nil, fmt.Errorf("cannot give the rows of %s to the stream %q: %w; run rheo migrate --job-table %[1]s", table.Name, name, err)
			}
		}
		hasUnclaimed, err := table.HasUnclaimed(ctx, name)
		if err != nil {
			return nil, err
		}
		if hasUnclaimed {
			advice = append(advice, table.AdviseOnUnclaimed(stream))
		}
	}
	return advice, nil
}

// findLogged returns those of the rows whose events the stream has.
func findLogged(ctx context.Context, client *rheo.Client, stream *jobtable.Stream, rows []*jobtable.Row) ([]*jobtable.Row, error) {
	events, err := rheohook.Jobs.FindEvents(client.Stream(stream.Name), ctx, stream.Partitions, rows)
	return slices.DeleteFunc(rows, func(r *jobtable.Row) bool { return events[r] == nil || !isEventOf(r, events[r]) }), err
}

// isEventOf checks an event that has the row's ID and key. Another store may have such an event too, unless Insert chose
// the ID.
func isEventOf(r *jobtable.Row, e *rheo.Event) bool {
	isAtPosition := r.Partition == e.Partition && r.Sequence == e.Sequence && r.RunAt == e.Timestamp.UnixMicro()
	return jobtable.IsInserted(r.Stream, r.ID) || r.Sequence == 0 || isAtPosition
}
