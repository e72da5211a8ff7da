package sqlitestore

import (
	"context"
	"fmt"
	"sync"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/sqlitestore/internal/filename"
)

// If somebody deletes or replaces the database file while a process has it open, SQLite goes on writing to the old file
// and reports success. Everything is lost when the process ends. So the store checks after each transaction that the
// path still leads to the same file.

// databaseFiles notices when the database file or its write-ahead log loses its name. In WAL mode, SQLite would go on committing
// into files that no later process can open. It is safe for concurrent use.
//
// SQLite itself removes the log when the last connection closes, and creates another one for the next. So only a connection
// that is open can tell that the log is lost.
type databaseFiles struct {
	mu       sync.Mutex
	path     string
	database *filename.Name // nil if the database is no file of the operating system
	log      *filename.Name // nil while there is none
	lost     error          // once it is set, it stays: some connections may use the old files, and others new ones
}

// remember notes which files the database at this path has, unless that is known. The path is empty for a database in memory.
func (f *databaseFiles) remember(path string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.database != nil || path == "" {
		return
	}
	f.path = path
	f.database, _ = filename.Remember(path) // a driver can keep the database elsewhere
	f.log, _ = filename.Remember(path + "-wal")
}

// checkNotLost returns [rheo.ErrRefused] if an earlier check has found that a file is lost.
func (f *databaseFiles) checkNotLost() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.describeLoss(rheo.ErrRefused)
}

// check returns an error of this kind if a file has lost its name. The session must be one connection, and must have used the database.
func (f *databaseFiles) check(ctx context.Context, s *session, kind error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.database == nil {
		return nil
	}
	if f.lost == nil {
		f.lost = f.database.Check()
	}
	if f.lost == nil {
		f.lost = f.checkLog(ctx, s)
	}
	return f.describeLoss(kind)
}

func (f *databaseFiles) checkLog(ctx context.Context, s *session) error {
	if f.log == nil {
		f.log, _ = filename.Remember(f.path + "-wal") // there is none in other journal modes
		return nil
	}
	lost := f.log.Check()
	if lost == nil {
		return nil
	}
	if f.log.IsOpenWithoutName() {
		return lost
	}
	current, err := filename.Remember(f.path + "-wal")
	if err != nil && usesWAL(ctx, s) {
		return lost
	}
	f.log = current
	return nil
}

// usesWAL reports whether the connection is in WAL mode. In doubt it is, as it was before.
func usesWAL(ctx context.Context, s *session) bool {
	var mode string
	_, err := s.queryRow(context.WithoutCancel(ctx), "journal-mode", []any{&mode})
	return err != nil || mode == "wal"
}

func (f *databaseFiles) describeLoss(kind error) error {
	if f.lost == nil {
		return nil
	}
	return fmt.Errorf("%w: %w, so what is written now would be lost; stop all processes that use the database, "+
		"put the file back or restore a backup, and start them again", kind, f.lost)
}
