package sqlitestore

import (
	"context"
	"fmt"
	"sync"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/sqlitestore/internal/filename"
)

// If someone deletes or replaces the database file while a process has it open, SQLite keeps writing to the old file
// and reports success, and those writes are lost when the process exits. The store therefore checks after each
// transaction that the path still leads to the same file.

// databaseFiles detects that the database file or its write-ahead log has been deleted, renamed or replaced. It is safe
// for concurrent use.
//
// SQLite itself deletes the log when the last connection closes, and creates a new one for the next, so the check is
// meaningful only while a connection is open.
type databaseFiles struct {
	mu       sync.Mutex
	path     string
	database *filename.Name // nil if the database isn't an ordinary file
	log      *filename.Name // nil while there is no write-ahead log
	// lost is never reset, because some connections may be using the old files while others use new ones.
	lost error
}

// remember records the identity of the database's files, unless it is already known. The path is empty for an in-memory
// database.
func (f *databaseFiles) remember(path string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.database != nil || path == "" {
		return
	}
	f.path = path
	f.database, _ = filename.Remember(path) // some drivers don't use the file system
	f.log, _ = filename.Remember(path + "-wal")
}

// checkNotLost returns [rheo.ErrRefused] if an earlier check found a file to be lost.
func (f *databaseFiles) checkNotLost() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.describeLoss(rheo.ErrRefused)
}

// check returns an error of the given kind if a file is lost. The session must be a single connection that has used the
// database.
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
		f.log, _ = filename.Remember(f.path + "-wal") // only WAL mode has a log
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

// usesWAL reports whether the connection is in WAL mode. If the query fails, it assumes so, because the database had a
// write-ahead log earlier.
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
