package filestore

import (
	"encoding/binary"
	"encoding/json"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/ledger"
	"go.etcd.io/bbolt"
)

// A directory from an older release must open without any action by the user. This file converts its database in a
// single transaction, so that a crash during the upgrade leaves the old format intact.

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

// upgradeFormat2 adds what format 3 needs for deletion and retention. Format 2 did not record when a group's consumers
// were last active, so every group counts as active now.
func upgradeFormat2(tx *bbolt.Tx, now time.Time) error {
	// Nothing could be deleted in format 2, so these counts are also the highest stream and group numbers in use.
	last := max(tx.Bucket(streamsBucket).Sequence(), tx.Bucket(groupsBucket).Sequence())
	if err := tx.Bucket(metaBucket).SetSequence(last); err != nil {
		return err
	}
	for _, name := range [][]byte{retainedBucket, deletedBucket} {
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

// upgradeFormat1 converts streams and groups to format 2, which stores each configuration as JSON instead of as
// individual fields.
func upgradeFormat1(tx *bbolt.Tx) error {
	partitions := make(map[uint32]int) // by stream number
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
			f.readUint() // the group's starting position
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

// addLedgers creates the ledgers that a group lacks because format 1 let it read only some partitions. In those
// partitions, the group starts after the last event.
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
