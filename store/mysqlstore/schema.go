package mysqlstore

import (
	"context"
	"fmt"
	"iter"
	"strings"

	"github.com/rheo-go/rheo"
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
func (s *Store) EnsureSchema(ctx context.Context) error {
	missing, err := s.mysql.findMissingMigrations(ctx)
	if err != nil {
		return err
	}
	for _, migration := range missing {
		for statement := range strings.SplitSeq(strings.TrimSuffix(migration, ";\n"), ";\n") {
			if _, err := s.mysql.pool.execStatement(ctx, newClause(statement)); err != nil {
				return err
			}
		}
	}
	return nil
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
	version, err := queryRows(ctx, m.pool, scanNumber, "schema-version")
	switch {
	case errorCode(err) == codeNoTable:
		return all, nil
	case err != nil:
		return nil, err
	case version[0] > int64(len(all)):
		return nil, fmt.Errorf("%w: the schema has version %d and is newer than this program, which knows version %d; update the program",
			rheo.ErrRefused, version[0], len(all))
	}
	return all[version[0]:], nil
}
