package filestore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rheo-go/rheo"
	"go.etcd.io/bbolt"
)

// This is the only file that opens bbolt and starts its transactions. It turns a damaged or vanished file, or a full
// disk, into an error that says what to do, rather than a crash or a silently lost write.

const dbFile = "rheo.db"

// database wraps bbolt so that damage is reported as an error. bbolt trusts its pages: it panics on a corrupt page, and
// if the file has been truncated, it reads past the end and the memory fault kills the process.
//
// The methods are safe for concurrent use, except that only one goroutine may call update.
type database struct {
	path string
	bolt *bbolt.DB
	file *os.File
	name fileName
	// commit is (*bbolt.Tx).Commit, except in tests.
	commit func(*bbolt.Tx) error
	// stopReason is the error after which the database refuses all writes, or nil.
	stopReason atomic.Pointer[error]
	// stuck is set if a transaction could not be rolled back, in which case closing bbolt would block forever.
	stuck bool
}

type syncer interface{ Sync() error }

// syncFile performs every sync outside bbolt's commits. It is a variable so that a test can observe the syncs, whose
// absence only a power loss would reveal.
var syncFile = syncer.Sync

func openDatabase(path string) (*database, error) {
	if err := checkPages(path); err != nil {
		return nil, err
	}
	db, err := openBolt(path, os.O_RDWR)
	if err != nil {
		return nil, err
	}
	// A killed process may have left its last commit in the page cache, unsynced. Sync it now, because a repeated
	// append would find its events there and confirm them without writing anything. Sync the directory too, because
	// this process or a killed one may have just renamed the file, and a power loss would bring the old one back.
	if err := errors.Join(syncFile(db.bolt), syncDir(filepath.Dir(path))); err != nil {
		return nil, errors.Join(ioError("sync", path, err), db.bolt.Close())
	}
	return db, nil
}

func openBolt(path string, flag int) (db *database, err error) {
	const lockTimeout = time.Second // for bbolt's own file lock, which should be free since we hold LOCK
	db = &database{path: path, commit: (*bbolt.Tx).Commit}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if panicked := recover(); panicked != nil {
			err = fileError(path, "is damaged: %w", db.stopAfterPanic(panicked))
		} else if err != nil {
			err = ioError("open", path, err)
		}
		if err != nil {
			db.closeFile()
			db = nil
		}
	}()
	// Don't set NoFreelistSync: bbolt would then rebuild the freelist in its own goroutine, where we cannot recover
	// from the panic that a damaged page causes.
	db.bolt, err = bbolt.Open(path, 0o600, &bbolt.Options{
		Timeout:         lockTimeout,
		FreelistType:    bbolt.FreelistMapType,
		InitialMmapSize: initialMmap,
		NoStatistics:    true,
		OpenFile: func(name string, _ int, mode os.FileMode) (*os.File, error) {
			f, err := os.OpenFile(name, flag, mode)
			db.file = f
			return f, err
		},
	})
	if err != nil {
		return db, err
	}
	db.name, err = readFileName(db.file)
	if err != nil {
		_ = db.bolt.Close()
	}
	return db, err
}

// closeFile unlocks and closes the file directly, for when bbolt failed to open or cannot be closed.
func (db *database) closeFile() {
	if db.file != nil {
		unlock(db.file)
		_ = db.file.Close() // bbolt may have closed it already
	}
}

func (db *database) stopWrites(reason error) error {
	db.stopReason.CompareAndSwap(nil, &reason)
	return reason
}

// stopAfterPanic converts a recovered panic to an error. It also stops all writes, because bbolt's in-memory state can
// no longer be trusted.
func (db *database) stopAfterPanic(panicked any) error {
	cause, ok := panicked.(error)
	if !ok {
		cause = fmt.Errorf("%v", panicked)
	}
	return db.stopWrites(cause)
}

func (db *database) checkWritable() error {
	if reason := db.stopReason.Load(); reason != nil {
		return fmt.Errorf("%w: nothing more is written to %s after an error; restart the process: %w",
			rheo.ErrRefused, db.path, *reason)
	}
	return nil
}

// checkName returns an error that wraps kind if the file has been removed, renamed or replaced. In that case it also
// stops all writes, which makes fetches fail too.
func (db *database) checkName(kind error) error {
	lost := db.name.check()
	if lost == nil {
		return nil
	}
	lost = fmt.Errorf("%w, so what is written now would be lost; stop the process, put the file back or restore a backup, and start again", lost)
	return fmt.Errorf("%w: %w", kind, db.stopWrites(lost))
}

// view runs f in a read transaction. f must be quick and must not wait for a commit, because an open read transaction
// can block a commit that needs to grow the file. Errors are returned as they are, so wrap them with damageError.
func (db *database) view(f func(*bbolt.Tx) error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if panicked := recover(); panicked != nil {
			err = db.stopAfterPanic(panicked)
		}
	}()
	return db.bolt.View(f)
}

func (db *database) readLastTx() (id int, err error) {
	err = db.view(func(tx *bbolt.Tx) error {
		id = tx.ID()
		return nil
	})
	return id, err
}

// update runs f in a write transaction, and commits it if f reports a change. Any error other than [rheo.ErrAmbiguous]
// means that nothing was changed.
func (db *database) update(f func(*bbolt.Tx) (changed bool, err error)) (err error) {
	if err := db.checkName(rheo.ErrRefused); err != nil {
		return err
	}
	if err := db.checkWritable(); err != nil {
		return err
	}
	var tx *bbolt.Tx
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if panicked := recover(); panicked != nil {
			err = fileError(db.path, "is damaged: %w", db.stopAfterPanic(panicked))
			db.rollback(tx)
		}
	}()
	if tx, err = db.bolt.Begin(true); err != nil {
		return ioError("write to", db.path, db.stopWrites(err))
	}
	id := tx.ID()
	changed, err := f(tx)
	if err != nil || !changed {
		return errors.Join(err, tx.Rollback())
	}
	if err := db.commit(tx); err != nil {
		return db.explainFailedCommit(id, err)
	}
	return db.checkName(rheo.ErrAmbiguous) // ambiguous, since the write survives if someone puts the file back
}

// explainFailedCommit works out whether a failed commit took effect, and returns the matching error. bbolt writes the
// new pages first, and only then the meta page that makes them part of the database, so nothing has changed unless the
// meta page has this commit's ID.
func (db *database) explainFailedCommit(id int, cause error) error {
	last, err := db.readLastTx()
	switch {
	case err != nil:
		cause = errors.Join(cause, err)
		return fmt.Errorf("%w: writing to %s has failed; restart the process: %w",
			rheo.ErrAmbiguous, db.path, db.stopWrites(cause))
	case last >= id:
		return fmt.Errorf("%w: %s was written, but perhaps not synced to the disk; restart the process: %w",
			rheo.ErrAmbiguous, db.path, db.stopWrites(cause))
	case errors.Is(cause, syscall.EIO):
		// After an I/O error, we can no longer trust what the operating system reads from the file.
		return ioError("write to", db.path, db.stopWrites(cause))
	default:
		return ioError("write to", db.path, cause)
	}
}

func (db *database) rollback(tx *bbolt.Tx) {
	defer func() {
		if recover() != nil {
			db.stuck = true
		}
	}()
	if tx != nil {
		_ = tx.Rollback()
	}
}

func (db *database) close() error {
	if db.stuck {
		db.closeFile()
		return nil
	}
	if err := db.bolt.Close(); err != nil {
		return ioError("close", db.path, err)
	}
	return nil
}

// createDatabase builds a new database under a temporary name and then renames it, so that a crash cannot leave an
// incomplete one behind.
func createDatabase(path string, prepare func(*bbolt.Tx) error) error {
	temporary := path + ".tmp"
	if err := os.RemoveAll(temporary); err != nil {
		return ioError("remove", temporary, err)
	}
	db, err := openBolt(temporary, os.O_RDWR|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return err
	}
	err = db.update(func(tx *bbolt.Tx) (bool, error) { return true, prepare(tx) })
	if err := errors.Join(err, db.close()); err != nil {
		return err
	}
	if err := os.Rename(temporary, path); err != nil { // openDatabase syncs the new name
		return ioError("create", path, err)
	}
	return nil
}
