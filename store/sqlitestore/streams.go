package sqlitestore

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/settings"
)

// This file creates, finds and describes streams, and defines an event's primary key, the place column. Every partition
// in the database has a unique log number, which forms the key's upper bits, and the sequence forms the lower 40. Event
// 7 of log 3 thus has the key 3<<40 + 7, and a partition's events are stored together and in order.

// stream is a snapshot of a stream's row. Its partitions have consecutive log numbers starting at firstLog, which no
// other stream reuses unless the database is restored or emptied.
type stream struct {
	id        int64
	name      string
	config    settings.Stream // may be stale, except for Partitions and IndexKeys
	firstLog  int64
	createdAt time.Time

	groups   sync.Map    // name → *group, for the groups that this process has used
	outdated atomic.Bool // the cached stream must be reread, because it was deleted or recreated
}

const (
	sequenceBits = 40
	maxSequence  = 1<<sequenceBits - 1
	maxLogs      = 1 << (62 - sequenceBits)
)

func (s *stream) identity() string { return storeparts.Identity(s.createdAt, s.id) }

func (s *stream) logOf(partition int) int64 { return s.firstLog + int64(partition) }

// placeOf returns an event's primary key.
func (s *stream) placeOf(partition int, sequence int64) int64 {
	return s.logOf(partition)<<sequenceBits | min(sequence, maxSequence)
}

// splitPlace is the inverse of placeOf.
func (s *stream) splitPlace(place int64) (partition int, sequence int64) {
	return int(place>>sequenceBits - s.firstLog), place & maxSequence
}

// EnsureStream implements [rheo.Store].
func (s *sqliteStore) EnsureStream(ctx context.Context, name string, wanted rheo.StreamConfig) error {
	catalog, err := s.loadCatalog(ctx)
	if err != nil {
		return err
	}
	if err := s.settings.Run(ctx); err != nil {
		return err
	}
	defer catalog.streams.Delete(name)
	existing, err := findStream(ctx, s.session, name)
	if err != nil {
		return err
	}
	// Avoid the write lock if the settings are unchanged.
	if existing != nil {
		edited, err := existing.config.Ensure(ctx, wanted)
		if err != nil || edited.Document() == existing.config.Document() {
			return err
		}
	}
	// The settings need the values of ctx, which txCtx lacks.
	return s.write(ctx, func(txCtx context.Context, tx *transaction) error {
		existing, err := findStream(txCtx, tx.session, name)
		if err != nil {
			return err
		}
		if existing == nil {
			config, err := settings.NewStream(ctx, wanted)
			if err != nil {
				return err
			}
			return insertStream(txCtx, tx, &stream{name: name, config: config, createdAt: s.now()})
		}
		edited, err := existing.config.Ensure(ctx, wanted)
		if err != nil {
			return err
		}
		_, err = tx.write(txCtx, "configure-stream", edited.Document(), existing.id)
		return err
	})
}

func insertStream(ctx context.Context, tx *transaction, s *stream) error {
	if _, err := tx.queryRow(ctx, "next-log", []any{&s.firstLog}); err != nil {
		return err
	}
	if s.logOf(s.config.Partitions) > maxLogs {
		return fmt.Errorf("%w: the streams of this database have %d partitions; with %d more they would exceed the limit of %d",
			rheo.ErrRefused, s.firstLog-1, s.config.Partitions, maxLogs)
	}
	tx.changes++
	_, err := tx.queryRow(ctx, "create-stream", []any{&s.id},
		s.name, s.config.Document(), s.config.Partitions, s.firstLog, s.createdAt.UnixMicro())
	if err != nil {
		return err
	}
	for p := range s.config.Partitions {
		if _, err := tx.write(ctx, "create-partition", s.logOf(p), s.id, p); err != nil {
			return err
		}
	}
	return nil
}

// findStream returns nil if there is no stream with this name.
func findStream(ctx context.Context, from *session, name string) (*stream, error) {
	found, err := readStreams(ctx, from, "stream", name)
	if err != nil || len(found) == 0 {
		return nil, err
	}
	return found[0], nil
}

func readStreams(ctx context.Context, from *session, statement string, args ...any) ([]*stream, error) {
	var all []*stream
	var id, firstLog, createdAt int64
	var name, config string
	var partitions int
	err := from.queryRows(ctx, statement, []any{&id, &name, &config, &partitions, &firstLog, &createdAt}, func() (err error) {
		s := &stream{id: id, name: name, firstLog: firstLog, createdAt: time.UnixMicro(createdAt).UTC()}
		s.config, err = settings.DecodeStream(config)
		if err != nil {
			return fmt.Errorf("stream %q: %w", name, err)
		}
		s.config.Partitions = partitions // streams created by older releases have no config
		all = append(all, s)
		return nil
	}, args...)
	return all, err
}

// readStream reads a stream from the database, bypassing the cache.
func (s *sqliteStore) readStream(ctx context.Context, name string) (*stream, error) {
	if _, err := s.loadCatalog(ctx); err != nil {
		return nil, err
	}
	found, err := findStream(ctx, s.session, name)
	if err == nil && found == nil {
		err = storeparts.ErrNoStream
	}
	return found, err
}

// readSameStream is like readStream, but fails if the stream's ID isn't the one that the request expects.
func (s *sqliteStore) readSameStream(ctx context.Context, name, id string) (*stream, error) {
	found, err := s.readStream(ctx, name)
	if err != nil {
		return nil, err
	}
	return found, storeparts.CheckStreamID(id, found.identity())
}

// stream returns a stream, from the cache if possible. If it has since been deleted, the caller finds out when its
// transaction loads a partition or a group's progress.
func (s *sqliteStore) stream(ctx context.Context, name string) (*stream, error) {
	catalog, err := s.loadCatalog(ctx)
	if err != nil {
		return nil, err
	}
	if known, ok := catalog.streams.Load(name); ok && !known.(*stream).outdated.Load() {
		return known.(*stream), nil
	}
	found, err := s.readStream(ctx, name)
	if err != nil {
		return nil, err
	}
	catalog.streams.Store(name, found)
	return found, nil
}

// Streams implements [rheo.Store].
func (s *sqliteStore) Streams(ctx context.Context, names ...string) ([]rheo.StreamInfo, error) {
	if _, err := s.loadCatalog(ctx); err != nil {
		return nil, err
	}
	statement := "streams"
	var args []any
	if len(names) > 0 {
		statement = "named-streams"
		args = []any{string(rheo.JSON(names))}
	}
	streams, err := readStreams(ctx, s.session, statement, args...)
	if err != nil {
		return nil, err
	}
	return describeStreams(ctx, s.session, streams)
}

// readNamed reads the named rows in sorted order, or every row if names is empty. The arguments one and all name the
// statements for these two cases.
func readNamed[T any](names []string, read func(statement string, args ...any) ([]T, error), all, one string) ([]T, error) {
	if len(names) == 0 {
		return read(all)
	}
	var found []T
	for _, name := range slices.Sorted(slices.Values(names)) {
		rows, err := read(one, name)
		if err != nil {
			return nil, err
		}
		found = append(found, rows...)
	}
	return found, nil
}

// describeStreams takes one statement, and leaves out the streams that have just been deleted.
func describeStreams(ctx context.Context, from *session, streams []*stream) ([]rheo.StreamInfo, error) {
	var infos []rheo.StreamInfo
	var ids []int64
	for _, s := range streams {
		info := rheo.StreamInfo{Name: s.name, CreatedAt: s.createdAt, ID: s.identity()}
		s.config.Describe(&info)
		infos = append(infos, info)
		ids = append(ids, s.id)
	}
	if len(ids) == 0 {
		return nil, nil
	}
	var index int
	var p partition
	err := from.queryRows(ctx, "partitions-of-streams", []any{&index, &p.first, &p.last}, func() error {
		info := &infos[index]
		info.First = append(info.First, p.first)
		info.Last = append(info.Last, p.last)
		info.Events += p.last - p.first + 1
		return nil
	}, string(rheo.JSON(ids)))
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(infos, func(info rheo.StreamInfo) bool { return len(info.Last) == 0 }), nil
}

// readPartitions returns nothing if the stream was deleted.
func (s *stream) readPartitions(ctx context.Context, from *session) ([]partition, error) {
	all := make([]partition, 0, s.config.Partitions)
	var log int64
	var p partition
	err := from.queryRows(ctx, "partitions", []any{&log, &p.first, &p.last}, func() error {
		all = append(all, p)
		return nil
	}, s.id)
	return all, err
}
