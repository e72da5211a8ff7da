package pgstore

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/settings"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file creates, finds and describes streams. Statements name a stream by the ID of its row, and the process caches
// that ID by name. Another process may delete the stream and create it again. A statement then finds no row with the
// old ID, and withStream looks the name up once more.

// stream has what never changes of a stream, and what this process knows about its events.
type stream struct {
	id         int64
	name       string
	identity   string
	partitions int
	indexKeys  bool

	mover        *storekit.Mover // for calls that need the staged events in the log
	appends      *storekit.Combiner[*appendCall]
	largeAppends []*storekit.Combiner[*appendCall] // by partition
	appended     []atomic.Int64                    // see [delivery.Options]
	// checkDuplicatesFirst is the number of appends that look for duplicates before they write.
	checkDuplicatesFirst atomic.Int64
	nextKept             atomic.Pointer[place] // where removeKept continues
}

// EnsureStream implements [rheo.Store].
func (p *pgStore) EnsureStream(ctx context.Context, name string, wanted rheo.StreamConfig) error {
	if err := p.begin(ctx); err != nil {
		return err
	}
	if err := p.settings.Run(ctx); err != nil {
		return err
	}
	for {
		config, err := settings.NewStream(ctx, wanted)
		if err != nil {
			return err
		}
		var isNew bool
		var existing storedConfig
		var partitions int
		err = p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
			batch.Queue(p.sql("stream_create"), name, config.Partitions, config.Document(), p.clock.NowParameter(), storekit.RandomKey()).
				Exec(noteInserted(&isNew))
			batch.Queue(p.sql("confirm"), name)
			batch.Queue(p.sql("stream_find"), name).QueryRow(scanRow(&existing.found, &existing.id, &partitions, &existing.encoded, nil))
		})
		if err != nil || isNew {
			return err
		}
		if !existing.found {
			continue // somebody has deleted it at once, or the key was taken
		}
		stored, err := decodeStreamConfig(existing.encoded, partitions)
		if err != nil {
			return err
		}
		edited, err := stored.Ensure(ctx, wanted)
		if err != nil {
			return err
		}
		if done, err := p.changeConfig(ctx, p.sql("stream_change"), existing, edited.Document()); err != nil || done {
			return err
		}
	}
}

// decodeStreamConfig reads the configuration of a stream. Older versions have stored only the number of partitions.
func decodeStreamConfig(encoded []byte, partitions int) (settings.Stream, error) {
	config, err := settings.DecodeStream(string(encoded))
	config.Partitions = partitions
	return config, err
}

// findStream returns the stream. It asks the database only the first time.
func (p *pgStore) findStream(ctx context.Context, name string) (*stream, error) {
	if err := p.begin(ctx); err != nil {
		return nil, err
	}
	if cached, ok := p.streams.Load(name); ok {
		return cached.(*stream), nil
	}
	s := &stream{name: name}
	var found bool
	var encoded []byte
	var createdAt time.Time
	err := p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		batch.Queue(p.sql("stream_find"), name).QueryRow(scanRow(&found, &s.id, &s.partitions, &encoded, &createdAt))
	})
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, storekit.ErrNoStream
	}
	config, err := decodeStreamConfig(encoded, s.partitions)
	if err != nil {
		return nil, err
	}
	s.identity = storekit.Identity(createdAt, s.id)
	s.indexKeys = config.IndexKeys
	s.mover = p.newCallMover(s)
	s.appends = p.newCombiner(s)
	s.appended = make([]atomic.Int64, s.partitions)
	for range s.partitions {
		s.largeAppends = append(s.largeAppends, p.newCombiner(s))
	}
	cached, _ := p.streams.LoadOrStore(name, s)
	return cached.(*stream), nil
}

// findSameStream returns an error if the stream has another ID than the request relies on.
func (p *pgStore) findSameStream(ctx context.Context, name, id string) (s *stream, err error) {
	p.dropOtherStream(name, id)
	if s, err = p.findStream(ctx, name); err != nil {
		return nil, err
	}
	return s, storekit.CheckStreamID(id, s.identity)
}

// withStream calls use with the stream. If that was deleted, use must return the error of dropStream. It is then called
// once more, because there may be a new stream with the same name.
func (p *pgStore) withStream(ctx context.Context, name string, use func(*stream) error) error {
	for try := 1; ; try++ {
		s, err := p.findStream(ctx, name)
		if err != nil {
			return err
		}
		if err := use(s); try > 1 || !errors.Is(err, storekit.ErrNoStream) {
			return err
		}
	}
}

// dropOtherStream removes a stream from the cache if it has another ID.
func (p *pgStore) dropOtherStream(name, id string) {
	if cached, ok := p.streams.Load(name); ok && storekit.CheckStreamID(id, cached.(*stream).identity) != nil {
		p.streams.CompareAndDelete(name, cached)
	}
}

// dropStream removes a stream from the cache that the database no longer has, for example because you have restored a backup.
func (p *pgStore) dropStream(s *stream) error {
	p.streams.CompareAndDelete(s.name, s)
	p.forgetGroupsOf(s.name)
	return storekit.ErrNoStream
}

// forgetGroupsOf frees what the store has cached beside a stream that is gone.
func (p *pgStore) forgetGroupsOf(stream string) {
	p.groups.DeleteFunc(func(key any) bool { return key.(groupKey).stream == stream })
	p.traffic.Delete(stream)
}

// Streams implements [rheo.Store].
func (p *pgStore) Streams(ctx context.Context, names ...string) (infos []rheo.StreamInfo, err error) {
	if err := p.begin(ctx); err != nil {
		return nil, err
	}
	var staged []string
	read := func() error {
		err := p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
			batch.Queue(p.sql("streams"), names).Query(readStreamInfos(&infos, &staged))
		})
		for i := range infos {
			p.dropOtherStream(infos[i].Name, infos[i].ID)
		}
		return err
	}
	if err := read(); err != nil || len(staged) == 0 {
		return infos, err
	}
	if err := p.moveStagedOf(ctx, staged); err != nil {
		return nil, err
	}
	err = read()
	return infos, err
}

// readStreamInfos returns a function that reads the description of a stream from each row. It adds the names of streams
// with staged events to the list staged.
func readStreamInfos(infos *[]rheo.StreamInfo, staged *[]string) func(pgx.Rows) error {
	*infos = nil
	*staged = nil
	return func(rows pgx.Rows) error {
		var info rheo.StreamInfo
		var id int64
		var config []byte
		var hasStaged bool
		_, err := pgx.ForEachRow(rows, []any{&id, &info.Name, &config, &info.CreatedAt, &info.First, &info.Last, &hasStaged}, func() error {
			info.CreatedAt = info.CreatedAt.UTC()
			info.ID = storekit.Identity(info.CreatedAt, id)
			info.Events = 0
			for partition, last := range info.Last {
				info.Events += last - info.First[partition] + 1
			}
			stored, err := decodeStreamConfig(config, len(info.Last))
			stored.Describe(&info)
			*infos = append(*infos, info)
			info.First = nil
			info.Last = nil
			if hasStaged {
				*staged = append(*staged, info.Name)
			}
			return err
		})
		return err
	}
}

// checkPartitions returns an error if the stream lacks one of the partitions. Then the caller means an earlier stream with the same name.
func (s *stream) checkPartitions(partitions []int) error {
	for _, partition := range partitions {
		if partition >= s.partitions {
			return storekit.ErrNoStream
		}
	}
	return nil
}
