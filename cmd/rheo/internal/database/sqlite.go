package database

import (
	"context"
	"database/sql"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/sqlitestore"
	"github.com/rheo-go/rheo/store/storetest"
)

type sqlite struct {
	file       string
	db         *sql.DB // nil if the file does not exist
	options    sqlitestore.Options
	dataSource func(file string, create bool) string
}

// SQLite returns the database of a sqlitestore. dataSource converts a file name to a DSN for the "sqlite" driver.
func SQLite(file string, options *sqlitestore.Options, dataSource func(file string, create bool) string) (Database, error) {
	s := &sqlite{file: file, options: *options, dataSource: dataSource}
	_, err := os.Stat(file)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	s.db, err = sql.Open("sqlite", dataSource(file, false))
	return s, err
}

func (s *sqlite) Close(context.Context) error {
	if s.db == nil {
		return nil
	}
	return s.db.Close()
}

func (s *sqlite) Checks() []Check {
	if s.db == nil {
		return []Check{durabilityCheck(s.checkDurability)}
	}
	return []Check{
		storeCheck(s.checkFile), durabilityCheck(s.checkDurability), indexCheck(s.checkIndexes),
		settingsCheck(func() adviser { return sqlitestore.New(s.db, &s.options) }),
	}
}

func (s *sqlite) readJournalMode(ctx context.Context) (mode string, err error) {
	if s.db == nil {
		return "wal", nil // the mode in which rheo would create the file
	}
	err = s.db.QueryRowContext(ctx, "PRAGMA journal_mode").Scan(&mode)
	return mode, err
}

func (s *sqlite) checkFile(ctx context.Context, found *Findings) error {
	mode, err := s.readJournalMode(ctx)
	if err != nil {
		return err
	}
	found.Otherwisef("SQLite in %s mode", strings.ToUpper(mode))
	return nil
}

func (s *sqlite) checkDurability(_ context.Context, found *Findings) error {
	found.Addf(Skipped, "PRAGMA synchronous belongs to each connection, so only your program can see it.").
		Advise("Check that your program sets it to FULL.", "")
	return checkFileSystem(found, findExisting(filepath.Dir(s.file)))
}

// checkIndexes compares the file's indexes with those of a freshly migrated in-memory database.
func (s *sqlite) checkIndexes(ctx context.Context, found *Findings) (err error) {
	if ok, err := hasSchema(ctx, found, sqlitestore.New(s.db, &s.options)); !ok {
		return err
	}
	model, err := sql.Open("sqlite", ":memory:")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, model.Close()) }()
	model.SetMaxOpenConns(1) // each connection would have its own database
	store := sqlitestore.New(model, &s.options)
	if err := errors.Join(store.EnsureSchema(ctx), store.Close()); err != nil {
		return err
	}
	needed, err := listSQLiteIndexes(ctx, model)
	if err != nil {
		return err
	}
	listed, err := listSQLiteIndexes(ctx, s.db)
	if err != nil {
		return err
	}
	var existing []index
	for _, i := range listed {
		existing = append(existing, i.index)
	}
	compareIndexes(found, needed, existing)
	return nil
}

func listSQLiteIndexes(ctx context.Context, db *sql.DB) ([]neededIndex, error) {
	return queryRows(ctx, db, func(i *neededIndex) []any { return []any{&i.Table, &i.Columns, &i.Unique, &i.create} }, "sqlite_indexes")
}

// Sandbox uses a separate file on the same disk. SQLite allows one writer at a time, so using the user's file would
// delay their programs.
func (s *sqlite) Sandbox(name SandboxName) Sandbox {
	dir := filepath.Join(findExisting(filepath.Dir(s.file)), string(name))
	var db *sql.DB
	return Sandbox{
		Place: "the directory " + dir, OneWriter: true,
		Create: func(ctx context.Context) (err error) {
			db, err = s.createSimilar(ctx, dir)
			return err
		},
		Remove: func(context.Context) (err error) {
			if db != nil {
				err = db.Close()
			}
			return errors.Join(err, os.RemoveAll(dir))
		},
		Open: func(clock Clock) rheo.Store {
			options := s.options
			options.Clock = clock
			options.AllowDataLoss = true // a sandbox is always new, even if the user's store has streams
			return sqlitestore.New(db, &options)
		},
		BeginTx: func(ctx context.Context) (storetest.Transaction, error) {
			tx, err := db.BeginTx(ctx, nil)
			return storetest.Transaction{Tx: sqlitestore.SQLTx(tx), Commit: tx.Commit, Rollback: tx.Rollback}, err
		},
	}
}

// createSimilar creates dir, and in it an empty database with the same journal mode as the user's.
func (s *sqlite) createSimilar(ctx context.Context, dir string) (*sql.DB, error) {
	mode, err := s.readJournalMode(ctx)
	if err != nil {
		return nil, err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	db, err := sql.Open("sqlite", s.dataSource(filepath.Join(dir, "rheo.db"), true))
	if err != nil {
		return nil, err
	}
	db.SetMaxIdleConns(maxConnections)
	_, err = db.ExecContext(ctx, "PRAGMA journal_mode = "+mode)
	return db, err
}
