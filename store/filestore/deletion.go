package filestore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
	"go.etcd.io/bbolt"
)

// A stream or group is deleted in two phases. First, one small commit removes its name and records the deletion in
// deletedBucket. Its data is then removed in a series of small commits. If the process dies before that is done, the
// next deletion or trim finishes the job.
//
// A key in deletedBucket is one of these letters followed by the stream's or group's number, and the value is the
// number of partitions.
const (
	deletedStream = 's'
	deletedGroup  = 'g'
)

// DeleteStream implements [rheo.Store].
func (f *fileStore) DeleteStream(ctx context.Context, name string) error {
	d, err := f.beginCall(ctx)
	if err != nil {
		return err
	}
	defer f.endCall()
	s, err := d.findStream(name)
	return d.runDeletion(ctx, err, func(b *batch) error {
		if err := s.checkExists(); err != nil {
			return err
		}
		return b.deleteStream(s)
	})
}

// DeleteGroup implements [rheo.Store].
func (f *fileStore) DeleteGroup(ctx context.Context, stream, name string) error {
	d, err := f.beginCall(ctx)
	if err != nil {
		return err
	}
	defer f.endCall()
	g, err := d.findGroup(stream, name)
	return d.runDeletion(ctx, err, func(b *batch) error {
		if err := g.checkExists(); err != nil {
			return err
		}
		return b.deleteGroup(g)
	})
}

// runDeletion commits stage, which removes a stream's or group's name, and then removes the data. notFound is the error
// from looking up the name, or nil. Leftover data is removed even if the name was not found, because the caller may be
// repeating an interrupted deletion.
func (d *directory) runDeletion(ctx context.Context, notFound error, stage func(*batch) error) error {
	err := notFound
	if err == nil {
		err = d.committer.commit(ctx, 0, stage)
	}
	if errors.Is(err, rheo.ErrNotFound) {
		_ = d.removeDeleted(ctx) // if this fails, the next deletion or Trim tries again
	}
	if err != nil {
		return err
	}
	if err := d.removeDeleted(ctx); err != nil {
		return fmt.Errorf("%w: it is deleted, but its data still uses space; the next Trim or deletion removes the rest: %w",
			rheo.ErrAmbiguous, err)
	}
	return nil
}

func (b *batch) deleteStream(s *stream) error {
	groups, err := findBucket(b.tx, groupsBucket)
	if err != nil {
		return b.failAll(err)
	}
	prefix := binary.BigEndian.AppendUint32(nil, s.number)
	var keys [][]byte
	cursor := groups.Cursor()
	k, v, err := seekChecked(cursor, prefix)
	for ; err == nil && bytes.HasPrefix(k, prefix); k, v = cursor.Next() {
		var number uint32
		number, _, err = decodeDefinition(groupsBucket, k, v, new(storedGroup))
		if err == nil {
			err = b.noteDeletion(deletedGroup, number, len(s.partitions))
		}
		keys = append(keys, bytes.Clone(k))
	}
	for _, key := range keys {
		err = errors.Join(err, deleteCounted(groups, key))
	}
	if err == nil {
		err = b.noteDeletion(deletedStream, s.number, len(s.partitions))
	}
	if err == nil {
		err = deleteCounted(b.tx.Bucket(streamsBucket), []byte(s.name))
	}
	if err != nil {
		return b.failAll(err)
	}
	s.isDeleted.Store(true)
	b.onFailure = append(b.onFailure, func() { s.isDeleted.Store(false) })
	b.afterCommit = append(b.afterCommit, func() { b.dir.streams.CompareAndDelete(s.name, s) })
	b.wakes = append(b.wakes, s.watchers) // so that consumers notice the deletion
	return nil
}

func (b *batch) deleteGroup(g *group) error {
	err := b.noteDeletion(deletedGroup, g.number, len(g.progress))
	if err == nil {
		err = deleteCounted(b.tx.Bucket(groupsBucket), g.definitionKey())
	}
	if err != nil {
		return b.failAll(err)
	}
	g.isDeleted.Store(true)
	b.onFailure = append(b.onFailure, func() { g.isDeleted.Store(false) })
	b.afterCommit = append(b.afterCommit, func() { g.stream.groups.CompareAndDelete(g.name, g) })
	b.wakes = append(b.wakes, g.stream.watchers)
	return nil
}

func (b *batch) noteDeletion(kind byte, number uint32, partitions int) error {
	bucket, err := findBucket(b.tx, deletedBucket)
	if err != nil {
		return err
	}
	b.changed = true
	b.afterCommit = append(b.afterCommit, func() { b.dir.hasDeleted.Store(true) })
	key := binary.BigEndian.AppendUint32([]byte{kind}, number)
	return putCounted(bucket, key, appendChecksum(deletedBucket, key, binary.AppendUvarint(nil, uint64(partitions))))
}

func decodeDeletion(key, checksummed []byte) (kind byte, number uint32, partitions int, err error) {
	v, err := verifyChecksum(deletedBucket, key, checksummed)
	if err != nil {
		return 0, 0, 0, err
	}
	f := fields{b: v}
	partitions = int(f.readUint())
	if len(key) != 1+4 || f.checkEnd() != nil {
		return 0, 0, 0, errMalformed
	}
	return key[0], binary.BigEndian.Uint32(key[1:]), partitions, nil
}

// removalStep is the maximum number of entries that one commit removes.
const removalStep = 1000

func (d *directory) removeDeleted(ctx context.Context) error {
	for d.hasDeleted.Load() {
		err := d.committer.commit(ctx, 0, func(b *batch) error {
			left := removalStep
			if err := b.removeDeletedEntries(&left); err != nil {
				return b.failAll(err)
			}
			if left > 0 {
				b.afterCommit = append(b.afterCommit, func() { d.hasDeleted.Store(false) })
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// removeDeletedEntries removes up to *left entries of deleted streams and groups, decrementing *left for each. If *left
// is still positive afterwards, nothing remains to be removed.
func (b *batch) removeDeletedEntries(left *int) error {
	deletions, err := findBucket(b.tx, deletedBucket)
	if err != nil {
		return err
	}
	for *left > 0 {
		k, v := deletions.Cursor().First()
		if k == nil {
			return b.removeOrphans(left)
		}
		b.changed = true
		kind, number, partitions, err := decodeDeletion(k, v)
		if err != nil {
			return err
		}
		key := bytes.Clone(k)
		if kind == deletedGroup {
			err = b.removeGroupData(number, left)
		} else {
			err = b.removeStreamData(number, partitions, left)
		}
		if err == nil && *left > 0 {
			*left--
			err = deleteCounted(deletions, key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (b *batch) removeGroupData(number uint32, left *int) error {
	prefix := binary.BigEndian.AppendUint32(nil, number)
	if err := removeEntries(b.tx, ledgersBucket, prefix, false, left); err != nil {
		return err
	}
	if b.tx.Bucket(limitsBucket) != nil {
		if err := removeEntries(b.tx, limitsBucket, prefix, false, left); err != nil {
			return err
		}
	}
	return removeEntries(b.tx, deadLettersBucket, prefix, true, left)
}

func (b *batch) removeStreamData(number uint32, partitions int, left *int) error {
	if err := removeEntries(b.tx, retainedBucket, binary.BigEndian.AppendUint32(nil, number), true, left); err != nil {
		return err
	}
	for p := range partitions {
		for _, letter := range []byte{eventsLetter, indexLetter, keysLetter, timesLetter, namesLetter, marksLetter} {
			name := bucketName(letter, number, uint32(p))
			if *left == 0 || b.tx.Bucket(name) == nil {
				continue
			}
			if err := removeEntries(b.tx, name, nil, false, left); err != nil {
				return err
			}
			if *left == 0 {
				return nil
			}
			*left--
			if err := b.tx.DeleteBucket(name); err != nil {
				return err
			}
		}
	}
	return nil
}

func removeEntries(tx *bbolt.Tx, name, prefix []byte, isCounted bool, left *int) error {
	bucket, err := findBucket(tx, name)
	if err != nil {
		return err
	}
	var keys [][]byte
	cursor := bucket.Cursor()
	for k, _ := cursor.Seek(prefix); bytes.HasPrefix(k, prefix) && k != nil && *left > 0; k, _ = cursor.Next() {
		keys = append(keys, slices.Clone(k))
		*left--
	}
	for _, key := range keys {
		if isCounted {
			err = deleteCounted(bucket, key)
		} else {
			err = bucket.Delete(key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
