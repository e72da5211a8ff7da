package filestore

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"

	"go.etcd.io/bbolt"
)

// The ID index maps event IDs to sequence numbers; ids.go explains when it is used. It is a bucket of leaves, which are
// our own values rather than bbolt's leaf pages. Each leaf is a list of (ID, sequence number) entries sorted by ID, and
// its key is the greatest ID that it has ever held, so seeking an ID finds the only leaf that can contain it. Two
// leaves fill a database page, which leaves bbolt with far fewer keys than one per ID.
//
// Each leaf starts with the previous leaf's key, or an empty string, so that a lookup can tell when a damaged page has
// led it to the wrong leaf. Strings are prefixed with their length, and all numbers are uvarints.
const maxLeafSize = 2<<10 - 64

// indexEndKey is the key under which the index stores the last sequence number that it covers. No ID can equal this
// key.
var indexEndKey = []byte{0}

type idEntry struct {
	id       []byte
	sequence uint64
}

// idLeaf iterates over a leaf's entries. It points into the database value, so it is valid only during the transaction.
type idLeaf struct {
	before  []byte // the previous leaf's key
	entries fields
}

func openLeaf(bucket, key, checksummed []byte) (idLeaf, error) {
	v, err := verifyChecksum(bucket, key, checksummed)
	if err != nil {
		return idLeaf{}, err
	}
	l := idLeaf{entries: fields{b: v}}
	l.before = l.entries.readBytes(l.entries.readUint())
	return l, nil
}

func (l *idLeaf) next() (e idEntry, ok bool) {
	if len(l.entries.b) == 0 {
		return idEntry{}, false
	}
	e = idEntry{id: l.entries.readBytes(l.entries.readUint()), sequence: l.entries.readUint()}
	return e, !l.entries.bad
}

// isRemoved reports whether all of the leaf's events have been trimmed, given the partition's first sequence number.
func (l idLeaf) isRemoved(first int64) (bool, error) {
	for {
		e, ok := l.next()
		if !ok {
			return true, l.entries.checkEnd()
		}
		if int64(e.sequence) >= first {
			return false, nil
		}
	}
}

// findIndexedID looks up id in the index, and returns its sequence number, or 0 if it is unknown. id must not exceed
// the greatest ID that was indexed when tx started, because finding no leaf for it counts as damage.
func (p *partition) findIndexedID(tx *bbolt.Tx, id string) (int64, error) {
	bucket, err := findBucket(tx, p.index)
	if err != nil {
		return 0, err
	}
	key, checksummed := bucket.Cursor().Seek([]byte(id))
	if key == nil {
		return 0, errMissing
	}
	leaf, err := openLeaf(p.index, key, checksummed)
	if err != nil {
		return 0, err
	}
	if id <= string(leaf.before) {
		return 0, errMissing
	}
	for {
		e, ok := leaf.next()
		if !ok {
			return 0, leaf.entries.checkEnd()
		}
		if string(e.id) != id {
			continue
		}
		if int64(e.sequence) < p.first.Load() {
			return 0, nil
		}
		return int64(e.sequence), nil
	}
}

func (p *partition) readIndexEnd(bucket *bbolt.Bucket) error {
	checksummed := bucket.Get(indexEndKey)
	if checksummed == nil {
		return errMissing
	}
	v, err := verifyChecksum(p.index, indexEndKey, checksummed)
	if err != nil {
		return err
	}
	f := fields{b: v}
	p.ids.indexed = int64(f.readUint())
	if err := f.checkEnd(); err != nil {
		return err
	}
	key, checksummed := bucket.Cursor().Last()
	if bytes.Equal(key, indexEndKey) {
		if p.ids.indexed >= p.first.Load() {
			return errMissing
		}
		return nil
	}
	if _, err := openLeaf(p.index, key, checksummed); err != nil {
		return err
	}
	p.ids.greatest = string(key)
	return nil
}

func (p *partition) writeIndexEnd(bucket *bbolt.Bucket, sequence int64) error {
	return bucket.Put(indexEndKey, appendChecksum(p.index, indexEndKey, binary.AppendUvarint(nil, uint64(sequence))))
}

// addToIndex indexes the IDs of consecutive events, starting at sequence number first. It skips events that have been
// trimmed. None of the IDs may be in the index already.
func (p *partition) addToIndex(bucket *bbolt.Bucket, first int64, ids []string) error {
	removed := max(0, min(p.nextFirst-first, int64(len(ids))))
	first += removed
	ids = ids[removed:]
	if len(ids) == 0 {
		return nil
	}
	entries := make([]idEntry, len(ids))
	for i, id := range ids {
		entries[i] = idEntry{[]byte(id), uint64(first) + uint64(i)}
	}
	if !slices.IsSortedFunc(ids, strings.Compare) {
		slices.SortFunc(entries, func(a, b idEntry) int { return bytes.Compare(a.id, b.id) })
	}
	if string(entries[0].id) > p.ids.greatest {
		bucket.FillPercent = 1 // we are only appending keys, so pages need no spare room
	}
	p.ids.nextGreatest = max(p.ids.greatest, string(entries[len(entries)-1].id))
	for len(entries) > 0 {
		n, err := p.addToLeaf(bucket, entries)
		if err != nil {
			return err
		}
		entries = entries[n:]
	}
	return nil
}

// addToLeaf finds the leaf for entries[0], and adds all of the entries that belong in that leaf. It returns how many it
// added. entries must be sorted by ID.
func (p *partition) addToLeaf(bucket *bbolt.Bucket, entries []idEntry) (n int, err error) {
	key, checksummed := bucket.Cursor().Seek(entries[0].id)
	if key == nil {
		before, err := p.removeLastLeaf(bucket)
		if err != nil {
			return 0, err
		}
		return len(entries), p.writeLeaves(bucket, before, entries[len(entries)-1].id, entries)
	}
	leaf, err := openLeaf(p.index, key, checksummed)
	if err != nil {
		return 0, err
	}
	if bytes.Compare(entries[0].id, leaf.before) <= 0 {
		return 0, errMissing
	}
	for n < len(entries) && bytes.Compare(entries[n].id, key) <= 0 {
		n++
	}
	merged, err := leaf.mergeEntries(entries[:n], p.nextFirst)
	if err != nil {
		return 0, err
	}
	return n, p.writeLeaves(bucket, leaf.before, bytes.Clone(key), merged)
}

// removeLastLeaf deletes the last leaf if all of its events have been trimmed, and returns the key of whichever leaf is
// last afterwards. Call it only when appending a new leaf, because concurrent lookups rely on finding a leaf for the
// greatest ID. For the same reason, removeFromIndex never deletes the last leaf.
func (p *partition) removeLastLeaf(bucket *bbolt.Bucket) (before []byte, err error) {
	key, checksummed := bucket.Cursor().Last()
	if bytes.Equal(key, indexEndKey) {
		key = nil
	}
	if string(key) != p.ids.greatest {
		return nil, errMissing
	}
	if key == nil {
		return nil, nil
	}
	leaf, err := openLeaf(p.index, key, checksummed)
	if err != nil {
		return nil, err
	}
	key = bytes.Clone(key)
	if removed, err := leaf.isRemoved(p.nextFirst); err != nil || !removed {
		return key, err
	}
	before = bytes.Clone(leaf.before)
	return before, bucket.Delete(key)
}

// removeFromIndex deletes the leaves that contain ids, which have just been trimmed, unless a leaf still has an event
// at or after first, the partition's new start.
func (p *partition) removeFromIndex(bucket *bbolt.Bucket, ids [][]byte, first int64) error {
	slices.SortFunc(ids, bytes.Compare)
	for len(ids) > 0 {
		cursor := bucket.Cursor()
		key, checksummed := cursor.Seek(ids[0])
		if key == nil {
			return nil // the remaining IDs were never indexed
		}
		leaf, err := openLeaf(p.index, key, checksummed)
		if err != nil {
			return err
		}
		others := slices.IndexFunc(ids, func(id []byte) bool { return bytes.Compare(id, key) > 0 })
		if others < 0 {
			others = len(ids)
		}
		ids = ids[others:]
		removed, err := leaf.isRemoved(first)
		if err != nil {
			return err
		}
		if !removed {
			continue
		}
		key = bytes.Clone(key)
		nextKey, next := cursor.Next()
		if nextKey == nil {
			return nil
		}
		if err := p.setPreviousKey(bucket, bytes.Clone(nextKey), next, leaf.before); err != nil {
			return err
		}
		if err := bucket.Delete(key); err != nil {
			return err
		}
	}
	return nil
}

func (p *partition) setPreviousKey(bucket *bbolt.Bucket, key, checksummed, before []byte) error {
	leaf, err := openLeaf(p.index, key, checksummed)
	if err != nil {
		return err
	}
	v := make([]byte, 0, len(checksummed)+len(before)+binary.MaxVarintLen16)
	v = append(binary.AppendUvarint(v, uint64(len(before))), before...)
	return bucket.Put(key, appendChecksum(p.index, key, append(v, leaf.entries.b...)))
}

// mergeEntries merges add into the leaf's entries, dropping the entries of trimmed events (those before first). It
// returns an error if an added ID still belongs to another event, since IDs must be unique.
func (l *idLeaf) mergeEntries(add []idEntry, first int64) ([]idEntry, error) {
	const typicalSize = 40
	merged := make([]idEntry, 0, len(add)+len(l.entries.b)/typicalSize+1)
	for {
		e, ok := l.next()
		if !ok {
			break
		}
		for len(add) > 0 && bytes.Compare(add[0].id, e.id) < 0 {
			merged = append(merged, add[0])
			add = add[1:]
		}
		isRemoved := int64(e.sequence) < first
		if len(add) > 0 && bytes.Equal(add[0].id, e.id) {
			if !isRemoved {
				return nil, errMalformed
			}
			continue // the new event reuses a trimmed event's ID
		}
		if !isRemoved {
			merged = append(merged, e)
		}
	}
	return append(merged, add...), l.entries.checkEnd()
}

// writeLeaves writes entries as one leaf, or splits them into several of similar size. The final leaf is stored under
// last, so pass the old leaf's key when rewriting a leaf.
func (p *partition) writeLeaves(bucket *bbolt.Bucket, before, last []byte, entries []idEntry) error {
	const perEntry = 6 // estimated bytes for the ID's length and the sequence number
	size := 0
	for i := range entries {
		size += len(entries[i].id) + perEntry
	}
	leaves := (size + maxLeafSize - 1) / maxLeafSize
	share := (size + leaves - 1) / leaves
	var leaf []byte
	for i := range entries {
		if leaf == nil {
			leaf = make([]byte, 0, maxLeafSize+checksumSize)
			leaf = append(binary.AppendUvarint(leaf, uint64(len(before))), before...)
		}
		leaf = binary.AppendUvarint(leaf, uint64(len(entries[i].id)))
		leaf = append(leaf, entries[i].id...)
		leaf = binary.AppendUvarint(leaf, entries[i].sequence)
		if len(leaf) < share && i < len(entries)-1 {
			continue
		}
		key := last
		if i < len(entries)-1 {
			key = bytes.Clone(entries[i].id)
		}
		if err := bucket.Put(key, appendChecksum(p.index, key, leaf)); err != nil {
			return err
		}
		before = key
		leaf = nil
	}
	return nil
}
