package filestore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"time"

	"go.etcd.io/bbolt"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
)

// Rate limits and throttles must survive a restart, so their usage is stored in the database. This file only reads the
// records and replaces them by compare-and-swap, while the caller does the arithmetic; see [store.LimitKeeper].

// limitsBucket holds the records of [store.LimitKeeper], and is created with the first record. A key consists of the
// group's number, one of the letters below, and the fields listed beside that letter.
var limitsBucket = []byte("limits")

const (
	limitByID     = 'i' // record ID; the value is the record
	limitByExpiry = 'e' // expiry time and record ID; an index entry with an empty value
)

// noGroup is the group number for records that belong to no group (the zero [store.LimitGroup]).
const noGroup = math.MaxUint32

func limitKey(group uint32, index byte, numbers ...int64) []byte {
	key := append(binary.BigEndian.AppendUint32(nil, group), index)
	for _, n := range numbers {
		key = binary.BigEndian.AppendUint64(key, uint64(n))
	}
	return key
}

// groupLimits accesses one group's records within a transaction. bucket is nil if limitsBucket does not exist yet.
type groupLimits struct {
	bucket *bbolt.Bucket
	group  uint32
}

func (l groupLimits) find(id int64) (r store.LimitRecord, found bool, err error) {
	key := limitKey(l.group, limitByID, id)
	if l.bucket == nil || l.bucket.Get(key) == nil {
		return r, false, nil
	}
	v, err := verifyChecksum(limitsBucket, key, l.bucket.Get(key))
	if err != nil {
		return r, false, err
	}
	f := fields{b: v}
	r.ID = id
	r.Version = int64(f.readUint())
	r.Expires = int64(f.readUint())
	r.Value = f.string()
	return r, true, f.checkEnd()
}

func (l groupLimits) findAll(ids []int64) (records []store.LimitRecord, err error) {
	for _, id := range ids {
		record, found, err := l.find(id)
		if err != nil {
			return nil, err
		}
		if found {
			records = append(records, record)
		}
	}
	return records, nil
}

func (l groupLimits) listLatest(limit int) (ids []int64) {
	if l.bucket == nil {
		return nil
	}
	cursor := l.bucket.Cursor()
	// The group's expiry index sorts directly before its records, so seek to the records and walk backwards. If the
	// seek finds no key at all, the group has no records.
	if k, _ := cursor.Seek(limitKey(l.group, limitByID)); k == nil {
		return nil
	}
	prefix := limitKey(l.group, limitByExpiry)
	for k, _ := cursor.Prev(); bytes.HasPrefix(k, prefix) && len(ids) < limit; k, _ = cursor.Prev() {
		ids = append(ids, lastOfRowKey(k))
	}
	return ids
}

func (l groupLimits) listExpired(now int64, limit int) (ids []int64) {
	if l.bucket == nil {
		return nil
	}
	cursor := l.bucket.Cursor()
	end := limitKey(l.group, limitByExpiry, now+1)
	for k, _ := cursor.Seek(limitKey(l.group, limitByExpiry)); k != nil && bytes.Compare(k, end) < 0 && len(ids) < limit; k, _ = cursor.Next() {
		ids = append(ids, lastOfRowKey(k))
	}
	return ids
}

func (l groupLimits) put(r *store.LimitRecord) error {
	key := limitKey(l.group, limitByID, r.ID)
	expiry := limitKey(l.group, limitByExpiry, r.Expires, r.ID)
	v := binary.AppendUvarint(nil, uint64(r.Version))
	v = binary.AppendUvarint(v, uint64(r.Expires))
	v = appendString(v, r.Value)
	return errors.Join(l.bucket.Put(key, appendChecksum(limitsBucket, key, v)), l.bucket.Put(expiry, appendChecksum(limitsBucket, expiry, nil)))
}

func (l groupLimits) remove(r *store.LimitRecord) error {
	return errors.Join(l.bucket.Delete(limitKey(l.group, limitByID, r.ID)), l.bucket.Delete(limitKey(l.group, limitByExpiry, r.Expires, r.ID)))
}

func (l groupLimits) swap(s *store.LimitSwap) (bool, error) {
	old, found, err := l.find(s.ID)
	if err != nil || found && old.Version != s.Replaces {
		return false, err
	}
	if found {
		if err := l.remove(&old); err != nil {
			return false, err
		}
	}
	return true, l.put(&s.LimitRecord)
}

func (d *directory) findLimitGroup(name store.LimitGroup) (*group, error) {
	if name == (store.LimitGroup{}) {
		return &group{number: noGroup, stream: new(stream)}, nil
	}
	g, err := d.findGroup(name.Stream, name.Group)
	if err != nil {
		return nil, err
	}
	return g, storeparts.CheckGroupID(name.GroupID, g.identity)
}

// ReadLimits implements [store.LimitKeeper].
func (f *fileStore) ReadLimits(ctx context.Context, r store.ReadLimitsRequest) (records []store.LimitRecord, now time.Time, err error) {
	d, err := f.beginCall(ctx)
	if err != nil {
		return nil, now, err
	}
	defer f.endCall()
	g, err := d.findLimitGroup(r.LimitGroup)
	if err != nil {
		return nil, now, err
	}
	err = d.db.view(func(tx *bbolt.Tx) (err error) {
		limits := groupLimits{tx.Bucket(limitsBucket), g.number}
		ids := r.IDs
		if len(ids) == 0 {
			ids = limits.listLatest(r.Latest)
		}
		records, err = limits.findAll(ids)
		return err
	})
	if err != nil {
		return nil, now, d.db.damageError(err, "the limits of group %q", g.name)
	}
	return records, d.currentTime(), nil
}

func (f *fileStore) changeLimits(ctx context.Context, name store.LimitGroup, change func(*batch, groupLimits) error) error {
	d, err := f.beginCall(ctx)
	if err != nil {
		return err
	}
	defer f.endCall()
	g, err := d.findLimitGroup(name)
	if err != nil {
		return err
	}
	return d.committer.commit(ctx, 0, func(b *batch) error {
		if err := g.checkExists(); err != nil {
			return err
		}
		if err := change(b, groupLimits{b.tx.Bucket(limitsBucket), g.number}); err != nil {
			return b.failAll(err)
		}
		return nil
	})
}

// SwapLimits implements [store.LimitKeeper].
func (f *fileStore) SwapLimits(ctx context.Context, name store.LimitGroup, swaps []store.LimitSwap) ([]bool, error) {
	stored := make([]bool, len(swaps))
	err := f.changeLimits(ctx, name, func(b *batch, limits groupLimits) (err error) {
		limits.bucket, err = b.tx.CreateBucketIfNotExists(limitsBucket)
		for i := 0; i < len(swaps) && err == nil; i++ {
			stored[i], err = limits.swap(&swaps[i])
			b.changed = b.changed || stored[i]
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return stored, nil
}

// RemoveLimits implements [store.LimitKeeper].
func (f *fileStore) RemoveLimits(ctx context.Context, name store.LimitGroup, limit int) (int, error) {
	var expired []store.LimitRecord
	err := f.changeLimits(ctx, name, func(b *batch, limits groupLimits) (err error) {
		expired, err = limits.findAll(limits.listExpired(b.dir.currentTime().UnixMicro(), limit))
		for i := 0; i < len(expired) && err == nil; i++ {
			b.changed = true
			err = limits.remove(&expired[i])
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	return len(expired), nil
}

// AnnounceLimits implements [store.LimitKeeper].
func (f *fileStore) AnnounceLimits(ctx context.Context, name store.LimitGroup, a store.Announcement) error {
	return f.editGroup(ctx, name.Stream, name.Group, settings.AnnounceLimits(a))
}
