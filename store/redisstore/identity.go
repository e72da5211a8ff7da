package redisstore

import (
	"context"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// A stream or group that is deleted and recreated reuses the same Redis keys. To tell the two apart, each partition's
// metadata and each group's hash have a field "id", which append.lua, fetch.lua and limits.lua compare with the ID that
// this process has cached. (The scripts in due.go just report a mismatched group as having work.)
//
// If the IDs differ, the script changes nothing and fails with "OTHERID <stored ID> <key>". The functions here then
// reread the stream's or group's record, which is the source of truth:
//
//	the record doesn't have the cached ID   the cache was stale, and the caller gets an error
//	the record has the cached ID            the partition is wrong, so correctID fixes it and the caller retries

// identityOf derives a stream's or group's ID from its creation time. Saved positions contain the ID, so it
// must not change.
func identityOf(createdAt int64) string { return storeparts.Identity(time.UnixMicro(createdAt), "") }

// correctID overwrites the ID in the hash that an OTHERID error names with the registered ID. The two can differ if two
// processes created a stream concurrently, or if Redis lost only the record.
func (rs *redisStore) correctID(ctx context.Context, refusal error, id string) error {
	_, message := splitServerError(refusal)
	found, key, _ := strings.Cut(message, " ")
	_, err := rs.swapField(ctx, housekeeping, key, "id", found, id)
	return err
}

// confirmStream handles an append's OTHERID error, and returns nil if the append can be retried.
func (rs *redisStore) confirmStream(ctx context.Context, s *stream, refusal error) error {
	if _, err := rs.loadStream(ctx, s.name, s.identity); err != nil {
		return err
	}
	return rs.correctID(ctx, refusal, s.identity)
}

// confirmGroup is like confirmStream, but for a group's scripts.
func (rs *redisStore) confirmGroup(ctx context.Context, g *group, refusal error) error {
	if _, err := rs.reloadGroup(ctx, g.stream.name, g.name, g.identity); err != nil {
		return err
	}
	return rs.correctID(ctx, refusal, g.identity)
}
