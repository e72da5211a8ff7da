package redisstore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/settings"
	"github.com/rheo-go/rheo/store/storekit"
)

// A stream has a record in the hash of all streams, with its configuration, and a set of keys for each partition.
//
// This file creates, reads and describes streams. A process caches each record, so that an append needs only one round
// trip.
//
// identity.go explains how it notices that a cached stream was deleted and created again.

var (
	checkServerScript     = loadScript("check_server")
	createPartitionScript = loadScript("create_partition")
)

// stream is a cached stream. Config and deletion are as they were when it was read, and can be stale.
type stream struct {
	name       string
	identity   string
	createdAt  time.Time
	partitions []partitionKeys
	lasts      []atomic.Int64 // the last sequence of each partition, as a fetch has seen it
	config     settings.Stream
	deletion   string // if not empty, the stream is being deleted, and this names the deletion
}

// streamRecord has the store's own fields of a stream. Redis keeps them in one JSON object with the settings.
type streamRecord struct {
	CreatedAt int64  `json:"created_at"` // in microseconds
	Deletion  string `json:"deletion,omitempty"`
}

// record returns what Redis keeps of the stream.
func (s *stream) record() json.Marshaler {
	return rewritten[streamRecord]{s.config.Document(), streamRecord{s.createdAt.UnixMicro(), s.deletion}}
}

// EnsureStream implements [rheo.Store]. A new stream is registered after its partitions were created, so that a registered stream
// is always complete.
func (rs *redisStore) EnsureStream(ctx context.Context, name string, wanted rheo.StreamConfig) error {
	if err := rs.beginCall(ctx); err != nil {
		return err
	}
	if err := rs.settings.Run(ctx); err != nil {
		return err
	}
	for { // until no other process changes the record meanwhile
		var isNew bool
		encoded, err := rs.readField(ctx, rs.streamsKey(), name)
		if err == nil && encoded == "" {
			encoded, isNew, err = rs.createStream(ctx, name, wanted)
		}
		if err != nil || isNew {
			return err
		}
		existing, err := rs.decodeStream(name, encoded)
		if err != nil {
			return err
		}
		if existing.deletion != "" {
			if err := rs.completeDeletion(ctx, existing); err != nil {
				return err
			}
			continue
		}
		existing.config, err = existing.config.Ensure(ctx, wanted)
		if err != nil || existing.config.Document() == encoded {
			return err
		}
		swapped, err := rs.replaceField(ctx, rs.streamsKey(), name, encoded, existing.record())
		if err != nil {
			return err
		}
		if swapped {
			return rs.fenceTrims(ctx, existing)
		}
	}
}

// createStream creates a stream and returns its record. If another process was faster, that is the record of the other process.
func (rs *redisStore) createStream(ctx context.Context, name string, wanted rheo.StreamConfig) (encoded string, isNew bool, err error) {
	config, err := settings.NewStream(ctx, wanted)
	if err != nil {
		return "", false, err
	}
	now, err := rs.readTime(ctx)
	if err != nil {
		return "", false, err
	}
	calls := make([]*call, config.Partitions)
	for p := range calls {
		keys := rs.partitionKeys(name, p)
		calls[p] = newCall(createPartitionScript, []string{keys.meta, keys.log, keys.byKey}, rs.testTime(), config.IndexKeys, identityOf(now.UnixMicro()))
	}
	if _, err := rs.runCalls(ctx, mayChange, calls...); err != nil {
		return "", false, err
	}
	rs.streams.Delete(name) // Redis may have lost an earlier stream with this name
	created := stream{config: config, createdAt: now}
	return rs.addField(ctx, rs.streamsKey(), name, created.record())
}

func (rs *redisStore) decodeStream(name, encoded string) (*stream, error) {
	var record streamRecord
	if err := json.Unmarshal([]byte(encoded), &record); err != nil {
		return nil, fmt.Errorf("%w: cannot read the stream in the hash %s: %w", rheo.ErrRefused, rs.streamsKey(), err)
	}
	config, err := settings.DecodeStream(encoded)
	if err != nil {
		return nil, err
	}
	s := &stream{
		name: name, config: config, createdAt: time.UnixMicro(record.CreatedAt).UTC(), deletion: record.Deletion,
		identity: identityOf(record.CreatedAt), partitions: make([]partitionKeys, config.Partitions), lasts: make([]atomic.Int64, config.Partitions),
	}
	for p := range s.partitions {
		s.partitions[p] = rs.partitionKeys(name, p)
	}
	return s, nil
}

// readStream reads a stream from Redis. Encoded is its record.
func (rs *redisStore) readStream(ctx context.Context, name string) (s *stream, encoded string, err error) {
	encoded, err = rs.readField(ctx, rs.streamsKey(), name)
	if err != nil {
		return nil, "", err
	}
	if encoded == "" {
		return nil, "", storekit.ErrNoStream
	}
	s, err = rs.decodeStream(name, encoded)
	return s, encoded, err
}

// findStream returns a stream. It asks Redis only the first time.
func (rs *redisStore) findStream(ctx context.Context, name string) (*stream, error) {
	if err := rs.beginCall(ctx); err != nil {
		return nil, err
	}
	if found, ok := rs.streams.Load(name); ok {
		return found.(*stream), nil
	}
	return rs.loadStream(ctx, name, "")
}

// loadStream asks Redis for a stream, and caches it. It returns an error if the stream has another ID than the caller relies on. The ID "" matches all.
// The result can be the cached stream, with a stale config. readStream returns the present one.
func (rs *redisStore) loadStream(ctx context.Context, name, id string) (*stream, error) {
	if err := rs.beginCall(ctx); err != nil {
		return nil, err
	}
	s, _, err := rs.readStream(ctx, name)
	if err == nil && s.deletion != "" {
		err = storekit.ErrNoStream
	}
	_, isCached := rs.streams.Load(name)
	if isCached && errors.Is(err, storekit.ErrNoStream) {
		rs.forgetStream(name)
	}
	if err != nil {
		return nil, err
	}
	return rs.cacheStream(s), storekit.CheckStreamID(id, s.identity)
}

// forgetStream frees what this process knows about a stream that is gone.
func (rs *redisStore) forgetStream(name string) {
	rs.streams.Delete(name)
	rs.groups.DeleteFunc(func(key any) bool { return key.(groupName).stream == name })
	rs.listener.forgetUnwatched(name)
}

// cacheStream returns the cached stream if it is the same, because cached groups point to it.
func (rs *redisStore) cacheStream(s *stream) *stream {
	entry, _ := rs.streams.LoadOrStore(s.name, s)
	cached := entry.(*stream)
	if cached.identity == s.identity {
		return cached
	}
	rs.streams.Store(s.name, s)
	return s
}

// Streams implements [rheo.Store].
func (rs *redisStore) Streams(ctx context.Context, names ...string) ([]rheo.StreamInfo, error) {
	if err := rs.beginCall(ctx); err != nil {
		return nil, err
	}
	for {
		streams, err := rs.readStreams(ctx, names)
		if err != nil {
			return nil, err
		}
		infos, err := rs.describeStreams(ctx, streams...)
		if !errors.Is(err, rheo.ErrNotFound) { // if it is, somebody has just deleted one of the streams
			return infos, err
		}
	}
}

// readStreams reads the named streams, or all if there are no names, sorted by name. It leaves out names that do not exist.
func (rs *redisStore) readStreams(ctx context.Context, names []string) (streams []*stream, err error) {
	records, err := rs.readFields(ctx, rs.streamsKey(), names)
	if err != nil {
		return nil, err
	}
	for name, encoded := range records {
		s, err := rs.decodeStream(name, encoded)
		if err != nil {
			return nil, err
		}
		if s.deletion == "" {
			rs.cacheStream(s)
			streams = append(streams, s)
		}
	}
	slices.SortFunc(streams, func(a, b *stream) int { return cmp.Compare(a.name, b.name) })
	return streams, nil
}

// describeStreams reads where all partitions begin and end in one round trip.
func (rs *redisStore) describeStreams(ctx context.Context, streams ...*stream) ([]rheo.StreamInfo, error) {
	var parts []part
	for _, s := range streams {
		parts = append(parts, s.parts()...)
	}
	ends, err := rs.readEnds(ctx, parts)
	if err != nil {
		return nil, err
	}
	infos := make([]rheo.StreamInfo, len(streams))
	for i, s := range streams {
		info := rheo.StreamInfo{Name: s.name, CreatedAt: s.createdAt, ID: s.identity}
		s.config.Describe(&info)
		for _, e := range ends[:len(s.partitions)] {
			info.First = append(info.First, e.first)
			info.Last = append(info.Last, e.last)
			info.Events += e.last - e.first + 1
		}
		infos[i] = info
		ends = ends[len(s.partitions):]
	}
	return infos, nil
}
