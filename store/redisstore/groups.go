package redisstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
)

// A group's configuration is a record in the stream's hash of groups, and its progress is a separate hash in each
// partition. This file reads and caches the record, which saves each fetch a round trip. Note that reading a group can
// also write: see openGroup.
//
// The cache goes stale when another process deletes the group or changes its filter. Calls that can't tolerate that use
// reloadGroup. Fetches use findGroup, and rely on their script to detect a stale cache (see identity.go).
//
// Records from every release must stay readable, and rewriting a record must preserve fields that this release doesn't
// know.

var (
	createGroupScript = loadScript("create_group")
	keepAliveScript   = loadScript("keep_alive")
)

// group is a cached group. record is a snapshot, and may be stale.
type group struct {
	stream   *stream
	name     string
	identity string
	record   groupRecord
	filter   string // the digest of the record's filter
	where    []store.Predicate
	keys     []groupKeys // indexed by partition
	fetches  *fetchMemory
}

// fetchMemory is what a process remembers between a group's fetches. It survives reloading the group.
type fetchMemory struct {
	count      atomic.Uint64 // determines the next fetch's first partition
	eventBytes atomic.Int64  // the estimated size of an event, for sizing pages in select.go
	partitions []partitionMemory
}

type partitionMemory struct {
	unreturned     storeparts.UnreturnedLeases
	postponedUntil atomic.Pointer[time.Time] // see unreachable.go
}

type groupName struct{ stream, group string }

// groupRecord is a group's stored JSON.
type groupRecord struct {
	Config    settings.Group `json:"config"`
	Starts    []int64        `json:"starts"`     // for each partition, the sequence that the group started after
	CreatedAt int64          `json:"created_at"` // in microseconds
	Ready     bool           `json:"ready"`      // the group has been created in all partitions
	// Deletion is the deletion's name if the group is being deleted. See deletion.go.
	Deletion string `json:"deletion,omitempty"`

	stored string // the JSON that the record was read from; empty if that was an oldGroupRecord
}

// rewrite returns the record for storing, including any stored fields that this release doesn't know.
func (r groupRecord) rewrite() json.Marshaler { return rewritten[groupRecord]{r.stored, r} }

// oldGroupRecord has the fields that records used before Config existed. Such a group could read a subset of the
// partitions.
type oldGroupRecord struct {
	Partitions  []int         `json:"partitions"`
	MaxAttempts int           `json:"max_attempts"`
	Ordering    rheo.Ordering `json:"ordering"`
}

// decodeGroupRecord decodes a record in either the current or the old format.
func (rs *redisStore) decodeGroupRecord(ctx context.Context, s *stream, encoded string) (record groupRecord, err error) {
	var old oldGroupRecord
	if err := errors.Join(json.Unmarshal([]byte(encoded), &record), json.Unmarshal([]byte(encoded), &old)); err != nil {
		return record, fmt.Errorf("%w: cannot read the group in the hash %s: %w", rheo.ErrRefused, rs.groupsKey(s.name), err)
	}
	if old.Partitions != nil {
		return rs.upgradeGroupRecord(ctx, s, record, old)
	}
	if len(record.Starts) != len(s.partitions) { // the cached stream is stale: it was recreated with other partitions
		rs.streams.CompareAndDelete(s.name, s)
		return record, storeparts.ErrNoStream
	}
	record.stored = encoded
	return record, nil
}

// upgradeGroupRecord fills in a record from its old fields. In any partition that the group didn't read before, it
// starts at the current end.
func (rs *redisStore) upgradeGroupRecord(ctx context.Context, s *stream, record groupRecord, old oldGroupRecord) (groupRecord, error) {
	if len(old.Partitions) < len(s.partitions) {
		starts, err := rs.readLast(ctx, s.parts())
		if err != nil {
			return record, err
		}
		for i, p := range old.Partitions {
			starts[p] = record.Starts[i]
		}
		record.Starts = starts
		record.Ready = false
	}
	var err error
	record.Config, err = settings.DecodeGroup(string(rheo.JSON(rheo.GroupConfig{MaxAttempts: old.MaxAttempts, Ordering: old.Ordering})))
	return record, err
}

// findGroup returns a group from the cache, loading it if necessary.
func (rs *redisStore) findGroup(ctx context.Context, streamName, name string) (*group, error) {
	s, err := rs.findStream(ctx, streamName)
	if err != nil {
		return nil, err
	}
	if found, ok := rs.groups.Load(groupName{streamName, name}); ok && found.(*group).stream == s {
		return found.(*group), nil
	}
	return rs.reloadGroup(ctx, streamName, name, "")
}

// reloadGroup reads a group and its stream from Redis, bypassing the cache. If id isn't empty, it returns an error
// unless the group has that ID.
func (rs *redisStore) reloadGroup(ctx context.Context, streamName, name, id string) (*group, error) {
	s, err := rs.loadStream(ctx, streamName, "")
	if err != nil {
		return nil, err
	}
	g, err := rs.loadGroup(ctx, s, name)
	if err != nil {
		return nil, err
	}
	return g, storeparts.CheckGroupID(id, g.identity)
}

func (rs *redisStore) loadGroup(ctx context.Context, s *stream, name string) (*group, error) {
	record, encoded, err := rs.readGroup(ctx, s, name)
	if err != nil {
		return nil, err
	}
	return rs.openGroup(ctx, s, name, record, encoded)
}

// readGroup returns a group's record, both decoded and as stored.
func (rs *redisStore) readGroup(ctx context.Context, s *stream, name string) (record groupRecord, encoded string, err error) {
	encoded, err = rs.readField(ctx, rs.groupsKey(s.name), name)
	if err != nil {
		return record, "", err
	}
	if encoded == "" {
		if _, err := rs.readLast(ctx, s.parts()); err != nil {
			return record, "", err // for example, the stream doesn't exist either
		}
		return record, "", storeparts.ErrNoGroup
	}
	record, err = rs.decodeGroupRecord(ctx, s, encoded)
	return record, encoded, err
}

// openGroup builds and caches the group for a record. If the record isn't ready, for example because its creator died,
// openGroup finishes creating the group.
func (rs *redisStore) openGroup(ctx context.Context, s *stream, name string, record groupRecord, encoded string) (*group, error) {
	if record.Deletion != "" {
		return nil, storeparts.ErrNoGroup
	}
	g := &group{stream: s, name: name, record: record, keys: make([]groupKeys, len(s.partitions))}
	g.fetches = &fetchMemory{partitions: make([]partitionMemory, len(g.keys))}
	g.identity = identityOf(record.CreatedAt)
	g.filter = digestFilter(&record.Config.Filter)
	var err error
	if g.where, err = record.Config.Filter.Predicates(); err != nil {
		return nil, err
	}
	g.fetches.count.Store(rand.Uint64N(1 << 32)) // so that processes don't all start at the same partition
	if cached, ok := rs.groups.Load(groupName{s.name, name}); ok && len(cached.(*group).keys) == len(g.keys) {
		g.fetches = cached.(*group).fetches
	}
	for p := range g.keys {
		g.keys[p] = s.partitions[p].forGroup(name)
	}
	if !record.Ready {
		if err := rs.completeGroup(ctx, g, encoded); err != nil {
			return nil, err
		}
	}
	rs.groups.Store(groupName{s.name, name}, g)
	return g, nil
}

// completeGroup creates the group in every partition that lacks it, and marks the record as ready.
func (rs *redisStore) completeGroup(ctx context.Context, g *group, encoded string) error {
	calls := make([]*call, len(g.keys))
	for p := range calls {
		k := &g.keys[p]
		args := append(rs.groupArgs(g, g.record.Starts[p]), g.identity, g.filter, formatInt(time.UnixMicro(g.record.CreatedAt).UnixMilli()))
		args = append(args, formatLimits(&g.record.Config))
		calls[p] = newCall(createGroupScript, []string{k.meta, k.log, k.state}, args...)
	}
	if _, err := rs.runCalls(ctx, mayChange, calls...); err != nil {
		err = rs.explainLoss(ctx, g.stream, g.name, err)
		if errors.Is(err, storeparts.ErrNoStream) { // the stream was deleted, and a new one must not inherit this group
			_, _ = rs.replaceField(ctx, rs.groupsKey(g.stream.name), g.name, encoded, nil)
		}
		return err
	}
	g.record.Ready = true
	// Losing this swap is fine, because another process has then updated the record.
	_, err := rs.replaceField(ctx, rs.groupsKey(g.stream.name), g.name, encoded, g.record.rewrite())
	return err
}

// groupArgs returns the leading arguments that create_group.lua and seek_group.lua share.
func (rs *redisStore) groupArgs(g *group, position int64) []any {
	c := &g.record.Config.GroupConfig
	return []any{
		g.name, formatInt(min(position, maxSequence)), formatAttempts(c), formatOrder(c), rs.testTime(),
	}
}

func (rs *redisStore) openRecord(ctx context.Context, s *stream, name, encoded string) (*group, error) {
	record, err := rs.decodeGroupRecord(ctx, s, encoded)
	if err != nil {
		return nil, err
	}
	return rs.openGroup(ctx, s, name, record, encoded)
}

// KeepAlive implements [rheo.Store].
func (rs *redisStore) KeepAlive(ctx context.Context, groups []store.GroupName) error {
	if err := rs.beginCall(ctx); err != nil {
		return err
	}
	var items []scriptItem
	for _, name := range groups {
		g, err := rs.findGroup(ctx, name.Stream, name.Group)
		if errors.Is(err, rheo.ErrNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		items = append(items, scriptItem{slot: g.keys[0].base, keys: []string{g.keys[0].state}})
	}
	_, err := rs.runForEach(ctx, mayChange, keepAliveScript, items)
	return err
}

// listGroups returns the sorted names of a stream's groups, including those that are being deleted.
func (rs *redisStore) listGroups(ctx context.Context, s *stream) ([]string, error) {
	names, err := runReads(ctx, rs, func() ([]string, error) { return rs.client.HKeys(ctx, rs.groupsKey(s.name)).Result() })
	slices.Sort(names)
	return names, err
}
