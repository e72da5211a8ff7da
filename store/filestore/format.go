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

// This file creates new databases and detects the format of existing ones, so that a program never misreads a newer
// release's files. It also encodes the definitions of streams and groups. See streams.go for the list of buckets.

// The FORMAT file is written only once the database is complete, so if FORMAT exists but the database does not, the
// database has been lost.
const (
	formatFile = "FORMAT"
	formatText = "rheo embedded store, format %d\n" // "embedded" is this package's former name
	// formatVersion covers all files in the directory. Format 1 predates Rheo 0.1.0, and format 2 did not support
	// deletion; see upgrade.go. Increase the version with every change that older programs could misread, so that they
	// refuse the directory.
	formatVersion = 3
)

// storeID is a random ID that ties the log files to their database, so that files from two stores are never mixed.
type storeID [16]byte

var storeKey = []byte("store")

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
	if err := errors.Join(err, syncFile(f), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(temporary, path); err != nil {
		return err
	}
	return syncDir(dir)
}

// createMissingDatabase creates the database in a directory that has no FORMAT file. A database may exist nevertheless,
// if a process died before writing FORMAT or someone deleted that file. Such a database is left alone, and opening it
// will show whether it is Rheo's.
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
	_ = syncDir(filepath.Dir(dir)) // best effort: dir may be new, but we may not be allowed to open its parent
	var id storeID
	_, _ = rand.Read(id[:]) // never fails
	return createDatabase(path, func(tx *bbolt.Tx) error { return createBuckets(tx, id) })
}

func createBuckets(tx *bbolt.Tx, id storeID) error {
	for _, name := range [][]byte{
		metaBucket, streamsBucket, groupsBucket, ledgersBucket, deadLettersBucket, retainedBucket, deletedBucket,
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

// nextNumber returns the number for a new stream or group. Numbers are never reused, so that a new stream or group
// cannot inherit a deleted one's leftover data.
func nextNumber(tx *bbolt.Tx) (uint32, error) {
	bucket, err := findBucket(tx, metaBucket)
	if err != nil {
		return 0, err
	}
	number, err := bucket.NextSequence()
	return uint32(number), err
}

// putCounted adds or replaces an entry in a counted bucket, meaning one that uses its bbolt sequence to track how many
// entries it has.
func putCounted(bucket *bbolt.Bucket, key, value []byte) error {
	if bucket.Get(key) == nil {
		if err := bucket.SetSequence(bucket.Sequence() + 1); err != nil {
			return err
		}
	}
	return bucket.Put(key, value)
}

func deleteCounted(bucket *bbolt.Bucket, key []byte) error {
	if bucket.Get(key) == nil {
		return errMissing
	}
	if err := bucket.SetSequence(bucket.Sequence() - 1); err != nil {
		return err
	}
	return bucket.Delete(key)
}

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

// encodeDefinition encodes a stream or group as its number, its creation time and its JSON configuration.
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
