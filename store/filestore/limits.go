package filestore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"time"

	"go.etcd.io/bbolt"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
	"github.com/rheo-go/rheo/store/storekit"
)

// A rate or a throttle must outlast a restart, so the database keeps what has been used of it. This file reads these
// records, and replaces one only if it still has the version that the caller has read. The caller does the arithmetic;
// see [store.LimitKeeper].

// limitsBucket has the records of [store.LimitKeeper]. It exists from the first record on. A key has the number of the group, one of the letters
// below, and numbers that end with the ID of the record.
var limitsBucket = []byte("limits")

const (
	limitByID     = 'i' // the value has the record
	limitByExpiry = 'e' // when it expires; the value is empty
)

// noGroup is the number for the records of the zero [store.LimitGroup].
const noGroup = math.MaxUint32

func limitKey(group uint32, index byte, numbers ...int64) []byte {
	key := append(binary.BigEndian.AppendUint32(nil, group), index)
	for _, n := range numbers {
		key = binary.BigEndian.AppendUint64(key, uint64(n))
	}
	return key
}

// groupLimits has the records of one group in a transaction. Its bucket is nil if no group has had a record.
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

// listLatest returns the IDs of the records that expire last.
func (l groupLimits) listLatest(limit int) (ids []int64) {
	if l.bucket == nil {
		return nil
	}
	cursor := l.bucket.Cursor()
	if k, _ := cursor.Seek(limitKey(l.group, limitByID)); k == nil { // the group has no records, because these follow their index
		return nil
	}
	prefix := limitKey(l.group, limitByExpiry)
	for k, _ := cursor.Prev(); bytes.HasPrefix(k, prefix) && len(ids) < limit; k, _ = cursor.Prev() {
		ids = append(ids, lastOfRowKey(k))
	}
	return ids
}

// listExpired returns the IDs of records that have expired.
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

// swap reports whether it has stored the record.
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
	return g, storekit.CheckGroupID(name.GroupID, g.identity)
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

// changeLimits calls change in a commit.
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
