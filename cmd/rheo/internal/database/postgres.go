package database

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/storetest"
)

type postgres struct {
	pool    *pgxpool.Pool // uses the user's settings
	admin   *pgxpool.Pool // prepares no statements, so that it works through any pooler
	options pgstore.Options
}

// Postgres returns the database of a pgstore.
func Postgres(ctx context.Context, config *pgxpool.Config, options *pgstore.Options, wrap WrapConn) (_ Database, err error) {
	p := &postgres{options: *options}
	admin := config.Copy()
	admin.MinConns = 0
	admin.MinIdleConns = 0
	admin.MaxConns = 2
	admin.ConnConfig.DefaultQueryExecMode = pgx.QueryExecModeExec
	if p.admin, err = pgxpool.NewWithConfig(ctx, admin); err != nil {
		return nil, err
	}
	config.MinConns = 0
	config.MinIdleConns = 0
	config.MaxConns = maxConnections
	config.ConnConfig.DialFunc = wrap.wrapDialer(config.ConnConfig.DialFunc)
	if p.pool, err = pgxpool.NewWithConfig(ctx, config); err != nil {
		p.admin.Close()
		return nil, err
	}
	return p, nil
}

func (p *postgres) Close(context.Context) error {
	p.pool.Close()
	p.admin.Close()
	return nil
}

func (p *postgres) Checks() []Check {
	return []Check{
		storeCheck(p.checkServer), clockCheck(p.readTime), durabilityCheck(p.checkDurability), indexCheck(p.checkIndexes),
		structureCheck(func() Inspector { return pgstore.New(p.admin, &p.options) }),
		{Name: "pooler", Promise: "the URL matches the pooler's mode", Essential: true, Examine: p.checkPooler},
		settingsCheck(func() adviser { return pgstore.New(p.pool, &p.options) }),
		p.snapshotCheck(10 * time.Minute),
	}
}

func (p *postgres) checkServer(ctx context.Context, found *Findings) error {
	var version string
	var readOnly bool
	if err := p.admin.QueryRow(ctx, readSQL("postgres_server")).Scan(&version, &readOnly); err != nil {
		return err
	}
	checkVersion(found, "PostgreSQL", version, 14, 0)
	if readOnly {
		found.Addf(Problem, "The connection is read-only.").
			Advise("Connect to the primary server, with a role that does not have default_transaction_read_only.", "")
	}
	found.Otherwisef("PostgreSQL %s", version)
	return nil
}

// readTime selects a number, because p.admin receives values as text, and pgx parses a timestamp only in the ISO DateStyle.
func (p *postgres) readTime(ctx context.Context) (time.Time, error) {
	var micros int64
	err := p.admin.QueryRow(ctx, "SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint").Scan(&micros)
	return time.UnixMicro(micros), err
}

func (p *postgres) checkDurability(ctx context.Context, found *Findings) error {
	var fsync, fullPages bool
	var commit string
	var unlogged []string
	if err := p.admin.QueryRow(ctx, readSQL("postgres_durability"), p.listTables()).Scan(&fsync, &fullPages, &commit, &unlogged); err != nil {
		return err
	}
	if !fsync {
		found.Addf(Problem, "fsync is off. If the machine crashes, you can lose confirmed events, or the whole database.").
			Advise("Set fsync = on in the server configuration.", "")
	}
	if commit == "off" {
		found.Addf(Problem, "synchronous_commit is off. If the server crashes, you lose the latest confirmed events.").
			Advise("Turn it on, at least for the role that Rheo uses:", "ALTER ROLE CURRENT_USER SET synchronous_commit = on;")
	}
	if !fullPages {
		found.Addf(Warning, "full_page_writes is off. If the machine crashes, tables can be damaged.").
			Advise("Turn it on, unless your storage never writes partial pages.", "")
	}
	for _, table := range unlogged {
		found.Addf(Problem, "The table %s is unlogged. If the server crashes, it is emptied.", table).
			Advise("Change it. This locks the table while it is rewritten:", "ALTER TABLE "+table+" SET LOGGED;")
	}
	found.Otherwisef("fsync is on, and synchronous_commit is %s.", commit)
	return nil
}

// postgresIndexes lists the indexes that the migrations create, without their prefix. A test drops each index of a real
// schema in turn, and fails if that index is missing here.
var postgresIndexes = []struct {
	name string
	index
	where string
}{
	{name: "migrations_pkey", index: index{"migrations", "version", true}},
	{name: "streams_pkey", index: index{"streams", "id", true}},
	{name: "streams_name_key", index: index{"streams", "name", true}},
	{name: "partitions_pkey", index: index{"partitions", "stream_id, partition", true}},
	{name: "events_pkey", index: index{"events", "stream_id, partition, sequence", true}},
	{name: "events_id", index: index{"events", "stream_id, partition, id", true}},
	{name: "events_key", index: index{"events", "indexed_stream, key, partition, sequence", false}, where: "indexed_stream IS NOT NULL"},
	{name: "time_marks_pkey", index: index{"time_marks", "stream_id, partition, last, first", true}},
	{name: "pending_pkey", index: index{"pending", "stream_id, serial", true}},
	{name: "pending_id", index: index{"pending", "stream_id, partition, id", false}, where: "NOT new_id"},
	{name: "moved_pkey", index: index{"moved", "stream_id, candidate", true}},
	{name: "scheduled_pkey", index: index{"scheduled", "stream_id, key, name", true}},
	{name: "scheduled_due", index: index{"scheduled", "stream_id, due, version", false}, where: "due > '-infinity'"},
	{name: "kept_pkey", index: index{"kept", "stream_id, partition, sequence", true}},
	{name: "kept_id", index: index{"kept", "id", false}},
	{name: "kept_key", index: index{"kept", "key", false}},
	{name: "groups_pkey", index: index{"groups", "id", true}},
	{name: "groups_stream_id_name_key", index: index{"groups", "stream_id, name", true}},
	{name: "groups_deleted", index: index{"groups", "id", false}, where: "name IS NULL"},
	{name: "cursors_pkey", index: index{"cursors", "group_id, partition", true}},
	{name: "in_flight_pkey", index: index{"in_flight", "sequence, group_id, partition", true}},
	{name: "in_flight_expires", index: index{"in_flight", "group_id, partition, expires", false}, where: "expires >= 0"},
	{name: "in_flight_lane", index: index{"in_flight", "lane, expires", false}, where: "lane >= 0"},
	{name: "in_flight_runs", index: index{"in_flight", "claim", false}, where: "run_end >= 0"},
	{name: "renewals_pkey", index: index{"renewals", "group_id, partition, sequence", true}},
	{name: "renewals_expires", index: index{"renewals", "group_id, partition, expires", false}, where: "expires >= 0"},
	{name: "renewals_lane", index: index{"renewals", "lane, expires", false}, where: "lane >= 0"},
	{name: "queued_pkey", index: index{"queued", "group_id, partition, sequence", true}},
	{name: "queued_in_order", index: index{"queued", "lane, sequence", false}, where: "attempts >= 0"},
	{name: "queued_due", index: index{"queued", "lane, due, sequence", false}, where: "due >= 0"},
	{name: "queued_suspects", index: index{"queued", "group_id, partition, (strikes >= 2), sequence", false}, where: "strikes >= 2"},
	{name: "queues_pkey", index: index{"queues", "group_id, partition, lane, is_delayed, turn, version", true}},
	{name: "queues_turn", index: index{"queues", "group_id, partition, is_delayed, turn, first_sequence, version", false}, where: "turn >= 0"},
	{name: "noted_pkey", index: index{"noted", "claim, sequence, partition", true}},
	{name: "ledgers_pkey", index: index{"ledgers", "group_id, partition", true}},
	{name: "limits_pkey", index: index{"limits", "group_id, id", true}},
	{name: "limits_expires", index: index{"limits", "group_id, expires", false}, where: "expires >= 0"},
	{name: "rejected_pkey", index: index{"rejected", "group_id, partition, sequence", true}},
	{name: "rejected_counts_pkey", index: index{"rejected_counts", "group_id, partition", true}},
}

// addPrefix returns the name of a table or index in the user's store, qualified by a schema if the prefix includes one.
func (p *postgres) addPrefix(name string) pgx.Identifier {
	name = cmp.Or(p.options.Prefix, "rheo_") + name
	if dot := strings.LastIndexByte(name, '.'); dot >= 0 {
		return pgx.Identifier{name[:dot], name[dot+1:]}
	}
	return pgx.Identifier{name}
}

func (p *postgres) listTables() (tables []string) {
	for _, i := range postgresIndexes {
		tables = append(tables, p.addPrefix(i.Table).Sanitize())
	}
	return slices.Compact(tables)
}

func (p *postgres) listNeededIndexes() (needed []neededIndex) {
	for _, i := range postgresIndexes {
		i.Table = p.addPrefix(i.Table).Sanitize()
		name := p.addPrefix(i.name)
		kind := "INDEX"
		if i.Unique {
			kind = "UNIQUE INDEX"
		}
		create := fmt.Sprintf("CREATE %s CONCURRENTLY %s\nON %s (%s)", kind, name[len(name)-1:].Sanitize(), i.Table, i.Columns)
		if i.where != "" {
			create += "\nWHERE " + i.where
		}
		if strings.HasSuffix(i.name, "_pkey") {
			create += fmt.Sprintf(";\nALTER TABLE %s\nADD PRIMARY KEY USING INDEX %s", i.Table, name[len(name)-1:].Sanitize())
		}
		needed = append(needed, neededIndex{i.index, create + ";"})
	}
	return needed
}

func (p *postgres) checkIndexes(ctx context.Context, found *Findings) error {
	if ok, err := hasSchema(ctx, found, pgstore.New(p.admin, &p.options)); !ok {
		return err
	}
	rows, _ := p.admin.Query(ctx, readSQL("postgres_indexes"), p.listTables()) // CollectRows returns the error
	existing, err := pgx.CollectRows(rows, pgx.RowToStructByPos[index])
	if err != nil {
		return err
	}
	compareIndexes(found, p.listNeededIndexes(), existing)
	return nil
}

func (p *postgres) Sandbox(name SandboxName) Sandbox {
	schema := string(name)
	return Sandbox{
		Place: "the schema " + schema, HasServer: true, BeginTx: p.beginTx,
		Create: func(ctx context.Context) error {
			if _, err := p.admin.Exec(ctx, "CREATE SCHEMA "+schema); err != nil {
				return fmt.Errorf("%w; the role needs the permission CREATE on the database", err)
			}
			return nil
		},
		Remove: func(ctx context.Context) error {
			_, err := p.admin.Exec(ctx, "DROP SCHEMA IF EXISTS "+schema+" CASCADE")
			return err
		},
		Open: func(clock Clock) rheo.Store {
			options := p.options
			options.Prefix = schema + ".rheo_"
			options.Clock = clock
			return pgstore.New(p.pool, &options)
		},
	}
}

func (p *postgres) beginTx(ctx context.Context) (storetest.Transaction, error) {
	tx, err := p.pool.Begin(ctx)
	return storetest.Transaction{
		Tx:       pgstore.PgxTx(tx),
		Commit:   func() error { return tx.Commit(ctx) },
		Rollback: func() error { return tx.Rollback(ctx) },
	}, err
}
