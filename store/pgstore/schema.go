package pgstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/sqlschema"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// The migrations are the numbered files in sql/migrations, and a table records which of them have been applied.
// EnsureSchema applies the missing ones (schema_change.go), repairs any later damage (schema_inspect.go), and builds
// the optional payload index (schema_index.go). An empty database gets the baseline instead (schema_baseline.go).

// Migrations yields the name and SQL of each migration in order, for use with your own migration tool. Each
// migration records that it was applied, so [Store.EnsureSchema] will not repeat it. If [Options].Prefix is
// invalid, Migrations yields nothing, and a store with the same options returns the reason from every call.
//
// Run each migration in its own transaction, with a lock_timeout of less than a second. If consumers are running,
// also split the migration at each "-- Commit here." line, and run each part in its own transaction. If a part
// fails, run all the parts again.
func Migrations(options *Options) iter.Seq2[string, string] {
	return yieldScripts(options, func(n names, yield func(name, sql string) bool) bool {
		for _, m := range allMigrations() {
			if !yield(m.name, n.fillMigration(m, strings.Join(m.transactions, commitLine))) {
				return false
			}
		}
		return true
	})
}

// yieldScripts yields the scripts of yieldSchema, and then the payload index unless yieldSchema returns false.
func yieldScripts(options *Options, yieldSchema func(n names, yield func(name, sql string) bool) bool) iter.Seq2[string, string] {
	var o Options
	if options != nil {
		o = *options
	}
	return func(yield func(name, sql string) bool) {
		n, err := parsePrefix(cmp.Or(o.Prefix, defaultPrefix))
		if err != nil {
			return
		}
		if yieldSchema(n, yield) && o.PayloadIndex {
			yield("payload_index", n.fillNames(readSQL("payload_index"))+"\n")
		}
	}
}

// commitLine separates a migration's transactions. "rheo migrate --print" also looks for it.
const commitLine = "\n\n-- Commit here.\n\n"

// migration is one schema version. Its SQL still contains the placeholders for names.
type migration struct {
	version      int
	name         string
	install      string   // for an empty database, where locks and existing grants don't matter
	transactions []string // for an upgrade; the last transaction records the version
}

// firstArranged is the first migration that splitIntoTransactions may reorder, and that grants its new functions to
// existing roles. Some earlier migrations rebuild tables, so their statements must stay in order.
const firstArranged = 24

// allMigrations returns all migrations in order. Callers must not modify the result.
var allMigrations = sync.OnceValue(func() (all []migration) {
	files, err := fs.ReadDir(sqlFiles, "sql/migrations")
	if err != nil {
		panic(err) // the folder is embedded
	}
	known := make(map[string]bool)
	for _, file := range files {
		name := strings.TrimSuffix(file.Name(), ".sql")
		number, _, _ := strings.Cut(name, "_")
		version, err := strconv.Atoi(number)
		if err != nil {
			panic(err) // every file name starts with a number
		}
		text := readSQL("migrations/" + name)
		older := slices.Sorted(maps.Keys(known))
		created := listCreated(text, known)
		text += revokeFromWebRoles(created)
		record := fmt.Sprintf("\n\nINSERT INTO {migrations} (version) VALUES (%d);\n", version)
		m := migration{version: version, name: name, install: text + record, transactions: []string{text + record}}
		if version >= firstArranged {
			m.transactions = splitIntoTransactions(text+grantFunctions(older, created)+record, older)
		}
		all = append(all, m)
	}
	return all
})

func (n names) fillMigration(m migration, sql string) string {
	if m.version == 1 {
		return n.createMigrationsTable() + "\n" + n.fillNames(sql)
	}
	return n.fillNames(sql)
}

func (n names) createSchema() string {
	if n.schema == "" {
		return ""
	}
	// CREATE SCHEMA IF NOT EXISTS would require the CREATE privilege even if the schema exists.
	schema := pgx.Identifier{n.schema}.Sanitize()
	return fmt.Sprintf("DO $do$ BEGIN\n    IF to_regnamespace('%s') IS NULL THEN CREATE SCHEMA %s; END IF;\nEND $do$;\n\n",
		strings.ReplaceAll(schema, "'", "''"), schema)
}

func (n names) createMigrationsTable() string {
	return n.createSchema() + n.fillNames("CREATE TABLE IF NOT EXISTS {migrations} (\n"+
		"    version    integer PRIMARY KEY,\n    applied_at timestamptz NOT NULL DEFAULT now()\n);\n")
}

// EnsureSchema creates the tables or brings them up to date. Call it at startup, or apply the [Migrations]
// yourself. It is safe for many processes to call it at once.
//
// If a dump or another long transaction is using a table that has to change, EnsureSchema logs a message and waits,
// without blocking other transactions. Finally, it repairs or logs any defects that [Store.Inspect] finds.
func (s *Store) EnsureSchema(ctx context.Context) error {
	hasMigrated, err := s.store.ensureSchema(ctx)
	err = explainSchemaError(err)
	if err != nil && hasMigrated && !errors.Is(err, rheo.ErrAmbiguous) {
		return fmt.Errorf("%w: some migrations were applied, but a later step failed: %w", rheo.ErrAmbiguous, err)
	}
	return err
}

func (p *pgStore) ensureSchema(ctx context.Context) (hasMigrated bool, err error) {
	if err := p.begin(ctx); err != nil {
		return false, err
	}
	if err := p.settings.Run(ctx); err != nil {
		return false, err
	}
	state, err := p.readSchemaState(ctx)
	if err != nil {
		return false, err
	}
	for _, plans := range p.planMigrations(state) {
		if err := p.changeSchema(ctx, p.names.quoteRelations(), plans...); err != nil {
			return hasMigrated, err
		}
		hasMigrated = true
	}
	if err := p.repairSchema(ctx); err != nil {
		return hasMigrated, err
	}
	return hasMigrated, p.ensurePayloadIndex(ctx)
}

// planMigrations returns one plan for each transaction of each missing migration.
func (p *pgStore) planMigrations(state schemaState) (migrations [][]schemaPlan) {
	if state.isEmpty {
		return [][]schemaPlan{{p.planInstallation}}
	}
	for _, m := range state.missing {
		var plans []schemaPlan
		for _, sql := range m.transactions {
			plans = append(plans, func(ctx context.Context, tx pgx.Tx) ([]string, error) {
				present, err := p.querySchemaState(ctx, tx)
				if err != nil || len(present.missing) == 0 || present.missing[0].version > m.version {
					return nil, err
				}
				return []string{p.names.fillMigration(m, sql)}, nil
			})
		}
		migrations = append(migrations, plans)
	}
	return migrations
}

// planInstallation is the [schemaPlan] that installs the baseline in an empty database.
func (p *pgStore) planInstallation(ctx context.Context, tx pgx.Tx) (steps []string, err error) {
	state, err := p.querySchemaState(ctx, tx)
	if err != nil {
		return nil, err
	}
	if !state.isEmpty { // another process was faster, and may have installed an older version
		for _, m := range state.missing {
			steps = append(steps, p.names.fillMigration(m, m.install))
		}
		return steps, nil
	}
	steps = append(steps, p.names.fillBaseline())
	if p.options.PayloadIndex { // building the index on a brand-new table blocks nobody
		steps = append(steps, p.sql("payload_index"))
	}
	return steps, nil
}

func (p *pgStore) checkSchema(ctx context.Context) error {
	if err := p.checkMigrations(ctx); err != nil {
		return err
	}
	if p.options.PayloadIndex {
		state, err := p.readIndexState(ctx)
		if err != nil {
			return err
		}
		if state == indexMissing {
			return missingMigrationError("payload_index")
		}
	}
	return p.checkFunctions(ctx)
}

func (p *pgStore) checkMigrations(ctx context.Context) error {
	if err := p.begin(ctx); err != nil {
		return err
	}
	state, err := p.readSchemaState(ctx)
	if err == nil && len(state.missing) > 0 {
		return missingMigrationError(state.missing[0].name)
	}
	return err
}

func missingMigrationError(name string) error {
	return fmt.Errorf("%w: the schema lacks the migration %s; call EnsureSchema or run rheo migrate", rheo.ErrRefused, name)
}

type queryRower interface {
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// schemaState compares the database's migrations with this program's. It doesn't cover the payload index.
type schemaState struct {
	missing []migration
	isEmpty bool // no migration has been applied
}

func (p *pgStore) readSchemaState(ctx context.Context) (state schemaState, err error) {
	err = p.pool.withRetries(ctx, func(conn *pgx.Conn) (again bool, err error) {
		state, err = p.querySchemaState(ctx, conn)
		return false, storeError(ctx, err, reading)
	})
	return state, err
}

func (p *pgStore) querySchemaState(ctx context.Context, q queryRower) (state schemaState, err error) {
	var current int
	// Reading a table that doesn't exist would abort the transaction.
	hasVersions, err := p.relationExists(ctx, q, "migrations")
	if err != nil {
		return state, err
	}
	var isHidden bool
	if hasVersions {
		err := q.QueryRow(ctx, p.sql("schema_version"), p.names.quoteName("migrations")).Scan(&current, &isHidden)
		if err != nil {
			return state, err
		}
	}
	// Look for the tables after reading the version, so that a concurrent migration can only add tables.
	var tables []string
	streams := p.names.prefix + "streams"
	err = q.QueryRow(ctx, p.sql("schema_tables"), p.names.addPrefix(tableNames()), p.names.schema, current > 0, streams).Scan(&tables)
	if err != nil {
		return state, err
	}
	lost := parsedSchema().FindMissing(p.names.prefix, current, tables)
	all := allMigrations()
	latest := all[len(all)-1].version
	switch {
	case isHidden && current == 0:
		return state, fmt.Errorf("%w: row-level security hides the rows of %s from this role; turn it off for Rheo's tables, "+
			"or add a policy that allows all rows", rheo.ErrRefused, p.names.quoteName("migrations"))
	case len(lost) > 0:
		return state, sqlschema.RefuseMissing(lost)
	case hasVersions && current == 0 && slices.Contains(tables, streams):
		return state, storeparts.LostVersionsError(p.names.quoteName("migrations"), latest)
	}
	state.isEmpty = current == 0
	state.missing = slices.DeleteFunc(slices.Clone(all), func(m migration) bool { return m.version <= current })
	return state, storeparts.CheckSchemaVersion(current, latest)
}

func (p *pgStore) logger() *slog.Logger { return cmp.Or(p.options.Logger, slog.Default()) }

// relationExists reports whether a table or index exists. Reading pg_class makes PostgreSQL notice what other sessions
// have created, whereas to_regclass alone could return a cached miss.
func (p *pgStore) relationExists(ctx context.Context, q queryRower, name string) (exists bool, err error) {
	err = q.QueryRow(ctx, "SELECT to_regclass($1::text) IS NOT NULL FROM pg_catalog.pg_class LIMIT 1", p.names.quoteName(name)).Scan(&exists)
	return exists, err
}
