package redisstore

import (
	"context"
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// Keys can vanish from Redis through eviction, a restart without persistence, or a stray DEL. A script can't tell why a
// key is missing, so this file investigates, which keeps data loss from looking like an empty stream:
//
//	the stream or group was deleted through Rheo     rheo.ErrNotFound
//	only the Redis consumer group is gone            it is recreated, with a warning
//	the events or a group's progress are gone        rheo.ErrRefused, naming the key
//
// Run every group script through runOnGroup, or pass its error to explainLoss.

var (
	restoreGroupScript = loadScript("restore_group")
	moveForeignScript  = loadScript("move_foreign")
)

// runOnGroup runs a group's scripts, where calls[i] works on partitions[i]. If a call fails because the Redis consumer
// group was destroyed, or because the partition has the wrong group ID, runOnGroup repairs that and retries the call
// once.
func (rs *redisStore) runOnGroup(
	ctx context.Context, e effect, g *group, partitions []int, calls ...*call,
) (succeeded int, err error) {
	succeeded, err = rs.runCalls(ctx, e, calls...)
	var repeated []*call
	for i, c := range calls {
		switch errorCode(c.err) {
		case codeNoGroup:
			err = rs.restoreGroup(ctx, g, partitions[i])
		case codeOtherID:
			err = rs.confirmGroup(ctx, g, c.err)
		default:
			continue
		}
		if err != nil {
			return succeeded, err
		}
		repeated = append(repeated, c)
	}
	if len(repeated) > 0 {
		more, _ := rs.runCalls(ctx, e, repeated...)
		succeeded += more
		err = firstError(calls)
	}
	return succeeded, rs.explainLoss(ctx, g.stream, g.name, err)
}

func (rs *redisStore) restoreGroup(ctx context.Context, g *group, partition int) error {
	keys := &g.keys[partition]
	reply, err := rs.runScript(ctx, mayChange, restoreGroupScript, keys.all(), g.name)
	if err != nil {
		return rs.explainLoss(ctx, g.stream, g.name, err)
	}
	var created, after int64
	if scanReply(reply, &created, &after) && created == 1 { // otherwise another process got there first
		const text = "a Redis consumer group was destroyed; Rheo has created it again, and some events will be delivered twice"
		rs.options.Logger.WarnContext(ctx, text, "key", keys.log, "group", g.name, "after", after)
	}
	return nil
}

// moveForeignEntries moves the entries that another program appended to a log to a separate key, because they block all
// of Rheo's appends.
func (rs *redisStore) moveForeignEntries(ctx context.Context, keys *partitionKeys) error {
	reply, err := rs.runScript(ctx, mayChange, moveForeignScript, []string{keys.meta, keys.log, keys.foreign})
	if err != nil {
		return err
	}
	moved, _ := reply.(int64)
	if moved > 0 {
		const text = "somebody else has added entries to the events of a partition; Rheo has moved them to another key"
		rs.options.Logger.WarnContext(ctx, text, "key", keys.log, "moved_to", keys.foreign, "entries", moved)
	}
	return nil
}

// explainLoss replaces a script's missing-key error with an explanation, and returns other errors unchanged. group is
// empty if the call didn't involve a group.
func (rs *redisStore) explainLoss(ctx context.Context, s *stream, group string, err error) error {
	code, key := splitServerError(err)
	switch code {
	case codeLostMeta:
		return rs.explainLostPartition(ctx, s, key, err)
	case codeLostLog:
		return lostLog(key, err)
	case codeLostGroup:
		return rs.explainLostGroup(ctx, s, group, key, err)
	}
	return err
}

// explainLostPartition determines whether a partition's metadata is missing because the stream was deleted, or because
// Redis lost it.
func (rs *redisStore) explainLostPartition(ctx context.Context, s *stream, key string, cause error) error {
	rs.streams.CompareAndDelete(s.name, s)
	registered, _, err := rs.readStream(ctx, s.name)
	if err != nil {
		return err
	}
	if registered.deletion != "" || registered.identity != s.identity {
		return storeparts.ErrNoStream
	}
	return lostKey("a partition", key, "restore it from a backup", cause)
}

// explainLostGroup determines whether a group's hash is missing because the group or its stream was deleted, or because
// Redis lost it.
func (rs *redisStore) explainLostGroup(ctx context.Context, s *stream, group, key string, cause error) error {
	rs.groups.Delete(groupName{s.name, group})
	registered, _, err := rs.readGroup(ctx, s, group)
	if err != nil {
		return err
	}
	if registered.Deletion != "" {
		return storeparts.ErrNoGroup
	}
	// Check the stream too, because deleting a stream removes its groups' hashes before their records.
	if _, err := rs.loadStream(ctx, s.name, s.identity); err != nil {
		return err
	}
	return lostKey("the progress of the group", key, "restore it from a backup, or move the group with Seek", cause)
}

// lostLog returns the error for a partition that still has its metadata but has lost its events.
func lostLog(key string, cause error) error {
	return lostKey("the events of a partition", key, "restore it from a backup, and set maxmemory-policy noeviction", cause)
}

// lostKey returns the error for a missing key. cause is nil if the loss wasn't reported by a script.
func lostKey(what, key, advice string, cause error) error {
	err := fmt.Errorf("%w: Redis has lost %s: the key %s is missing; %s", rheo.ErrRefused, what, key, advice)
	if cause == nil {
		return err
	}
	return fmt.Errorf("%w: %w", err, cause)
}
