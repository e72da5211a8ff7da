package filestore

import (
	"bytes"
	"context"
	"encoding/binary"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
	"go.etcd.io/bbolt"
)

// A search by time uses time marks, which record the oldest and newest timestamps in a range of events, to skip ranges
// that cannot match. This file computes, saves and reads the marks. docs/design/search.md explains the search itself.

// marksLetter starts the name of a partition's bucket of time marks, which is created with the first mark. A key is the
// mark's last and first sequence numbers, and the value is its two timestamps as varints. A damaged mark is treated as
// missing.
const marksLetter = 'm'

func (p *partition) marksBucket() []byte {
	return bucketName(marksLetter, p.stream.number, uint32(p.number))
}

func markKey(b store.Block) []byte { return append(sequenceKey(b.Last), sequenceKey(b.First)...) }

// OpenLog implements [rheo.Searcher].
func (s *Store) OpenLog(ctx context.Context, stream string) (rheo.SearchLog, error) {
	return s.backend.(rheo.Searcher).OpenLog(ctx, stream)
}

// OpenLog implements [rheo.Searcher].
func (f *fileStore) OpenLog(ctx context.Context, name string) (rheo.SearchLog, error) {
	l := searchLog{files: f, name: name}
	err := l.withStream(ctx, func(_ *directory, s *stream) error {
		l.identity = s.identity
		return nil
	})
	return l, err
}

// searchLog implements [rheo.SearchLog].
type searchLog struct {
	files    *fileStore
	name     string
	identity string // the stream's ID; if empty, any stream with this name will do
}

func (l searchLog) withStream(ctx context.Context, use func(*directory, *stream) error) error {
	d, err := l.files.beginCall(ctx)
	if err != nil {
		return err
	}
	defer l.files.endCall()
	s, err := d.findSameStream(l.name, l.identity)
	if err != nil {
		return err
	}
	return use(d, s)
}

func (l searchLog) StreamID() string { return l.identity }

// MeasuresCheaply returns false because saving marks takes a commit, which costs as much as an append.
func (l searchLog) MeasuresCheaply() bool { return false }

func (l searchLog) HasIndexFor(ctx context.Context, r store.QueryRequest) (hasIndex bool, err error) {
	plan := storequery.PlanQuery(r, 0)
	err = l.withStream(ctx, func(_ *directory, s *stream) error {
		hasIndex = s.config.Load().IndexKeys && plan.Keys() != nil
		return nil
	})
	return hasIndex, err
}

func (l searchLog) ReadMarks(ctx context.Context, blocks []store.Block) (marks []store.TimeMark, err error) {
	err = l.withStream(ctx, func(d *directory, s *stream) error {
		return d.db.view(func(tx *bbolt.Tx) error {
			for _, b := range blocks {
				p, err := s.findPartition(b.Partition)
				if err != nil {
					return err
				}
				if mark, ok := p.readMark(tx, b); ok {
					marks = append(marks, mark)
				}
			}
			return nil
		})
	})
	return marks, err
}

func (p *partition) readMark(tx *bbolt.Tx, b store.Block) (mark store.TimeMark, ok bool) {
	name := p.marksBucket()
	key := markKey(b)
	bucket := tx.Bucket(name)
	if bucket == nil {
		return mark, false
	}
	value, err := verifyChecksum(name, key, bucket.Get(key))
	f := fields{b: value}
	mark.Block = b
	mark.Oldest = f.readInt()
	mark.Newest = f.readInt()
	return mark, err == nil && f.checkEnd() == nil
}

func (l searchLog) MeasureMarks(ctx context.Context, blocks []store.Block) (marks []store.TimeMark, err error) {
	err = l.withStream(ctx, func(d *directory, s *stream) error {
		for _, b := range blocks {
			p, err := s.findPartition(b.Partition)
			if err != nil {
				return err
			}
			if b.Last > p.last.Load() {
				continue
			}
			mark, err := p.measureMark(d.db, b)
			if err != nil {
				return err
			}
			marks = append(marks, mark)
		}
		return nil
	})
	return marks, err
}

func (p *partition) measureMark(db *database, wanted store.Block) (store.TimeMark, error) {
	mark := store.EmptyMark(wanted)
	err := p.readBlocks(db, wanted.First, wanted.Last, false, func(b *block, from, to int64) (bool, error) {
		heads := fields{b: b.heads}
		for sequence := b.first; sequence <= to; sequence++ {
			headLength := heads.readUint()
			payloadLength := heads.readUint()
			head := heads.readBytes(headLength)
			if len(head) < timeSize {
				return false, errMalformed
			}
			if sequence >= from && (payloadLength > 0 || wanted.CountsErased()) {
				mark.Include(int64(binary.LittleEndian.Uint64(head)))
			}
		}
		return true, nil
	})
	return mark, err
}

func (l searchLog) SaveMarks(ctx context.Context, marks []store.TimeMark) error {
	return l.withStream(ctx, func(d *directory, s *stream) error {
		return d.committer.commit(ctx, 0, func(b *batch) error {
			if err := s.checkExists(); err != nil {
				return err
			}
			byPartition := storeparts.GroupMarks(marks)
			for _, p := range s.partitions {
				if len(byPartition[p.number]) == 0 {
					continue
				}
				b.changed = true
				if err := p.saveMarks(b.tx, byPartition[p.number]); err != nil {
					return b.failAll(err)
				}
			}
			return nil
		})
	})
}

func (p *partition) saveMarks(tx *bbolt.Tx, marks []store.TimeMark) error {
	name := p.marksBucket()
	bucket, err := tx.CreateBucketIfNotExists(name)
	if err != nil {
		return err
	}
	var trimmed [][]byte
	first := sequenceKey(p.first.Load())
	cursor := bucket.Cursor()
	for k, _ := cursor.First(); k != nil && bytes.Compare(k, first) < 0 && len(trimmed) < removalStep; k, _ = cursor.Next() {
		trimmed = append(trimmed, bytes.Clone(k))
	}
	for _, key := range trimmed {
		if err := bucket.Delete(key); err != nil {
			return err
		}
	}
	for _, m := range marks {
		if m.Last > p.last.Load() {
			continue
		}
		key := markKey(m.Block)
		value := binary.AppendVarint(binary.AppendVarint(nil, m.Oldest), m.Newest)
		if err := bucket.Put(key, appendChecksum(name, key, value)); err != nil {
			return err
		}
	}
	return nil
}
