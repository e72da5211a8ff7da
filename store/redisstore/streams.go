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
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/settings"
)

// A stream consists of a record with its configuration, in the hash of all streams, and a set of keys for each
// partition. This file creates, reads and describes streams.
//
// Each process caches the records, so that an append takes only one round trip. identity.go explains how a process
// notices that a cached stream was deleted and recreated.

var (
	checkServerScript     = loadScript("check_server")
	createPartitionScript = loadScript("create_partition")
)

// stream is a cached stream. config and deletion are snapshots, and may be stale.
type stream struct {
	name       string
	identity   string
	createdAt  time.Time
	partitions []partitionKeys
	lasts      []atomic.Int64 // each partition's last sequence, as last seen by a fetch
	config     settings.Stream
	deletion   string // the deletion's name if the stream is being deleted; see deletion.go
}

// streamRecord holds the store's own fields, which share one JSON object with the stream's settings.
type streamRecord struct {
	CreatedAt int64  `json:"created_at"` // in microseconds
	Deletion  string `json:"deletion,omitempty"`
}

// record returns the stream's stored JSON.
func (s *stream) record() json.Marshaler {
	return rewritten[streamRecord]{s.config.Document(), streamRecord{s.createdAt.UnixMicro(), s.deletion}}
}

// EnsureStream implements [rheo.Store]. A new stream is registered only after its partitions have been created, so a
// registered stream is always complete.
func (rs *redisStore) EnsureStream(ctx context.Context, name string, wanted rheo.StreamConfig) error {
	if err := rs.beginCall(ctx); err != nil {
		return err
	}
	if err := rs.settings.Run(ctx); err != nil {
		return err
	}
	for { // retry if another process changes the record concurrently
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
		if err != nil {
			return err
		}
		rs.completeIDIndex(ctx, existing)
		if existing.config.Document() == encoded {
			return nil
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

// createStream creates a stream and returns its record. If another process got there first, it returns that process's
// record.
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
	rs.streams.Delete(name) // the cache may hold an earlier stream that Redis has lost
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

// readStream reads a stream from Redis without using the cache, and also returns its stored record.
func (rs *redisStore) readStream(ctx context.Context, name string) (s *stream, encoded string, err error) {
	encoded, err = rs.readField(ctx, rs.streamsKey(), name)
	if err != nil {
		return nil, "", err
	}
	if encoded == "" {
		return nil, "", storeparts.ErrNoStream
	}
	s, err = rs.decodeStream(name, encoded)
	return s, encoded, err
}

// findStream returns a stream from the cache, loading it if necessary.
func (rs *redisStore) findStream(ctx context.Context, name string) (*stream, error) {
	if err := rs.beginCall(ctx); err != nil {
		return nil, err
	}
	if found, ok := rs.streams.Load(name); ok {
		return found.(*stream), nil
	}
	return rs.loadStream(ctx, name, "")
}

// loadStream reads a stream from Redis and caches it. If id isn't empty, it returns an error unless the stream has that
// ID. If the same stream is already cached, the result is the cached value, whose config may be stale. Use readStream
// for the current config.
func (rs *redisStore) loadStream(ctx context.Context, name, id string) (*stream, error) {
	if err := rs.beginCall(ctx); err != nil {
		return nil, err
	}
	s, _, err := rs.readStream(ctx, name)
	if err == nil && s.deletion != "" {
		err = storeparts.ErrNoStream
	}
	_, isCached := rs.streams.Load(name)
	if isCached && errors.Is(err, storeparts.ErrNoStream) {
		rs.forgetStream(name)
	}
	if err != nil {
		return nil, err
	}
	return rs.cacheStream(s), storeparts.CheckStreamID(id, s.identity)
}

func (rs *redisStore) forgetStream(name string) {
	rs.streams.Delete(name)
	rs.groups.DeleteFunc(func(key any) bool { return key.(groupName).stream == name })
	rs.listener.forgetUnwatched(name)
}

// cacheStream caches s and returns it. If a stream with the same ID is already cached, it keeps and returns that one
// instead, because cached groups point to it.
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
		if !errors.Is(err, rheo.ErrNotFound) { // ErrNotFound means that a stream was just deleted, so list them again
			return infos, err
		}
	}
}

// readStreams returns the named streams that exist, or all streams if names is empty, sorted by name.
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

// describeStreams needs one round trip for any number of streams.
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
