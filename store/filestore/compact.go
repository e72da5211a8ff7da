package filestore

import (
	"encoding/binary"
	"errors"
	"log/slog"
	"math"
	"os"

	"github.com/rheo-go/rheo/store"
	"go.etcd.io/bbolt"
)

// bbolt reuses the space of deleted events, but never shrinks its file, and every commit has to write the whole list of
// free pages. If most of the file is free when the store opens it, the store therefore rewrites it.

// minFreeSpace is the least free space, in bytes, that is worth a rewrite.
const minFreeSpace = 16 << 20

func isMostlyFree(path string) (bool, error) {
	f, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer f.Close() //nolint:errcheck // the file was only read
	first, ok := readMetaPage(f, 0)
	second, alsoOK := readMetaPage(f, first.pageSize)
	if !ok || !alsoOK {
		return false, errMalformed
	}
	newer := first
	if second.tx > first.tx {
		newer = second
	}
	free, err := newer.countFreePages(f)
	return free > newer.pages/2 && free*newer.pageSize >= minFreeSpace, err
}

// countFreePages reads the length of bbolt's freelist. The length is in the page header, unless it is too large for
// that 16-bit field, in which case it follows the header.
func (m *metaPage) countFreePages(f *os.File) (int64, error) {
	const inBody = 0xFFFF
	var b [pageHead + 8]byte
	if _, err := f.ReadAt(b[:], m.freelist*m.pageSize); err != nil {
		return 0, err
	}
	if n := binary.NativeEndian.Uint16(b[10:]); n != inBody {
		return int64(n), nil
	}
	return int64(binary.NativeEndian.Uint64(b[pageHead:])), nil
}

// compactDatabase rewrites the database without its free pages, if the file is mostly free or always is set. If there
// is no space for the copy, the old file stays in use. The lease log must be empty, because its records refer to the
// old file's commit numbers.
func (d *directory) compactDatabase(always bool) error {
	path := d.db.path
	temporary := path + ".tmp"
	_ = os.Remove(temporary) // left behind if a process died while compacting
	if mostlyFree, err := isMostlyFree(path); !always && (err != nil || !mostlyFree) {
		return nil //nolint:nilerr // the old file is good
	}
	chownRootFiles(d.path) // in case the process is killed during the long copy
	if err := d.copyDatabase(temporary); err != nil {
		_ = os.Remove(temporary)
		if always {
			slog.Warn("cannot compact the file store, so erased data may remain in it", "file", path, "error", err)
		}
		return d.db.checkWritable()
	}
	chownRootFiles(d.path)
	if err := d.db.close(); err != nil {
		return err
	}
	if err := os.Rename(temporary, path); err != nil { // openDatabase syncs the new name
		return ioError("replace", path, err)
	}
	var err error
	d.db, err = openDatabase(path)
	return err
}

func (d *directory) copyDatabase(to string) error {
	const commitSize = 16 << 20
	// The lease log has just been emptied, and older releases' logs removed. Make that durable first, so that a power
	// loss cannot bring back records that belong to the old file.
	if err := errors.Join(syncFile(d.leases.file), syncDir(d.path)); err != nil {
		return err
	}
	b := newBatch(d)
	if err := b.commit(func() { b.err = b.removeRemnants() }); err != nil {
		return err
	}
	target, err := openBolt(to, os.O_RDWR|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return err
	}
	err = d.db.view(func(*bbolt.Tx) error { return bbolt.Compact(target.bolt, d.db.bolt, commitSize) })
	return errors.Join(err, target.close())
}

// removeRemnants removes the content that Erase cannot find, because no call reads it any more: the trimmed events in
// each log's first block, and whatever an interrupted deletion or seek has left behind.
func (b *batch) removeRemnants() error {
	for _, s := range b.dir.streams.Range {
		for _, p := range s.(*stream).partitions {
			if p.nextFirst > p.last.Load() { // an empty log has no blocks
				continue
			}
			first, err := p.findBlock(b.tx.Bucket(p.events), p.nextFirst)
			if err != nil {
				return err
			}
			if _, err := b.eraseFromLog(p, store.Range{From: first.first, To: p.nextFirst - 1}); err != nil {
				return err
			}
		}
	}
	unlimited := math.MaxInt
	return b.removeDeletedEntries(&unlimited)
}
