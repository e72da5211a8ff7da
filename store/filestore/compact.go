package filestore

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"
)

// bbolt uses the space of removed events for new ones, but it never makes its file smaller. And each commit writes the list of all free
// pages. So if most of the file is free, the store writes it again when it is opened.

// minFreeSpace is the number of free bytes for which it is worth to write the database again.
const minFreeSpace = 16 << 20

// isMostlyFree reports whether more than half of a database is free, and that is much.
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

// countFreePages reads the length of the list of free pages. If it does not fit into the head of its first page, it follows the head.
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

// compactDatabase writes the database again without its free pages, if that is worth it or if always is true. The lease log must be empty,
// because it names commits of the old file. If there is no space for the copy, everything stays as it is.
func (d *directory) compactDatabase(always bool) error {
	path := d.db.path
	temporary := path + ".tmp"
	_ = os.Remove(temporary) // from a process that has ended during this
	if mostlyFree, err := isMostlyFree(path); !always && (err != nil || !mostlyFree) {
		return nil //nolint:nilerr // the old file is good
	}
	returnFiles(d.path) // the copy takes a while, and somebody may end the process
	if err := d.copyDatabase(temporary); err != nil {
		_ = os.Remove(temporary)
		return d.db.checkWritable()
	}
	returnFiles(d.path)
	if err := d.db.close(); err != nil {
		return err
	}
	if err := errors.Join(os.Rename(temporary, path), syncDir(filepath.Dir(path))); err != nil {
		return ioError("replace", path, err)
	}
	var err error
	d.db, err = openDatabase(path)
	return err
}

func (d *directory) copyDatabase(to string) error {
	const commitSize = 16 << 20
	// A power loss must not bring back the old logs.
	if err := errors.Join(d.leases.file.Sync(), syncDir(d.path)); err != nil {
		return err
	}
	target, err := openBolt(to, os.O_RDWR|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return err
	}
	err = d.db.view(func(*bbolt.Tx) error { return bbolt.Compact(target.bolt, d.db.bolt, commitSize) })
	return errors.Join(err, target.close())
}
