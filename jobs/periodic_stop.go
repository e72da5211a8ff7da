package jobs

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"time"

	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/store"
)

// Other processes learn of a stop from one of the store's small records that belong to no group, as a timeline's do. The
// next occurrence can't carry the news: none is scheduled while one is falling due, and an erasure or a retry would
// change its row.
//
// A stop writes the record before it looks for scheduled events, and a repeating process reads the record after it has
// scheduled one. One of them therefore removes the next occurrence, however they interleave.

// stopLifetime is how long a process can stall and still learn of a stop. A healthy one reads the record every hour.
const stopLifetime = 30 * 24 * time.Hour

// StopRepeating ends the periodic jobs that [Table.Repeat] has registered with the name, whatever their keys, and removes their
// next occurrences. It works in any process, even one that runs no jobs, and ends them in all. An occurrence that is already
// due can still run. It is no error if no job has the name. After an error, call StopRepeating again.
//
// A later call of Repeat starts the job again, so make sure that your program leaves out that call when it restarts.
func (t *Table[X]) StopRepeating(ctx context.Context, name string) error {
	return wrapError("stop the periodic job "+name, t.queue.stopRepeating(ctx, name))
}

func (q *queue) stopRepeating(ctx context.Context, name string) error {
	own := q.byPriority[Normal]
	q.periodic.remove(name)
	if err := own.locateStop(name).write(ctx); err != nil {
		return err
	}
	sources, err := q.listSources(ctx)
	if err != nil {
		return err
	}
	for _, source := range sources {
		occurrences, err := source.ListOccurrences(ctx)
		if err != nil {
			return err
		}
		for _, o := range occurrences {
			if o.Name != name {
				continue
			}
			if _, err := own.stream.Client().Stream(source.Stream.Name).Cancel(ctx, o.Event.Key, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// stopRecord is where the store has the latest stop of a name. The record expires stopLifetime after that stop.
type stopRecord struct {
	keeper store.LimitKeeper
	id     int64
}

// locateStop needs the queue's own class. The record's ID can't change, because all releases have to agree on it.
func (c *class) locateStop(name string) stopRecord {
	sum := sha256.Sum256([]byte("periodic job\x00" + c.stream.Name() + "\x00" + name))
	return stopRecord{keeper: rheohook.Funcs.LimitKeeperOf(c.stream.Client()), id: int64(binary.BigEndian.Uint64(sum[:]) >> 1)}
}

// read returns the zero value if there is no record, and the time on the store's clock.
func (s stopRecord) read(ctx context.Context) (record store.LimitRecord, now time.Time, err error) {
	records, now, err := s.keeper.ReadLimits(ctx, store.ReadLimitsRequest{IDs: []int64{s.id}})
	if len(records) > 0 {
		record = records[0]
	}
	return record, now, err
}

// write doesn't mind losing the swap, because the winner has stopped the job too.
func (s stopRecord) write(ctx context.Context) error {
	old, now, err := s.read(ctx)
	if err != nil {
		return err
	}
	record := store.LimitRecord{ID: s.id, Version: 1 + rand.Int64N(math.MaxInt64), Expires: now.Add(stopLifetime).UnixMicro()}
	_, err = s.keeper.SwapLimits(ctx, store.LimitGroup{}, []store.LimitSwap{{LimitRecord: record, Replaces: old.Version}})
	return err
}

// stopWatch tells whether a job has been stopped since its call of Repeat.
type stopWatch struct {
	record       stopRecord
	registeredAt time.Time // by the local clock

	hasRead   bool
	version   int64 // of the record when it was first read
	isStopped bool
}

// check implements [storehook.StopCheck].
func (w *stopWatch) check(ctx context.Context) (bool, error) {
	age := time.Since(w.registeredAt) // before the call, whose latency could otherwise make an earlier stop count
	record, now, err := w.record.read(ctx)
	if err != nil {
		return false, err
	}
	if !w.hasRead {
		w.hasRead = true
		w.version = record.Version
		w.isStopped = time.UnixMicro(record.Expires).Add(-stopLifetime).After(now.Add(-age))
	}
	w.isStopped = w.isStopped || record.Version != 0 && record.Version != w.version
	return w.isStopped, nil
}
