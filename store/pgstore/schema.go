package pgstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storekit"
)

// Migrations returns the name and the SQL of each migration, in order, for your own migration tool. Each migration also records
// that it was applied, so that [Store.EnsureSchema] does not apply it again. If Options.Prefix is not valid, there are none, and
// every call of a store with these options says why.
func Migrations(options *Options) iter.Seq2[string, string] {
	var o Options
	if options != nil {
		o = *options
	}
	return func(yield func(name, sql string) bool) {
		n, err := parsePrefix(cmp.Or(o.Prefix, defaultPrefix))
		if err != nil {
			return
		}
		for _, m := range n.allMigrations(o.PayloadIndex) {
			if !yield(m.name, m.sql) {
				return
			}
		}
	}
}

// migration is one step of the schema.
type migration struct {
	version int // 0 for the payload index, which is optional
	name    string
	sql     string
}

// allMigrations returns the steps from an empty database to the present schema.
func (n names) allMigrations(payloadIndex bool) []migration {
	files, err := fs.ReadDir(sqlFiles, "sql/migrations")
	if err != nil {
		panic(err) // the folder is embedded
	}
	var all []migration
	for _, file := range files {
		name := strings.TrimSuffix(file.Name(), ".sql")
		number, _, _ := strings.Cut(name, "_")
		version, err := strconv.Atoi(number)
		if err != nil {
			panic(err) // each file begins with its number
		}
		sql := n.fillNames(fmt.Sprintf("%s\n\nINSERT INTO {migrations} (version) VALUES (%d);\n", readSQL("migrations/"+name), version))
		if len(all) == 0 {
			sql = n.createMigrationsTable() + "\n" + sql
		}
		all = append(all, migration{version, name, sql})
	}
	if payloadIndex {
		all = append(all, migration{0, "payload_index", n.fillNames(createPayloadIndex)})
	}
	return all
}

// createPayloadIndex locks out appends while it runs. To avoid that on a large table, create the index yourself with
// CONCURRENTLY and the same name.
const createPayloadIndex = "CREATE INDEX IF NOT EXISTS {=events_payload} ON {events} " +
	"USING gin (payload jsonb_path_ops, metadata jsonb_path_ops);\n"

func (n names) createMigrationsTable() string {
	sql := ""
	if n.schema != "" {
		// CREATE SCHEMA IF NOT EXISTS needs a permission even if the schema exists.
		schema := pgx.Identifier{n.schema}.Sanitize()
		sql = fmt.Sprintf("DO $do$ BEGIN\n    IF to_regnamespace('%s') IS NULL THEN CREATE SCHEMA %s; END IF;\nEND $do$;\n\n",
			strings.ReplaceAll(schema, "'", "''"), schema)
	}
	return sql + n.fillNames("CREATE TABLE IF NOT EXISTS {migrations} (\n"+
		"    version    integer PRIMARY KEY,\n    applied_at timestamptz NOT NULL DEFAULT now()\n);\n")
}

// EnsureSchema creates the tables, or brings them up to date. Call it when your program starts, or run the statements of
// [Migrations] yourself. Many processes may call it at the same time.
func (s *Store) EnsureSchema(ctx context.Context) error { return s.store.ensureSchema(ctx) }

func (p *pgStore) ensureSchema(ctx context.Context) error {
	if err := p.begin(ctx); err != nil {
		return err
	}
	if err := p.settings.Run(ctx); err != nil {
		return err
	}
	return p.pool.withRetries(ctx, func(conn *pgx.Conn) (again bool, err error) {
		missing, err := p.missingMigrations(ctx, conn)
		if err != nil || len(missing) == 0 {
			return false, storeError(ctx, err, reading)
		}
		return false, storeError(ctx, p.applyMigrations(ctx, conn), writing)
	})
}

func (p *pgStore) applyMigrations(ctx context.Context, conn *pgx.Conn) error {
	return pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{IsoLevel: pgx.ReadCommitted}, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "SELECT pg_advisory_xact_lock($1::bigint)", p.names.lockKey()); err != nil {
			return err
		}
		missing, err := p.missingMigrations(ctx, tx) // another process may have applied them meanwhile
		if err != nil {
			return err
		}
		for _, m := range missing {
			if err := tx.Conn().PgConn().Exec(ctx, m.sql).Close(); err != nil {
				return err
			}
		}
		return nil
	})
}

func (p *pgStore) checkSchema(ctx context.Context) error {
	if err := p.begin(ctx); err != nil {
		return err
	}
	var missing []migration
	err := p.pool.withRetries(ctx, func(conn *pgx.Conn) (again bool, err error) {
		missing, err = p.missingMigrations(ctx, conn)
		return false, storeError(ctx, err, reading)
	})
	if err != nil {
		return err
	}
	if len(missing) > 0 {
		return fmt.Errorf("%w: the schema lacks the migration %s; call EnsureSchema or run rheo migrate", rheo.ErrRefused, missing[0].name)
	}
	return nil
}

// queryRower is a connection or a transaction.
type queryRower interface {
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// missingMigrations returns the migrations that the database does not have.
func (p *pgStore) missingMigrations(ctx context.Context, q queryRower) (missing []migration, err error) {
	var current storekit.SchemaVersion
	hasTables, err := p.relationExists(ctx, q, "streams") // first, because another process may create everything in between
	if err != nil {
		return nil, err
	}
	// If the table did not exist, reading it would end the transaction.
	if exists, err := p.relationExists(ctx, q, "migrations"); err != nil {
		return nil, err
	} else if exists {
		if err := q.QueryRow(ctx, p.sql("schema_version")).Scan(&current.Latest, &current.Required); err != nil {
			return nil, err
		}
	}
	latest := 0
	for _, m := range p.names.allMigrations(p.options.PayloadIndex) {
		exists := m.version <= current.Latest
		if m.version == 0 { // do not rely on IF NOT EXISTS, which would wait for every append that is under way
			if exists, err = p.relationExists(ctx, q, "events_payload"); err != nil {
				return nil, err
			}
		}
		if !exists {
			missing = append(missing, m)
		}
		latest = max(latest, m.version)
	}
	if hasTables && current.Latest == 0 {
		return nil, storekit.LostVersionsError(p.names.quoteName("migrations"), latest)
	}
	if err := current.Check(latest); err != nil {
		return nil, err
	}
	return missing, nil
}

// relationExists reports whether the database has the table or index. It reads pg_class so that PostgreSQL notices what other
// sessions have created: to_regclass alone may remember that there was nothing.
func (p *pgStore) relationExists(ctx context.Context, q queryRower, name string) (exists bool, err error) {
	err = q.QueryRow(ctx, "SELECT to_regclass($1::text) IS NOT NULL FROM pg_catalog.pg_class LIMIT 1", p.names.quoteName(name)).Scan(&exists)
	return exists, err
}

// hasCode reports whether the server has sent an error with one of these codes.
func hasCode(err error, codes ...string) bool {
	var server *pgconn.PgError
	return errors.As(err, &server) && slices.Contains(codes, server.Code)
}
