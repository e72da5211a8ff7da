package filestore

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"go.etcd.io/bbolt"
)

// This file creates a new database, and tells which format an existing one has, so that a program never misreads the
// files of a newer release. It also encodes the definitions of streams and groups. streams.go lists the buckets.

// The file FORMAT is written after the database is complete. If a directory has it, the directory had a database.
const (
	formatFile = "FORMAT"
	formatText = "rheo embedded store, format %d\n" // embedded was the name of this package
	// formatVersion is the version of all files. Format 1 is older than Rheo 0.1.0, and format 2 could not remove anything; see upgrade.go.
	// It stays if a change only adds buckets or fields of JSON, so that a rollback works.
	formatVersion = 3
)

// storeID belongs to one database and its logs, so that files of two stores are not mixed.
type storeID [16]byte

var storeKey = []byte("store")

// readFormatFile returns the version of the format, or 0 if the file does not exist.
func readFormatFile(dir string) (version int, err error) {
	path := filepath.Join(dir, formatFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("%w: cannot open the store: %w", rheo.ErrUnavailable, err)
	}
	if _, err := fmt.Sscanf(string(text), formatText, &version); err != nil || version < 1 {
		want := strings.TrimSpace(fmt.Sprintf(formatText, formatVersion))
		return 0, fmt.Errorf("%w: %s is damaged; its text should be %q", rheo.ErrRefused, path, want)
	}
	if version > formatVersion {
		return 0, newerFormatError(path, version, formatVersion)
	}
	return version, nil
}

func writeFormatFile(dir string) error {
	path := filepath.Join(dir, formatFile)
	temporary := path + ".tmp"
	f, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(f, formatText, formatVersion)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(temporary, path); err != nil {
		return err
	}
	return syncDir(dir)
}

// createMissingDatabase creates a database in a directory without FORMAT. If there is one already, a process ended before it
// wrote FORMAT, or somebody has removed FORMAT. The database itself then tells whether it is one of Rheo's.
func createMissingDatabase(path string) error {
	dir := filepath.Dir(path)
	_, err := os.Stat(path)
	switch {
	case err == nil:
		return nil
	case !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: cannot open the store: %w", rheo.ErrUnavailable, err)
	}
	for _, log := range append(claimsPaths(dir), filepath.Join(dir, leaseLogFile)) {
		if _, err := os.Stat(log); err == nil {
			return fileError(path, "is missing, but %s exists", filepath.Base(log))
		}
	}
	_ = syncDir(filepath.Dir(dir)) // the directory may be new, and we may not be allowed to open its parent
	var id storeID
	_, _ = rand.Read(id[:]) // it never fails
	return createDatabase(path, func(tx *bbolt.Tx) error { return createBuckets(tx, id) })
}

func createBuckets(tx *bbolt.Tx, id storeID) error {
	for _, name := range [][]byte{
		metaBucket, streamsBucket, groupsBucket, ledgersBucket, deadLettersBucket, keptBucket, deletedBucket,
	} {
		if _, err := tx.CreateBucket(name); err != nil {
			return err
		}
	}
	return writeMeta(tx, id)
}

func writeMeta(tx *bbolt.Tx, id storeID) error {
	v := binary.AppendUvarint(nil, formatVersion)
	return tx.Bucket(metaBucket).Put(storeKey, appendChecksum(metaBucket, storeKey, append(v, id[:]...)))
}

func readMeta(tx *bbolt.Tx) (version int, id storeID, err error) {
	bucket, err := findBucket(tx, metaBucket)
	if err != nil {
		return 0, id, err
	}
	v, err := verifyChecksum(metaBucket, storeKey, bucket.Get(storeKey))
	if err != nil {
		return 0, id, err
	}
	f := fields{b: v}
	version = int(f.readUint())
	if version > formatVersion {
		return 0, id, errNewer
	}
	copy(id[:], f.readBytes(uint64(len(id))))
	return version, id, f.checkEnd()
}

// nextNumber returns the number of a new stream or group. No number is used twice, so what a deleted one has left belongs to nobody else.
func nextNumber(tx *bbolt.Tx) (uint32, error) {
	bucket, err := findBucket(tx, metaBucket)
	if err != nil {
		return 0, err
	}
	number, err := bucket.NextSequence()
	return uint32(number), err
}

// putCounted adds or replaces an entry of a bucket whose number tells how many entries it has.
func putCounted(bucket *bbolt.Bucket, key, value []byte) error {
	if bucket.Get(key) == nil {
		if err := bucket.SetSequence(bucket.Sequence() + 1); err != nil {
			return err
		}
	}
	return bucket.Put(key, value)
}

// deleteCounted removes an entry that the bucket must have.
func deleteCounted(bucket *bbolt.Bucket, key []byte) error {
	if bucket.Get(key) == nil {
		return errMissing
	}
	if err := bucket.SetSequence(bucket.Sequence() - 1); err != nil {
		return err
	}
	return bucket.Delete(key)
}

// putDefinition writes a value of encodeDefinition, unless the bucket has it already.
func (b *batch) putDefinition(bucketName, key, value []byte) error {
	bucket, err := findBucket(b.tx, bucketName)
	if err != nil {
		return err
	}
	if bytes.Equal(bucket.Get(key), value) {
		return nil
	}
	b.changed = true
	return putCounted(bucket, key, value)
}

// encodeDefinition returns the value for a stream or a group: its number, when it was created, and its configuration as JSON.
func encodeDefinition(bucket, key []byte, number uint32, createdAt time.Time, config any) ([]byte, error) {
	v := binary.AppendUvarint(nil, uint64(number))
	v = binary.AppendVarint(v, createdAt.UnixMicro())
	encoded, err := json.Marshal(config)
	return appendChecksum(bucket, key, append(v, encoded...)), err
}

func decodeDefinition(bucket, key, checksummed []byte, config any) (number uint32, createdAt time.Time, err error) {
	v, err := verifyChecksum(bucket, key, checksummed)
	if err != nil {
		return 0, time.Time{}, err
	}
	f := fields{b: v}
	number = uint32(f.readUint())
	createdAt = timeOf(f.readInt())
	if f.bad {
		return 0, time.Time{}, errMalformed
	}
	return number, createdAt, json.Unmarshal(f.b, config)
}
