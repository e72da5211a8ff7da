package redisstore

import (
	"strconv"
	"strings"
)

// This file has the names of the keys in Redis. With the prefix "rheo", the stream "orders" and its group "mailer",
// some of them are:
//
//	rheo:streams                  the records of all streams
//	rheo:{orders}:groups          the records of the stream's groups
//	rheo:{orders:0}:log           the events of partition 0
//	rheo:{orders:0}:g:mailer      the progress of the group in partition 0
//	rheo:{orders:0}:dead:mailer   its dead letters there
//
// The names are stored, so they must not change. A new key also needs its line in deletion.go,
// which names its own temporary keys.

// escapeName makes a name usable as a part of a key: it replaces the characters that separate parts or have a meaning in a
// cluster.
var escapeName = strings.NewReplacer("%", "%25", "{", "%7B", "}", "%7D", ":", "%3A").Replace

// streamsKey is the key of a hash with all streams: name → streamRecord.
func (rs *redisStore) streamsKey() string { return rs.options.Prefix + ":streams" }

// deletionsKey is the key of a hash with the names of streams whose deletion may not be complete.
func (rs *redisStore) deletionsKey() string { return rs.options.Prefix + ":deletions" }

// groupsKey is the key of a hash with all groups of a stream: name → groupRecord.
func (rs *redisStore) groupsKey(stream string) string {
	return rs.streamBase(stream) + "groups"
}

// streamBase returns the beginning of the keys of a stream that do not belong to a partition.
func (rs *redisStore) streamBase(stream string) string {
	return rs.options.Prefix + ":{" + escapeName(stream) + "}:"
}

// partitionKeys are the keys of one partition. The part in braces puts them, and those of its groups, into the same slot of a
// cluster, so that one script can use them together.
type partitionKeys struct {
	base      string
	meta      string    // hash: last sequence and other metadata
	log       string    // stream of all events
	late      string    // sorted set: late batches of IDs
	ids       [2]string // hashes: ID → sequence
	foreign   string    // stream of entries that others had added to the log
	erased    string    // sorted set: what is left of erased events, by sequence
	erasedIDs string    // hash: ID of an erased event → sequence
	byKey     string    // sorted set: the index by key; key_index.lua explains it
}

func (rs *redisStore) partitionKeys(stream string, partition int) partitionKeys {
	base := rs.options.Prefix + ":{" + escapeName(stream) + ":" + strconv.Itoa(partition) + "}:"
	return partitionKeys{
		base: base, meta: base + "meta", log: base + "log", late: base + "late", ids: [2]string{base + "ids:0", base + "ids:1"},
		foreign: base + "foreign", erased: base + "erased", erasedIDs: base + "erased:ids", byKey: base + "bykey",
	}
}

// withGroups returns the keys that scripts need which remove events: all_groups.lua explains it.
func (p *partitionKeys) withGroups(names []string) []string {
	keys := []string{p.meta, p.log, p.erased, p.erasedIDs, p.byKey}
	for _, name := range names {
		group := p.forGroup(name)
		keys = append(keys, group.own()...)
	}
	return keys
}

// groupKeys are the keys of a group in one partition.
type groupKeys struct {
	*partitionKeys
	state   string // hash: position and other progress; group_state.lua lists the fields
	reasons string // hash: sequence → error of the last attempt, for events that are not finished
	dead    string // sorted set: dead letters by sequence
	batches string // hash: token → first and last sequence of an untouched batch; settle.lua explains it
	strikes string // hash: sequence → strikes, and the mark of a held event; strikes.lua explains them
	keys    string // scripts call it last_leased. Hash: key → sequences of the events that were leased last with it; fetch_keys_stored.lua explains it
	// These find the events that are parked; lanes.lua explains them.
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

// own returns the keys that belong to the group alone. group_keys.lua and fetch_state.lua read them in this order.
func (g *groupKeys) own() []string {
	return []string{g.state, g.reasons, g.dead, g.batches, g.strikes, g.keys, g.parked, g.lanes, g.turns}
}

// maxSequence is the largest sequence that a number in a Lua script represents exactly.
const maxSequence = 1 << 53

// heartbeatsKey is the key of the hash that heartbeats.lua explains.
func (rs *redisStore) heartbeatsKey() string { return rs.options.Prefix + ":heartbeats" }

// limitKeys returns the keys that limits.lua explains. Only those of the first partition exist.
func (p *partitionKeys) limitKeys(group string) []string {
	name := escapeName(group)
	return []string{p.base + "limits:" + name, p.base + "expiries:" + name}
}

// limitKeysOfNoGroup returns keys whose hash tag no stream can have.
func (rs *redisStore) limitKeysOfNoGroup() []string {
	base := rs.options.Prefix + ":{:records}:"
	return []string{base + "limits", base + "expiries"}
}

// timeMarksKey is the key of a sorted set; read_marks.lua explains it. An earlier release leaves it behind when it deletes the stream. So it
// has the ID of the stream, and no new stream finds it.
func (s *stream) timeMarksKey(partition int) string {
	return s.partitions[partition].base + "times:" + s.identity
}

func (p *partitionKeys) scheduled() string       { return p.base + "scheduled" }
func (p *partitionKeys) scheduledByTime() string { return p.base + "scheduled:due" }
