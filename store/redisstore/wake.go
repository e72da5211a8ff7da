package redisstore

import (
	"context"
	"crypto/sha1" //nolint:gosec // scripts have no other hash
	"encoding/hex"
	"maps"
	"slices"
)

// Two repairs cut short the wait of the events with certain keys:
//
//	wakeKeys   a circuit breaker deferred ("held") a failing key's events, and the key has recovered
//	openKeys   fetches were skipping a rate-limited or paused key, and that block has been lifted
//
// Each script call does a bounded amount of work and reports where to continue. The scripts identify a key by its
// digest.

var (
	wakeKeysScript = loadScript("wake_keys")
	openKeysScript = loadScript("open_keys")
)

// keysInCall limits the event keys per script call, to avoid blocking the server.
const keysInCall = 1000

// wakeKeys makes the given keys' held events due. Its cost grows with those keys' events, and not with the rest of the
// backlog.
func (rs *redisStore) wakeKeys(ctx context.Context, g *group, keys []string) (count int64, err error) {
	const firstCursor, done = "1", "" // see wake_keys.lua
	steps := 0                        // the number of successful script calls
	for digests := range slices.Chunk(digestKeys(keys), keysInCall) {
		cursors := make(map[int]string) // partition → cursor, for the unfinished partitions
		for p := range g.keys {
			cursors[p] = firstCursor
		}
		for len(cursors) > 0 {
			partitions := slices.Sorted(maps.Keys(cursors))
			calls := make([]*call, len(partitions))
			for i, p := range partitions {
				calls[i] = newCall(wakeKeysScript, g.keys[p].all(), append([]any{g.name, rs.testTime(), cursors[p]}, digests...)...)
			}
			succeeded, err := rs.runOnGroup(ctx, mayChange, g, partitions, calls...)
			steps += succeeded
			if err != nil {
				return 0, errorAfter(steps, err)
			}
			for i, p := range partitions {
				var woken int64
				var cursor string
				if !scanReply(calls[i].reply, &woken, &cursor) {
					return 0, wakeKeysScript.unexpectedReply()
				}
				count += woken
				cursors[p] = cursor
				if cursor == done {
					delete(cursors, p)
				}
			}
			if count > 0 {
				rs.hubs.Stream(g.stream.name).Wake()
			}
		}
	}
	return count, nil
}

// openKeys implements [store.OpenKeys]. If keys is empty, it unblocks all keys.
func (rs *redisStore) openKeys(ctx context.Context, g *group, keys []string) (count int64, err error) {
	const done = -1 // the script returns this instead of the next offset
	defer rs.hubs.Stream(g.stream.name).Wake()
	pages := slices.Collect(slices.Chunk(digestKeys(keys), keysInCall))
	if len(keys) == 0 {
		pages = [][]any{nil} // one call without digests, which means all keys
	}
	for _, digests := range pages {
		for p := range g.keys {
			for offset := int64(0); offset != done; {
				c := newCall(openKeysScript, g.keys[p].all(), append([]any{rs.testTime(), offset}, digests...)...)
				if _, err := rs.runOnGroup(ctx, mayChange, g, []int{p}, c); err != nil {
					return 0, errorAfter(int(count), err)
				}
				var opened int64
				if !scanReply(c.reply, &opened, &offset) {
					return 0, openKeysScript.unexpectedReply()
				}
				count += opened
			}
		}
	}
	return count, nil
}

// digestKey must return the same digest as key_of in key_digest.lua.
func digestKey(key string) string {
	sum := sha1.Sum([]byte(key)) //nolint:gosec // it only finds a lane
	return hex.EncodeToString(sum[:8])
}

// digestKeys returns the keys' distinct digests, sorted, as script arguments.
func digestKeys(keys []string) (digests []any) {
	unique := make(map[string]bool)
	for _, key := range keys {
		unique[digestKey(key)] = true
	}
	for _, digest := range slices.Sorted(maps.Keys(unique)) {
		digests = append(digests, digest)
	}
	return digests
}
