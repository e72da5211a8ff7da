package redisstore

import (
	"context"
	"strings"
	"time"

	"github.com/rheo-go/rheo/store/storekit"
)

// A stream or group that is created again has the same keys as before. So the metadata of each partition and the state of a group in it
// have the field "id", and append.lua, fetch.lua and limits.lua compare it with the ID of what this process has cached. The hashes of
// streams and of groups are the source of truth. The scripts of due.go only report such a group as having work.
//
// If the IDs differ, the script changes nothing and fails with "OTHERID <its ID> <key>". The functions here then read the record again:
//
//	the record has another ID than the cache   the cache was stale, and the caller gets an error
//	the record has the cached ID               the partition is wrong, so correctID sets it, and the caller repeats its call

// identityOf returns the ID of a stream or group. It has no random part, because older versions drop unknown fields from a record.
func identityOf(createdAt int64) string { return storekit.Identity(time.UnixMicro(createdAt), "") }

// correctID sets the ID that a script has refused to the registered one. They differ if two processes have created a stream at the same time,
// or if Redis has lost only the record.
func (rs *redisStore) correctID(ctx context.Context, refusal error, id string) error {
	_, message := splitServerError(refusal)
	found, key, _ := strings.Cut(message, " ")
	_, err := rs.swapField(ctx, housekeeping, key, "id", found, id)
	return err
}

// confirmStream returns nil if an append whose script has found another ID can run again.
func (rs *redisStore) confirmStream(ctx context.Context, s *stream, refusal error) error {
	if _, err := rs.loadStream(ctx, s.name, s.identity); err != nil {
		return err
	}
	return rs.correctID(ctx, refusal, s.identity)
}

// confirmGroup is like confirmStream, for a script that runOnGroup runs.
func (rs *redisStore) confirmGroup(ctx context.Context, g *group, refusal error) error {
	if _, err := rs.reloadGroup(ctx, g.stream.name, g.name, g.identity); err != nil {
		return err
	}
	return rs.correctID(ctx, refusal, g.identity)
}
