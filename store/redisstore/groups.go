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
	"github.com/rheo-go/rheo/store/storekit"
)

// A group has a record in the stream's hash of groups, with its configuration, and a state in each partition, with its
// progress. This file reads the record and caches it, so that a fetch needs no round trip for it. A read can also write: see openGroup.
//
// The cache can be stale, because another process may have deleted the group or changed its filter. A call that must not miss that
// uses reloadGroup. Fetches use findGroup, and their script notices it; see identity.go.
//
// Records of all releases must stay readable, and a rewritten record must keep the fields that this release does not know.

var (
	createGroupScript = loadScript("create_group")
	keepAliveScript   = loadScript("keep_alive")
)

// group is a cached group. Only the record can change: it is as it was when the group was read.
type group struct {
	stream   *stream
	name     string
	identity string
	record   groupRecord
	filter   string // digest of the filter in the record
	where    []store.Predicate
	keys     []groupKeys // by partition
	fetches  *fetchMemory
}

// fetchMemory has what a process remembers of a group's fetches. It outlasts a reload of the group.
type fetchMemory struct {
	count      atomic.Uint64 // says at which partition the next fetch begins
	eventBytes atomic.Int64  // the highest mean size of the events in a page that the last selection has read
	partitions []partitionMemory
}

type partitionMemory struct {
	unreturned     storeparts.UnreturnedLeases
	postponedUntil atomic.Pointer[time.Time] // see unreachable.go
}

type groupName struct{ stream, group string }

// groupRecord is a group as Redis keeps it, in JSON.
type groupRecord struct {
	Config    settings.Group `json:"config"`
	Starts    []int64        `json:"starts"`     // the sequence after which the group began, by partition
	CreatedAt int64          `json:"created_at"` // in microseconds
	Ready     bool           `json:"ready"`      // whether the group exists in all partitions
	// Deletion names the deletion of the group, if one has begun; see deletion.go.
	Deletion string `json:"deletion,omitempty"`

	stored string // the JSON that the record was read from, unless that has the old form
}

// rewrite returns the record with the stored fields that this release does not know.
func (r groupRecord) rewrite() json.Marshaler { return rewritten[groupRecord]{r.stored, r} }

// oldGroupRecord has the fields of a groupRecord from before there was Config. Such a group read only some partitions.
type oldGroupRecord struct {
	Partitions  []int         `json:"partitions"`
	MaxAttempts int           `json:"max_attempts"`
	Ordering    rheo.Ordering `json:"ordering"`
}

// decodeGroupRecord reads the record of a group, in the present or the old form.
func (rs *redisStore) decodeGroupRecord(ctx context.Context, s *stream, encoded string) (record groupRecord, err error) {
	var old oldGroupRecord
	if err := errors.Join(json.Unmarshal([]byte(encoded), &record), json.Unmarshal([]byte(encoded), &old)); err != nil {
		return record, fmt.Errorf("%w: cannot read the group in the hash %s: %w", rheo.ErrRefused, rs.groupsKey(s.name), err)
	}
	if old.Partitions != nil {
		return rs.upgradeGroupRecord(ctx, s, record, old)
	}
	if len(record.Starts) != len(s.partitions) { // the group belongs to a later stream with this name
		rs.streams.CompareAndDelete(s.name, s)
		return record, storekit.ErrNoStream
	}
	record.stored = encoded
	return record, nil
}

// upgradeGroupRecord completes a record from its old fields. If it lacks a partition, the group reads the new events of that partition from now on.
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

// findGroup returns a group. It asks Redis only the first time.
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

// reloadGroup asks Redis for a group and its stream. It returns an error if the group has another ID than the caller relies on. The ID "" matches all.
func (rs *redisStore) reloadGroup(ctx context.Context, streamName, name, id string) (*group, error) {
	s, err := rs.loadStream(ctx, streamName, "")
	if err != nil {
		return nil, err
	}
	g, err := rs.loadGroup(ctx, s, name)
	if err != nil {
		return nil, err
	}
	return g, storekit.CheckGroupID(id, g.identity)
}

// loadGroup reads a group from Redis.
func (rs *redisStore) loadGroup(ctx context.Context, s *stream, name string) (*group, error) {
	record, encoded, err := rs.readGroup(ctx, s, name)
	if err != nil {
		return nil, err
	}
	return rs.openGroup(ctx, s, name, record, encoded)
}

// readGroup reads the record of a group. Encoded is its text.
func (rs *redisStore) readGroup(ctx context.Context, s *stream, name string) (record groupRecord, encoded string, err error) {
	encoded, err = rs.readField(ctx, rs.groupsKey(s.name), name)
	if err != nil {
		return record, "", err
	}
	if encoded == "" {
		if _, err := rs.readLast(ctx, s.parts()); err != nil {
			return record, "", err // the stream does not exist either
		}
		return record, "", storekit.ErrNoGroup
	}
	record, err = rs.decodeGroupRecord(ctx, s, encoded)
	return record, encoded, err
}

// openGroup returns the group of a record. If the process that created the group died before it was ready, openGroup completes
// it.
func (rs *redisStore) openGroup(ctx context.Context, s *stream, name string, record groupRecord, encoded string) (*group, error) {
	if record.Deletion != "" {
		return nil, storekit.ErrNoGroup
	}
	g := &group{stream: s, name: name, record: record, keys: make([]groupKeys, len(s.partitions))}
	g.fetches = &fetchMemory{partitions: make([]partitionMemory, len(g.keys))}
	g.identity = identityOf(record.CreatedAt)
	g.filter = digestFilter(&record.Config.Filter)
	var err error
	if g.where, err = record.Config.Filter.Predicates(); err != nil {
		return nil, err
	}
	g.fetches.count.Store(rand.Uint64N(1 << 32)) // so that processes which start together begin at different partitions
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

// completeGroup creates the group in each partition where it does not exist, and notes that it is ready.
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
		if errors.Is(err, storekit.ErrNoStream) { // it was deleted, and a new stream must not get this group
			_, _ = rs.replaceField(ctx, rs.groupsKey(g.stream.name), g.name, encoded, nil)
		}
		return err
	}
	g.record.Ready = true
	_, err := rs.replaceField(ctx, rs.groupsKey(g.stream.name), g.name, encoded, g.record.rewrite()) // or another process has done it
	return err
}

// groupArgs returns the arguments of the scripts that set the group to a position of a partition.
func (rs *redisStore) groupArgs(g *group, position int64) []any {
	c := &g.record.Config.GroupConfig
	return []any{
		g.name, formatInt(min(position, maxSequence)), formatAttempts(c), formatOrder(c), rs.testTime(),
	}
}

// openRecord is openGroup for a record that is not decoded yet.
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

// listGroups returns the names of all groups of a stream, sorted. It includes groups that are being deleted.
func (rs *redisStore) listGroups(ctx context.Context, s *stream) ([]string, error) {
	names, err := runReads(ctx, rs, func() ([]string, error) { return rs.client.HKeys(ctx, rs.groupsKey(s.name)).Result() })
	slices.Sort(names)
	return names, err
}
