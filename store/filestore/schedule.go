package filestore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"go.etcd.io/bbolt"
)

// A scheduled event waits outside the log until it is due. Each stream has two buckets for these events: one sorted by
// time, for finding the next one due, and one by key and name, for replacing or cancelling an event. A single commit
// removes a due event from both buckets and appends it to the log, so it is appended exactly once.

// schedule holds a stream's two buckets of scheduled events. They are created with the stream's first scheduled event.
type schedule struct {
	byTime, byName         *bbolt.Bucket
	timeBucket, nameBucket []byte
}

func (s *stream) openSchedule(tx *bbolt.Tx) (sc schedule, err error) {
	sc.timeBucket = bucketName(timesLetter, s.number, 0)
	sc.nameBucket = bucketName(namesLetter, s.number, 0)
	sc.byTime = tx.Bucket(sc.timeBucket)
	sc.byName = tx.Bucket(sc.nameBucket)
	if (sc.byTime == nil) != (sc.byName == nil) {
		return schedule{}, errMissing
	}
	return sc, nil
}

func timeKey(at time.Time, version string) []byte {
	return append(binary.BigEndian.AppendUint64(nil, uint64(max(0, at.UnixMicro()))), version...)
}

func nameKey(e *rheo.ScheduledEvent) []byte { return append(appendString(nil, e.Key), e.Name...) }

// find looks for the scheduled event with e's key and name, and returns its key in byTime, or nil. Unless version is
// empty, the event must also have that version.
func (sc *schedule) find(e *rheo.ScheduledEvent, version string) ([]byte, error) {
	if sc.byName == nil {
		return nil, nil
	}
	name := nameKey(e)
	v := sc.byName.Get(name)
	if v == nil {
		return nil, nil
	}
	key, err := verifyChecksum(sc.nameBucket, name, v)
	if err != nil || !bytes.HasSuffix(key, []byte(version)) {
		return nil, err
	}
	return bytes.Clone(key), nil
}

func (sc *schedule) put(e *rheo.ScheduledEvent) error {
	old, err := sc.find(e, "")
	if err == nil && old != nil {
		err = deleteCounted(sc.byTime, old)
	}
	if err != nil {
		return err
	}
	name := nameKey(e)
	key := timeKey(e.At, e.Version)
	return errors.Join(
		sc.byName.Put(name, appendChecksum(sc.nameBucket, name, bytes.Clone(key))),
		putCounted(sc.byTime, key, appendChecksum(sc.timeBucket, key, encodeScheduled(e))))
}

func (sc *schedule) remove(e *rheo.ScheduledEvent, key []byte) error {
	return errors.Join(deleteCounted(sc.byTime, key), sc.byName.Delete(nameKey(e)))
}

func encodeScheduled(e *rheo.ScheduledEvent) []byte {
	v := make([]byte, 0, 64+len(e.ID)+len(e.Name)+len(e.Key)+len(e.Type)+len(e.Payload))
	v = binary.AppendVarint(binary.AppendUvarint(v, uint64(e.Partition)), e.Timestamp.UnixMicro())
	v = appendString(appendString(appendString(appendString(v, e.ID), e.Name), e.Key), e.Type)
	v = binary.AppendUvarint(v, uint64(len(e.Metadata)))
	for name, value := range e.Metadata {
		v = appendString(appendString(v, name), value)
	}
	return append(v, e.Payload...)
}

func (sc *schedule) decode(key, checksummed []byte) (e rheo.ScheduledEvent, err error) {
	v, err := verifyChecksum(sc.timeBucket, key, checksummed)
	if err != nil {
		return e, err
	}
	const timeSize = 8
	f := fields{b: v}
	e.At = timeOf(int64(binary.BigEndian.Uint64(key)))
	e.Version = string(key[timeSize:])
	e.Partition = int(f.readUint())
	e.Timestamp = timeOf(f.readInt())
	e.ID = f.string()
	e.Name = f.string()
	e.Key = f.string()
	e.Type = f.string()
	if n := f.readUint(); n > 0 {
		for e.Metadata = make(map[string]string); n > 0 && !f.bad; n-- {
			name := f.string()
			e.Metadata[name] = f.string()
		}
	}
	e.Payload = bytes.Clone(f.b)
	if f.bad {
		return e, errMalformed
	}
	return e, nil
}

// withStream calls do with the named stream, between beginCall and endCall. Unless partitions is 0, the stream must
// have that many partitions.
func (f *fileStore) withStream(ctx context.Context, name string, partitions int, do func(*directory, *stream) error) error {
	d, err := f.beginCall(ctx)
	if err != nil {
		return err
	}
	defer f.endCall()
	s, err := d.findStream(name)
	if err == nil {
		err = storeparts.CheckPartitions(partitions, len(s.partitions))
	}
	if err != nil {
		return err
	}
	return do(d, s)
}

func (d *directory) viewSchedule(s *stream, read func(*schedule) error) error {
	err := d.db.view(func(tx *bbolt.Tx) error {
		sc, err := s.openSchedule(tx)
		if err != nil || sc.byTime == nil {
			return err
		}
		return read(&sc)
	})
	if err == nil {
		return nil
	}
	if deleted := s.checkExists(); deleted != nil {
		return deleted // not damage: the stream was deleted during the call
	}
	return d.db.damageError(err, "the scheduled events of stream %q", s.name)
}

func (b *batch) changeSchedule(s *stream, change func(*schedule) error) error {
	if err := s.checkExists(); err != nil {
		return err
	}
	sc, err := s.openSchedule(b.tx)
	if err == nil {
		err = change(&sc)
	}
	if err != nil {
		return b.failAll(err)
	}
	return nil
}

// Schedule implements [rheo.Scheduler].
func (f *fileStore) Schedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) error {
	size := 0
	for i := range events {
		size += storeparts.ScheduledBytes(&events[i])
	}
	return f.withStream(ctx, r.Stream, r.Partitions, func(d *directory, s *stream) error {
		return d.committer.commit(ctx, size, func(b *batch) error {
			return b.changeSchedule(s, func(sc *schedule) (err error) {
				b.changed = true
				sc.byTime, err = b.tx.CreateBucketIfNotExists(sc.timeBucket)
				if err == nil {
					sc.byName, err = b.tx.CreateBucketIfNotExists(sc.nameBucket)
				}
				for i := 0; i < len(events) && err == nil; i++ {
					err = sc.put(&events[i])
				}
				return err
			})
		})
	})
}

// Unschedule implements [rheo.Scheduler].
func (f *fileStore) Unschedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) (ids []string, err error) {
	unschedule := func(sc *schedule, e *rheo.ScheduledEvent) error {
		key, err := sc.find(e, e.Version)
		if key == nil {
			return err
		}
		waiting, err := sc.decode(key, sc.byTime.Get(key))
		ids = append(ids, waiting.ID)
		return errors.Join(err, sc.remove(e, key))
	}
	err = f.withStream(ctx, r.Stream, r.Partitions, func(d *directory, s *stream) error {
		return d.committer.commit(ctx, 0, func(b *batch) error {
			return b.changeSchedule(s, func(sc *schedule) (err error) {
				for i := 0; i < len(events) && err == nil; i++ {
					err = unschedule(sc, &events[i])
				}
				b.changed = b.changed || len(ids) > 0
				return err
			})
		})
	})
	if err != nil {
		return nil, err
	}
	return ids, nil
}

// AppendScheduled implements [rheo.Scheduler]. Like Append, it prepares the events before the commit, and starts over
// if another call has changed them in the meantime.
func (f *fileStore) AppendScheduled(ctx context.Context, name string, events []rheo.ScheduledEvent) (n int, err error) {
	err = f.withStream(ctx, name, 0, func(d *directory, s *stream) error {
		for {
			var waiting []*rheo.ScheduledEvent
			a := &appendCall{stream: s}
			err := d.viewSchedule(s, func(sc *schedule) error {
				for i := range events {
					if key, err := sc.find(&events[i], events[i].Version); err != nil {
						return err
					} else if key != nil {
						waiting = append(waiting, &events[i])
						a.events = append(a.events, events[i].Event)
					}
				}
				return nil
			})
			if err != nil || len(waiting) == 0 {
				return err
			}
			err = a.prepareParts(d.db)
			if err == nil {
				err = d.committer.commit(ctx, a.size, func(b *batch) error { return b.stageScheduled(a, waiting) })
			}
			if err == nil {
				n = len(waiting)
			}
			if !errors.Is(err, errStoredMeanwhile) {
				return err
			}
		}
	})
	return n, err
}

// stageScheduled appends the events to the log and removes them from the schedule. It returns errStoredMeanwhile if any
// of them is no longer scheduled, so that the caller starts over.
func (b *batch) stageScheduled(a *appendCall, events []*rheo.ScheduledEvent) error {
	var refusal error
	err := b.changeSchedule(a.stream, func(sc *schedule) (err error) {
		keys := make([][]byte, len(events))
		for i, e := range events {
			keys[i], err = sc.find(e, e.Version)
			if keys[i] == nil {
				refusal = errStoredMeanwhile
				return err
			}
		}
		refusal = a.stageEvents(b)
		if refusal != nil {
			return nil //nolint:nilerr // nothing has changed, so the other calls of the batch go on
		}
		b.changed = true
		for i := 0; i < len(events) && err == nil; i++ {
			err = sc.remove(events[i], keys[i])
		}
		return err
	})
	if err != nil {
		return err
	}
	return refusal
}

// Scheduled implements [rheo.Scheduler].
func (f *fileStore) Scheduled(ctx context.Context, r store.ScheduledRequest) ([]rheo.ScheduledEvent, error) {
	page := storeparts.ScheduledPage{Request: r}
	err := f.withStream(ctx, r.Stream, 0, func(d *directory, s *stream) error {
		return d.viewSchedule(s, func(sc *schedule) error {
			cursor := sc.byTime.Cursor()
			k, v, err := seekChecked(cursor, timeKey(r.AfterTime, r.AfterVersion+"\x00"))
			for ; k != nil; k, v = cursor.Next() {
				if e, err := sc.decode(k, v); err != nil || !page.Add(e) {
					return err
				}
			}
			return err
		})
	})
	return page.Events, err
}

// NextScheduled implements [rheo.Scheduler].
func (f *fileStore) NextScheduled(ctx context.Context, streams []string) (next map[string]time.Time, now time.Time, err error) {
	next = make(map[string]time.Time)
	for _, name := range streams {
		first, err := f.Scheduled(ctx, store.ScheduledRequest{Stream: name, Until: time.UnixMicro(1 << 62), Limit: 1})
		if err != nil && !errors.Is(err, rheo.ErrNotFound) {
			return nil, time.Time{}, err
		}
		if len(first) > 0 {
			next[name] = first[0].At
		}
	}
	return next, f.clock.Now().UTC().Truncate(time.Microsecond), nil
}

// CountScheduled implements [rheo.Scheduler].
func (f *fileStore) CountScheduled(ctx context.Context, name string) (n int64, err error) {
	err = f.withStream(ctx, name, 0, func(d *directory, s *stream) error {
		return d.viewSchedule(s, func(sc *schedule) error {
			n = int64(sc.byTime.Sequence())
			return nil
		})
	})
	return n, err
}

// FindIDs implements [rheo.Scheduler].
func (f *fileStore) FindIDs(ctx context.Context, name string, ids map[int][]string) (found []rheo.Event, err error) {
	err = f.withStream(ctx, name, 0, func(d *directory, s *stream) error {
		for _, p := range s.partitions {
			sequences, _, err := p.findStoredIDs(d.db, ids[p.number])
			for i := 0; i < len(sequences) && err == nil; i++ {
				if sequences[i] > 0 {
					var events []rheo.Event
					events, err = p.readEvents(d.db, sequences[i], sequences[i])
					found = append(found, events...)
				}
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	return found, err
}
