package filestore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
	"go.etcd.io/bbolt"
)

// Without an index, a query for one key has to scan the whole stream. With StreamConfig.IndexKeys, each partition has a
// bucket whose entries are sorted by event key and then by sequence number:
//
//	order-7, 3
//	order-7, 250
//	order-8, 4
//
// The index is updated in the same commit that appends, trims or erases the events.

// encodeKeyEntry returns an event's bucket key in the key index. The value stored under it is only a checksum.
func encodeKeyEntry(key string, sequence int64) []byte {
	entry := make([]byte, 0, binary.MaxVarintLen16+len(key)+sequenceSize)
	return binary.BigEndian.AppendUint64(appendString(entry, key), uint64(sequence))
}

func appendKeyEntries(entries [][]byte, heads []byte, r store.Range) ([][]byte, error) {
	reader := eventReader{heads: string(heads)}
	for sequence := r.From; sequence <= r.To; sequence++ {
		if key := reader.readKey(); key != "" {
			entries = append(entries, encodeKeyEntry(key, sequence))
		}
	}
	if reader.bad {
		return nil, errMalformed
	}
	return entries, nil
}

func (p *partition) listStagedKeys() (entries [][]byte, err error) {
	r := store.Range{To: p.last.Load()}
	for _, events := range p.staged {
		r = store.Range{From: r.To + 1, To: r.To + int64(len(events.ends))}
		entries, err = appendKeyEntries(entries, events.heads, r)
		if err != nil {
			return nil, err
		}
	}
	return entries, nil
}

// listStoredKeys returns the index entries for the events in r, which must all be in the log.
func (p *partition) listStoredKeys(log *bbolt.Bucket, r store.Range) (entries [][]byte, err error) {
	for at := r.From; at <= r.To; {
		block, err := p.findBlock(log, at)
		if err != nil {
			return nil, err
		}
		to := min(r.To, block.last)
		piece, err := block.sliceEvents(at, to)
		if err != nil {
			return nil, err
		}
		entries, err = appendKeyEntries(entries, piece.heads, store.Range{From: at, To: to})
		if err != nil {
			return nil, err
		}
		at = to + 1
	}
	return entries, nil
}

// hasKeyAfter reports whether any committed or staged event after sequence has the given key. It scans the log, so it
// works without a key index.
func (b *batch) hasKeyAfter(p *partition, key string, sequence int64) (bool, error) {
	log, err := findBucket(b.tx, p.events)
	if err != nil {
		return false, err
	}
	stored, err := p.listStoredKeys(log, store.Range{From: max(sequence+1, p.nextFirst), To: p.last.Load()})
	if err != nil {
		return false, err
	}
	staged, err := p.listStagedKeys()
	if err != nil {
		return false, err
	}
	first := encodeKeyEntry(key, sequence+1)
	ofKey := first[:len(first)-sequenceSize]
	return slices.ContainsFunc(append(stored, staged...), func(entry []byte) bool {
		return bytes.HasPrefix(entry, ofKey) && bytes.Compare(entry, first) >= 0
	}), nil
}

func (b *batch) indexKeys(p *partition) error {
	if p.keys == nil {
		return nil
	}
	index, err := findBucket(b.tx, p.keys)
	if err != nil {
		return err
	}
	entries, err := p.listStagedKeys()
	if err != nil {
		return err
	}
	slices.SortFunc(entries, bytes.Compare) // bbolt shifts later entries on each out-of-order insert
	for _, entry := range entries {
		if err := index.Put(entry, appendChecksum(p.keys, entry, nil)); err != nil {
			return err
		}
	}
	return nil
}

// unindexKeys removes the events in r from the partition's key index, if it has one. It reads their keys from the log,
// so call it before trimming or erasing the events.
func (b *batch) unindexKeys(p *partition, log *bbolt.Bucket, r store.Range) error {
	if p.keys == nil {
		return nil
	}
	index, err := findBucket(b.tx, p.keys)
	if err != nil {
		return err
	}
	entries, err := p.listStoredKeys(log, r)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if err := index.Delete(entry); err != nil {
			return err
		}
	}
	return nil
}

func (s source) LocateKeys(ctx context.Context, partition int, lookup storequery.KeyLookup) (sequences []int64, err error) {
	p := s.partitions[partition]
	err = s.db.view(func(tx *bbolt.Tx) error {
		index, err := findBucket(tx, p.keys)
		if err != nil {
			return err
		}
		for _, key := range lookup.Keys {
			found, err := p.locateKey(index.Cursor(), key, &lookup)
			if err != nil {
				return err
			}
			sequences = append(sequences, found...)
		}
		return nil
	})
	if err != nil {
		return nil, cmp.Or(s.checkExists(), s.db.damageError(err, "the index by key of stream %q, partition %d", s.name, partition))
	}
	return sequences, ctx.Err()
}

// locateKey returns the sequence numbers of one key's events. It also verifies the checksums of the entries just before
// and after the matches, because a damaged entry could appear to belong to another key.
func (p *partition) locateKey(cursor *bbolt.Cursor, key string, lookup *storequery.KeyLookup) (sequences []int64, err error) {
	from := encodeKeyEntry(key, lookup.First)
	end := encodeKeyEntry(key, lookup.Last+1)
	var k, v []byte
	advance := cursor.Next
	if lookup.Descending {
		advance = cursor.Prev
		k, v, err = seekChecked(cursor, end)
		if k == nil {
			k, v = cursor.Last()
		}
	} else {
		k, _, err = seekChecked(cursor, from)
		if k == nil {
			k, v = cursor.Last()
		} else {
			k, v = cursor.Prev()
			if k == nil {
				k, v = cursor.First()
			}
		}
	}
	for step := 0; err == nil && k != nil && len(sequences) < lookup.Limit; step++ {
		if _, err := verifyChecksum(p.keys, k, v); err != nil {
			return nil, err
		}
		if bytes.Compare(k, from) >= 0 && bytes.Compare(k, end) < 0 {
			sequences = append(sequences, int64(binary.BigEndian.Uint64(k[len(k)-sequenceSize:])))
		} else if step > 0 {
			break
		}
		k, v = advance()
	}
	return sequences, err
}

func (s source) ReadEach(_ context.Context, partition int, sequences []int64) (events []rheo.Event, err error) {
	for _, sequence := range sequences {
		found, err := s.partitions[partition].readEvents(s.db, sequence, sequence)
		if err != nil {
			return nil, err
		}
		events = append(events, found...)
	}
	return events, nil
}
