package redisstore

import (
	"strconv"
	"strings"
)

// This file names the Redis keys. For the prefix "rheo", the stream "orders" and the group "mailer", they include:
//
//	rheo:streams                  the records of all streams
//	rheo:{orders}:groups          the records of the stream's groups
//	rheo:{orders:0}:log           the events of partition 0
//	rheo:{orders:0}:g:mailer      the group's progress in partition 0
//	rheo:{orders:0}:dead:mailer   the group's dead letters in partition 0
//
// The names are stored, so they must not change. If you add a key, also delete it in deletion.go. That file names its
// own temporary keys.

// escapeName escapes the characters that would act as separators or cluster hash tags in a key.
var escapeName = strings.NewReplacer("%", "%25", "{", "%7B", "}", "%7D", ":", "%3A").Replace

// streamsKey names the hash of stream name → streamRecord.
func (rs *redisStore) streamsKey() string { return rs.options.Prefix + ":streams" }

// deletionsKey names the hash of streams whose deletion may be incomplete.
func (rs *redisStore) deletionsKey() string { return rs.options.Prefix + ":deletions" }

// groupsKey names a stream's hash of group name → groupRecord.
func (rs *redisStore) groupsKey(stream string) string {
	return rs.streamBase(stream) + "groups"
}

// streamBase returns the prefix of a stream's keys that don't belong to any partition.
func (rs *redisStore) streamBase(stream string) string {
	return rs.options.Prefix + ":{" + escapeName(stream) + "}:"
}

// partitionKeys are one partition's keys. They share a hash tag with the keys of the partition's groups, so that a
// script can use them all together in a cluster.
type partitionKeys struct {
	base      string
	meta      string    // hash: the last sequence and other metadata (prelude.lua)
	log       string    // stream: the events
	late      string    // sorted set: batches of out-of-order IDs (append.lua)
	idIndex   string    // hash: ID → sequence (id_index.lua)
	ids       [2]string // hashes: ID → sequence, for Options.IdempotencyWindow
	foreign   string    // stream: entries that other programs added to the log
	erased    string    // sorted set: the tombstones of erased events, by sequence
	erasedIDs string    // hash: an erased event's ID → sequence
	byKey     string    // sorted set: the key index (key_index.lua)
}

func (rs *redisStore) partitionKeys(stream string, partition int) partitionKeys {
	base := rs.options.Prefix + ":{" + escapeName(stream) + ":" + strconv.Itoa(partition) + "}:"
	return partitionKeys{
		base: base, meta: base + "meta", log: base + "log", late: base + "late", ids: [2]string{base + "ids:0", base + "ids:1"},
		foreign: base + "foreign", erased: base + "erased", erasedIDs: base + "erased:ids", byKey: base + "bykey", idIndex: base + "ids",
	}
}

// withGroups returns the KEYS for trim.lua and erase.lua, which need the keys of every group (see all_groups.lua).
func (p *partitionKeys) withGroups(names []string) []string {
	keys := []string{p.meta, p.log, p.erased, p.erasedIDs, p.byKey, p.idIndex, p.late}
	for _, name := range names {
		group := p.forGroup(name)
		keys = append(keys, group.own()...)
	}
	return keys
}

// groupKeys are a group's keys in one partition.
type groupKeys struct {
	*partitionKeys
	state   string // hash: progress and settings (group_state.lua)
	reasons string // hash: sequence → an unfinished event's last error
	dead    string // sorted set: dead letters by sequence
	batches string // hash: a fetch's token → the range of new events that it leased (settle.lua)
	strikes string // hash: sequence → crash count and circuit breaker mark (strikes.lua)
	keys    string // hash: key digest → recently leased sequences; last_leased in fetch_keys_stored.lua
	// The index that queues waiting events by key (lanes.lua).
	parked, lanes, turns string
}

func (p *partitionKeys) forGroup(group string) groupKeys {
	name := escapeName(group)
	return groupKeys{
		partitionKeys: p,
		state:         p.base + "g:" + name,
		reasons:       p.base + "why:" + name,
		dead:          p.base + "dead:" + name,
		batches:       p.base + "whole:" + name,
		strikes:       p.base + "strikes:" + name,
		keys:          p.base + "keys:" + name,
		parked:        p.base + "parked:" + name,
		lanes:         p.base + "lanes:" + name,
		turns:         p.base + "turns:" + name,
	}
}

func (g *groupKeys) all() []string { return append([]string{g.meta, g.log}, g.own()...) }

// own returns the group's own keys, without the partition's. group_keys.lua and fetch_state.lua depend on this order.
func (g *groupKeys) own() []string {
	return []string{g.state, g.reasons, g.dead, g.batches, g.strikes, g.keys, g.parked, g.lanes, g.turns}
}

// maxSequence is the limit up to which a Lua number represents every integer exactly.
const maxSequence = 1 << 53

// heartbeatsKey names the hash for heartbeats.lua.
func (rs *redisStore) heartbeatsKey() string { return rs.options.Prefix + ":heartbeats" }

// limitKeys returns a group's keys for limits.lua. They only exist in the first partition.
func (p *partitionKeys) limitKeys(group string) []string {
	name := escapeName(group)
	return []string{p.base + "limits:" + name, p.base + "expiries:" + name}
}

// limitKeysOfNoGroup returns the keys for limit records that don't belong to a group. Their hash tag can't collide with
// any stream's.
func (rs *redisStore) limitKeysOfNoGroup() []string {
	base := rs.options.Prefix + ":{:records}:"
	return []string{base + "limits", base + "expiries"}
}

// timeMarksKey names the sorted set that speeds up searches by time (read_marks.lua). Earlier releases left this key
// behind when they deleted a stream, so the name includes the stream's ID to keep a new stream from inheriting it.
func (s *stream) timeMarksKey(partition int) string {
	return s.partitions[partition].base + "times:" + s.identity
}

func (p *partitionKeys) scheduled() string       { return p.base + "scheduled" }
func (p *partitionKeys) scheduledByTime() string { return p.base + "scheduled:due" }
