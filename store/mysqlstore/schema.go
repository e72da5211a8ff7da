package mysqlstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storekit"
)

// Migrations returns the name and the SQL of each migration, in order, for your own migration tool. A migration has several statements,
// and each of them can run again after an interruption. The last one records that the migration was applied.
//
// If Options.Prefix is not valid, there are no migrations, and every call of a store with these options says why.
func Migrations(options *Options) iter.Seq2[string, string] {
	prefix := options.withDefaults().Prefix
	if checkPrefix(prefix) != nil {
		return func(func(name, sql string) bool) {}
	}
	return readSQLFiles("migrations", prefix)
}

// EnsureSchema creates the tables, or brings them up to date. Call it when your program starts, or run the statements of
// [Migrations] yourself. Many processes may call it at the same time.
// They take turns. If one of them is killed meanwhile, the others wait for up to 30 seconds.
func (s *Store) EnsureSchema(ctx context.Context) error {
	m := s.mysql
	if err := m.settings.Run(ctx); err != nil {
		return err
	}
	for {
		missing, err := m.findMissingMigrations(ctx)
		if len(missing) > 0 {
			err = m.applyMigrations(ctx)
		}
		if !errors.Is(err, errOtherMigrates) && errorCode(err) != codeInterrupted { // on Galera, a CREATE interrupts others
			return err
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", errOtherMigrates, ctx.Err())
		}
	}
}

var errOtherMigrates = errors.New("another process is changing the schema")

// applyMigrations applies the missing migrations while it has the lease on the schema. If two nodes of a Galera cluster create the same view at
// once, the whole cluster can hang. The lease is a row, because GET_LOCK does not reach other nodes.
func (m *mysqlStore) applyMigrations(ctx context.Context) error {
	holder := storekit.RandomVersion()
	if err := m.createSchemaLease(ctx); err != nil {
		return err
	}
	if err := m.takeSchemaLease(ctx, holder); err != nil {
		return err
	}
	defer func() { _, _ = m.pool.exec(ctx, "end-schema-lease", holder) }() // otherwise it expires
	missing, err := m.findMissingMigrations(ctx)                           // the last holder may have applied them
	for _, migration := range missing {
		for statement := range strings.SplitSeq(strings.TrimSuffix(migration, ";\n"), ";\n") {
			if err := m.takeSchemaLease(ctx, holder); err != nil {
				return err
			}
			if _, err := m.pool.execStatement(ctx, newClause(statement)); err != nil {
				return err
			}
		}
	}
	return err
}

func (m *mysqlStore) createSchemaLease(ctx context.Context) error {
	_, err := m.pool.exec(ctx, "insert-schema-lease")
	if errorCode(err) == codeNoTable {
		if _, err = m.pool.exec(ctx, "create-schema-lease"); err == nil {
			_, err = m.pool.exec(ctx, "insert-schema-lease")
		}
	}
	return err
}

// takeSchemaLease takes or renews the lease.
func (m *mysqlStore) takeSchemaLease(ctx context.Context, holder int64) error {
	const duration = 30 * time.Second
	n, err := m.pool.exec(ctx, "take-schema-lease", holder, m.newStatement("clock"), duration.Microseconds())
	if err == nil && n == 0 {
		return errOtherMigrates
	}
	return err
}

// Ping checks that the database answers and has the schema.
func (s *Store) Ping(ctx context.Context) error {
	missing, err := s.mysql.findMissingMigrations(ctx)
	if len(missing) > 0 {
		return fmt.Errorf("%w: the database does not have Rheo's schema, or an old version of it; call EnsureSchema or run rheo migrate",
			rheo.ErrRefused)
	}
	return err
}

// findMissingMigrations returns the SQL of the migrations that the database does not have.
func (m *mysqlStore) findMissingMigrations(ctx context.Context) ([]string, error) {
	if err := m.beginCall(ctx); err != nil {
		return nil, err
	}
	var all []string
	for _, migration := range Migrations(&m.options) {
		all = append(all, migration)
	}
	version, err := queryRows(ctx, m.pool, scanVersion, "schema-version")
	switch {
	case errorCode(err) == codeNoTable:
		return all, nil
	case err != nil:
		return nil, err
	}
	return all[min(version[0].Latest, len(all)):], version[0].Check(len(all))
}

func scanVersion(rows *sql.Rows, v *storekit.SchemaVersion) error {
	return rows.Scan(&v.Latest, &v.Required)
}
