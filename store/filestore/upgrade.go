package filestore

import (
	"encoding/binary"
	"encoding/json"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/ledger"
	"go.etcd.io/bbolt"
)

// A directory of an older release must open without any step by the user. This file converts its database in one
// transaction, so a process that ends meanwhile leaves the old format intact.

// upgradeDatabase converts a database that has an older format.
func upgradeDatabase(db *database, now time.Time) (id storeID, err error) {
	var version int
	err = db.view(func(tx *bbolt.Tx) (err error) {
		version, id, err = readMeta(tx)
		return err
	})
	if err != nil {
		return id, db.damageError(err, "its format")
	}
	if version == formatVersion {
		return id, nil
	}
	return id, db.update(func(tx *bbolt.Tx) (bool, error) {
		if version == 1 {
			if err := upgradeFormat1(tx); err != nil {
				return false, db.damageError(err, "its streams and groups of format 1")
			}
		}
		if err := upgradeFormat2(tx, now); err != nil {
			return false, db.damageError(err, "its groups of format 2")
		}
		return true, writeMeta(tx, id)
	})
}

// upgradeFormat2 prepares the database for deletions. Format 2 does not know when a consumer of a group was last heard of, so that is now.
func upgradeFormat2(tx *bbolt.Tx, now time.Time) error {
	last := max(tx.Bucket(streamsBucket).Sequence(), tx.Bucket(groupsBucket).Sequence()) // they were also the last numbers
	if err := tx.Bucket(metaBucket).SetSequence(last); err != nil {
		return err
	}
	for _, name := range [][]byte{keptBucket, deletedBucket} {
		if _, err := tx.CreateBucket(name); err != nil {
			return err
		}
	}
	return convertValues(tx, groupsBucket, func(key []byte, f *fields) ([]byte, error) {
		number := uint32(f.readUint())
		createdAt := timeOf(f.readInt())
		stored := storedGroup{seenAt: now}
		err := json.Unmarshal(f.readBytes(uint64(len(f.b))), &stored.config)
		if err != nil {
			return nil, err
		}
		return encodeDefinition(groupsBucket, key, number, createdAt, stored)
	})
}

// upgradeFormat1 converts streams and groups. Format 1 has single settings where format 2 has the whole configuration as JSON.
func upgradeFormat1(tx *bbolt.Tx) error {
	partitions := make(map[uint32]int) // by the number of the stream
	err := convertValues(tx, streamsBucket, func(key []byte, f *fields) ([]byte, error) {
		number := uint32(f.readUint())
		config := rheo.StreamConfig{Partitions: int(f.readUint())}
		partitions[number] = config.Partitions
		return encodeDefinition(streamsBucket, key, number, timeOf(f.readInt()), config)
	})
	if err != nil {
		return err
	}
	return convertValues(tx, groupsBucket, func(key []byte, f *fields) ([]byte, error) {
		number := uint32(f.readUint())
		createdAt := timeOf(f.readInt())
		config := rheo.GroupConfig{MaxAttempts: int(f.readUint()), Ordering: rheo.Ordering(f.string())}
		stream := binary.BigEndian.Uint32(key)
		reads := make([]bool, partitions[stream])
		for range f.readUint() {
			partition := f.readUint()
			f.readUint() // the sequence after which the group has started
			if partition >= uint64(len(reads)) {
				return nil, errMalformed
			}
			reads[partition] = true
		}
		if err := addLedgers(tx, stream, number, reads); err != nil {
			return nil, err
		}
		return encodeDefinition(groupsBucket, key, number, createdAt, config)
	})
}

// addLedgers lets a group read the partitions that it does not read yet, beginning after their last event. In format 1, a group
// could read only some of the partitions.
func addLedgers(tx *bbolt.Tx, stream, group uint32, reads []bool) error {
	for partition, exists := range reads {
		if exists {
			continue
		}
		events, err := findBucket(tx, bucketName(eventsLetter, stream, uint32(partition)))
		if err != nil {
			return err
		}
		key := ledgerKey(group, partition)
		l := ledger.New(int64(events.Sequence()))
		if err := tx.Bucket(ledgersBucket).Put(key, encodeLedger(key, &ledgerState{ledger: l})); err != nil {
			return err
		}
	}
	return nil
}

// convertValues replaces each value of a bucket. Convert reads the fields of the old value, and returns the new one.
func convertValues(tx *bbolt.Tx, name []byte, convert func(key []byte, f *fields) ([]byte, error)) error {
	converted := make(map[string][]byte)
	err := forEachCounted(tx, name, func(key, checksummed []byte) error {
		v, err := verifyChecksum(name, key, checksummed)
		if err != nil {
			return err
		}
		f := fields{b: v}
		if converted[string(key)], err = convert(key, &f); err != nil {
			return err
		}
		return f.checkEnd()
	})
	if err != nil {
		return err
	}
	for key, v := range converted {
		if err := tx.Bucket(name).Put([]byte(key), v); err != nil {
			return err
		}
	}
	return nil
}
