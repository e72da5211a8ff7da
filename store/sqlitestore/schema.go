package sqlitestore

import (
	"context"
	_ "embed" // the SQL files
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/sqlschema"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// All missing migrations run in one write transaction, so if several processes start together, one applies them and the
// others find them done.

//go:embed migrations/0001_log_and_groups.sql
var migration1 string

//go:embed migrations/0002_group_config.sql
var migration2 string

//go:embed migrations/0003_retention.sql
var migration3 string

//go:embed migrations/0004_key_index.sql
var migration4 string

//go:embed migrations/0005_scheduled.sql
var migration5 string

//go:embed migrations/0006_waiting.sql
var migration6 string

//go:embed migrations/0007_dead_letter_counts.sql
var migration7 string

//go:embed migrations/0008_time_marks.sql
var migration8 string

//go:embed migrations/0009_limits.sql
var migration9 string

//go:embed migrations/0010_attempts.sql
var migration10 string

type migration struct{ name, text string }

// migrations is ordered by schema version, starting at 1. Each migration records its own version in the database.
var migrations = []migration{
	{"0001_log_and_groups", migration1},
	{"0002_group_config", migration2},
	{"0003_retention", migration3},
	{"0004_key_index", migration4},
	{"0005_scheduled", migration5},
	{"0006_waiting", migration6},
	{"0007_dead_letter_counts", migration7},
	{"0008_time_marks", migration8},
	{"0009_limits", migration9},
	{"0010_attempts", migration10},
}

// Migrations yields the name and SQL of each migration in order, for use with your own migration tool. The prefix
// is the only option that affects them. If [Options].Prefix is invalid, Migrations yields nothing, and a store with
// the same options returns the reason from every call.
func Migrations(options *Options) iter.Seq2[string, string] {
	o := options.withDefaults()
	return func(yield func(name, text string) bool) {
		if o.validate() != nil {
			return
		}
		for _, m := range migrations {
			if !yield(m.name, addPrefix(o.Prefix, m.text)) {
				return
			}
		}
	}
}

// ensureSchema doesn't take the write lock if the schema is up to date.
func (s *sqliteStore) ensureSchema(ctx context.Context) error {
	if err := s.checkUsable(ctx); err != nil {
		return err
	}
	if err := s.settings.Run(ctx); err != nil {
		return err
	}
	version, err := s.readVersion(ctx, s.session)
	if err != nil {
		return err
	}
	var path string
	if _, err := s.session.queryRow(ctx, "file", []any{&path}); err != nil {
		return err
	}
	s.files.remember(path)
	if version >= len(migrations) {
		return s.checkVersion(version)
	}
	return s.write(ctx, s.applyMigrations)
}

// applyMigrations rereads the version, because another process may have migrated before this one got the lock.
func (s *sqliteStore) applyMigrations(ctx context.Context, tx *transaction) error {
	version, err := s.readVersion(ctx, tx.session)
	if err != nil {
		return err
	}
	if version > len(migrations) {
		return s.checkVersion(version)
	}
	missing := migrations[version:]
	if version == 0 {
		missing = []migration{planInstallation()}
	}
	for _, m := range missing {
		// Not every driver accepts several statements at once.
		for _, statement := range strings.SplitAfter(addPrefix(s.options.Prefix, m.text), ";\n") {
			if strings.TrimSpace(statement) == "" {
				continue
			}
			tx.changes++
			if _, err := tx.queryer.ExecContext(ctx, statement); err != nil {
				return fmt.Errorf("migration %s: %w", m.name, explainError(ctx, err))
			}
		}
	}
	return nil
}

// readVersion returns 0 if the schema isn't installed, and an error if only a part of it is.
func (s *sqliteStore) readVersion(ctx context.Context, from *session) (version int, err error) {
	var tables int
	_, err = from.queryRow(ctx, "count-tables", []any{&tables}, s.options.Prefix+"schema")
	if err == nil && tables > 0 {
		_, err = from.queryRow(ctx, "schema-version", []any{&version})
	}
	if err != nil {
		return version, err
	}
	// List the tables after reading the version, so that a concurrent migration can only add tables.
	present, err := from.listTables(ctx)
	if err != nil {
		return version, err
	}
	if err := sqlschema.RefuseMissing(parsedSchema().FindMissing(s.options.Prefix, version, present)); err != nil {
		return version, err
	}
	// The tables are created together with a version row, so a missing version means that the rows were deleted.
	if tables > 0 && version == 0 && slices.Contains(present, s.options.Prefix+"streams") {
		return version, storeparts.LostVersionsError(addPrefix(s.options.Prefix, "{schema}"), len(migrations))
	}
	return version, nil
}

func (s *session) listTables(ctx context.Context) (names []string, err error) {
	var name string
	err = s.queryRows(ctx, "list-tables", []any{&name}, func() error {
		names = append(names, name)
		return nil
	})
	return names, err
}

func (s *sqliteStore) checkSchema(ctx context.Context) error {
	version, err := s.readVersion(ctx, s.session)
	if err != nil {
		return err
	}
	return s.checkVersion(version)
}

func (s *sqliteStore) checkVersion(version int) error {
	switch {
	case version == 0:
		return fmt.Errorf("%w: the database has no tables with the prefix %q; call EnsureSchema or run rheo migrate",
			rheo.ErrRefused, s.options.Prefix)
	case version < len(migrations):
		return fmt.Errorf("%w: the schema of the database has version %d, and this version of Rheo needs %d; call EnsureSchema or run rheo migrate",
			rheo.ErrRefused, version, len(migrations))
	}
	return storeparts.CheckSchemaVersion(version, len(migrations))
}
