package pgstore

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/settings"
)

// Statements refer to a stream by its row's ID, which the process caches by name. If another process deletes and
// recreates the stream, a statement finds no row with the cached ID, and withStream looks the name up again.

// stream is the process's cached view of a stream.
type stream struct {
	id         int64
	name       string
	identity   string
	partitions int
	indexKeys  bool

	mover        *storeparts.Mover // moves events from users' transactions into the log
	appends      *storeparts.Combiner[*appendCall]
	largeAppends []*storeparts.Combiner[*appendCall] // by partition
	// checkDuplicatesFirst counts down the upcoming appends that should check for duplicates before writing.
	checkDuplicatesFirst atomic.Int64
	nextKept             atomic.Pointer[position] // where removeKept continues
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
			batch.Queue(p.sql("stream_create"), name, config.Partitions, config.Document(), p.clock.NowParameter(), storeparts.RandomKey()).
				Exec(noteInserted(&isNew))
			batch.Queue(p.sql("confirm"), name)
			batch.Queue(p.sql("stream_find"), name).QueryRow(scanRow(&existing.found, &existing.id, &partitions, &existing.encoded, nil))
		})
		if err != nil || isNew {
			return err
		}
		if !existing.found {
			continue // the stream was just deleted, or the random ID was already taken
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

// decodeStreamConfig decodes a stream's JSON settings. The number of partitions is passed separately, because it is the
// only setting that older versions stored.
func decodeStreamConfig(encoded []byte, partitions int) (settings.Stream, error) {
	config, err := settings.DecodeStream(string(encoded))
	config.Partitions = partitions
	return config, err
}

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
		return nil, storeparts.ErrNoStream
	}
	config, err := decodeStreamConfig(encoded, s.partitions)
	if err != nil {
		return nil, err
	}
	s.identity = storeparts.Identity(createdAt, s.id)
	s.indexKeys = config.IndexKeys
	s.mover = p.newCallMover(s)
	s.appends = p.newCombiner(s)
	for range s.partitions {
		s.largeAppends = append(s.largeAppends, p.newCombiner(s))
	}
	cached, _ := p.streams.LoadOrStore(name, s)
	return cached.(*stream), nil
}

// findSameStream is like findStream, but fails if the stream's ID isn't the one that the caller expects.
func (p *pgStore) findSameStream(ctx context.Context, name, id string) (s *stream, err error) {
	p.dropOtherStream(name, id)
	if s, err = p.findStream(ctx, name); err != nil {
		return nil, err
	}
	return s, storeparts.CheckStreamID(id, s.identity)
}

// withStream calls use with the stream. If use finds that the stream was deleted, it must return the error from
// dropStream. withStream then retries once, because a new stream may have the same name.
func (p *pgStore) withStream(ctx context.Context, name string, use func(*stream) error) error {
	for try := 1; ; try++ {
		s, err := p.findStream(ctx, name)
		if err != nil {
			return err
		}
		if err := use(s); try > 1 || !errors.Is(err, storeparts.ErrNoStream) {
			return err
		}
	}
}

// dropOtherStream evicts the cached stream if its ID differs from id.
func (p *pgStore) dropOtherStream(name, id string) {
	if cached, ok := p.streams.Load(name); ok && storeparts.CheckStreamID(id, cached.(*stream).identity) != nil {
		p.streams.CompareAndDelete(name, cached)
	}
}

// dropStream evicts a stream that the database no longer has, for example after a restore, and returns ErrNoStream.
func (p *pgStore) dropStream(s *stream) error {
	p.streams.CompareAndDelete(s.name, s)
	p.forgetGroupsOf(s.name)
	return storeparts.ErrNoStream
}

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
			batch.Queue(p.sql("lookups_begin"))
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

// readStreamInfos returns a callback that collects the rows of streams.sql in *infos. *staged gets the streams with
// committed events that aren't in the log yet.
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
			info.ID = storeparts.Identity(info.CreatedAt, id)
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

// checkPartitions returns ErrNoStream if a partition is out of range, because the caller must then mean an earlier
// stream with the same name.
func (s *stream) checkPartitions(partitions []int) error {
	for _, partition := range partitions {
		if partition >= s.partitions {
			return storeparts.ErrNoStream
		}
	}
	return nil
}
