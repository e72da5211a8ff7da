package redisstore

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/rheo-go/rheo"
)

// Deleting a stream or group starts by flagging its record, after which all calls report that it doesn't exist. Its
// keys are removed next, and its record last. If the process dies partway through, another process finds the flag and
// continues.
//
// Every step must therefore be safe to repeat, even after a new stream has taken the same name. Each step leaves a
// marker key that contains the deletion's random name, and delete_keys.lua skips any step whose marker exists. If you
// add a key to keys.go, delete it here too.

var deleteKeysScript = loadScript("delete_keys")

// newDeletion returns a random name for a deletion, for use in its marker keys.
func newDeletion() string { return strconv.FormatUint(newToken(), 16) }

// DeleteStream implements [rheo.Store].
func (rs *redisStore) DeleteStream(ctx context.Context, name string) error {
	if err := rs.beginCall(ctx); err != nil {
		return err
	}
	if err := rs.continueDeletions(ctx, name); err != nil {
		return err
	}
	for {
		s, encoded, err := rs.readStream(ctx, name)
		if err != nil {
			return err
		}
		if s.deletion != "" {
			return rs.completeDeletion(ctx, s)
		}
		_, _ = rs.noteDeletion(ctx, name) // best effort: it only helps others to find the deletion
		s.deletion = newDeletion()
		swapped, err := rs.replaceField(ctx, rs.streamsKey(), name, encoded, s.record())
		if err != nil {
			return err
		}
		if swapped {
			return errorAfter(1, rs.completeDeletion(ctx, s))
		}
	}
}

// noteDeletion lets continueDeletions find the stream.
func (rs *redisStore) noteDeletion(ctx context.Context, name string) (int64, error) {
	return runCommands(ctx, rs, housekeeping, func() (int64, error) { return rs.client.HSet(ctx, rs.deletionsKey(), name, 1).Result() })
}

// continueDeletions finishes the interrupted deletions of all streams other than except.
func (rs *redisStore) continueDeletions(ctx context.Context, except string) error {
	names, err := runReads(ctx, rs, func() ([]string, error) { return rs.client.HKeys(ctx, rs.deletionsKey()).Result() })
	for _, name := range names {
		if name == except {
			continue
		}
		s, _, errOne := rs.readStream(ctx, name)
		switch {
		case errors.Is(errOne, rheo.ErrNotFound), errOne == nil && s.deletion == "":
			errOne = rs.forgetDeletion(ctx, name)
		case errOne == nil:
			errOne = rs.completeDeletion(ctx, s)
		}
		err = errors.Join(err, errOne)
	}
	return err
}

func (rs *redisStore) forgetDeletion(ctx context.Context, name string) error {
	_, err := runCommands(ctx, rs, housekeeping, func() (int64, error) { return rs.client.HDel(ctx, rs.deletionsKey(), name).Result() })
	return err
}

// newDeleteCall returns one step of a deletion, which removes keys and sets the marker. If group isn't empty, the step
// also destroys that Redis consumer group. All keys must be in the same hash slot.
func newDeleteCall(mark, log, group string, keys []string) *call {
	return newCall(deleteKeysScript, append([]string{mark, log}, keys...), group)
}

// completeDeletion removes all of a stream's keys, and then its record.
func (rs *redisStore) completeDeletion(ctx context.Context, s *stream) error {
	rs.streams.Delete(s.name)
	defer rs.forgetStream(s.name)
	defer rs.hubs.Stream(s.name).Wake() // so that consumers notice the deletion

	// Delete the partitions first. Without their metadata, no other process can create a group, so deleteGroups won't
	// miss any.
	if err := rs.deletePartitions(ctx, s); err != nil {
		return err
	}
	if err := rs.deleteGroups(ctx, s); err != nil {
		return err
	}
	current, encoded, err := rs.readStream(ctx, s.name)
	if err == nil && current.deletion == s.deletion { // otherwise another process finished first
		_, err = rs.replaceField(ctx, rs.streamsKey(), s.name, encoded, nil)
	}
	if err := ignoreNotFound(err); err != nil {
		return err
	}
	return rs.forgetDeletion(ctx, s.name)
}

func (rs *redisStore) deletePartitions(ctx context.Context, s *stream) error {
	calls := make([]*call, len(s.partitions))
	for p := range s.partitions {
		k := &s.partitions[p]
		calls[p] = newDeleteCall(k.base+"deleted:"+s.deletion, k.log, "", []string{
			k.meta, k.log, k.late, k.idIndex, k.ids[0], k.ids[1], k.foreign, k.erased, k.erasedIDs, k.byKey,
			k.scheduled(), k.scheduledByTime(), s.timeMarksKey(p),
		})
	}
	_, err := rs.runCalls(ctx, mayChange, calls...)
	return err
}

// deleteGroups removes the keys of all a stream's groups, and then the hash of their records. The logs must already
// have been deleted.
func (rs *redisStore) deleteGroups(ctx context.Context, s *stream) error {
	const groupsInStep = 100
	names, err := rs.listGroups(ctx, s)
	if err != nil {
		return err
	}
	step := 0
	for some := range slices.Chunk(names, groupsInStep) {
		step++
		calls := make([]*call, len(s.partitions))
		for p := range s.partitions {
			k := &s.partitions[p]
			var keys []string
			for _, name := range some {
				group := k.forGroup(name)
				keys = slices.Concat(keys, group.own(), k.limitKeys(name))
			}
			calls[p] = newDeleteCall(k.base+"deleted:"+s.deletion+":"+strconv.Itoa(step), k.log, "", keys)
		}
		if _, err := rs.runCalls(ctx, mayChange, calls...); err != nil {
			return err
		}
	}
	mark := rs.streamBase(s.name) + "deleted:" + s.deletion
	// This hash slot has no log, so the marker is passed as a placeholder.
	_, err = rs.runCalls(ctx, mayChange, newDeleteCall(mark, mark, "", []string{rs.groupsKey(s.name)}))
	return err
}

func ignoreNotFound(err error) error {
	if errors.Is(err, rheo.ErrNotFound) {
		return nil
	}
	return err
}

// DeleteGroup implements [rheo.Store].
func (rs *redisStore) DeleteGroup(ctx context.Context, streamName, name string) error {
	s, err := rs.loadStream(ctx, streamName, "")
	if err != nil {
		return err
	}
	for {
		record, encoded, err := rs.readGroup(ctx, s, name)
		if err != nil {
			return err
		}
		if record.Deletion != "" {
			return rs.completeGroupDeletion(ctx, s, name, record)
		}
		record.Deletion = newDeletion()
		swapped, err := rs.replaceField(ctx, rs.groupsKey(s.name), name, encoded, record)
		if err != nil {
			return err
		}
		if swapped {
			return errorAfter(1, rs.completeGroupDeletion(ctx, s, name, record))
		}
	}
}

// completeGroupDeletion removes all of a group's keys, and then its record.
func (rs *redisStore) completeGroupDeletion(ctx context.Context, s *stream, name string, record groupRecord) error {
	rs.groups.Delete(groupName{s.name, name})
	defer rs.hubs.Stream(s.name).Wake() // so that consumers notice the deletion
	calls := make([]*call, len(s.partitions))
	for p := range s.partitions {
		k := s.partitions[p].forGroup(name)
		calls[p] = newDeleteCall(k.base+"deleted:"+record.Deletion, k.log, name, slices.Concat(k.own(), k.limitKeys(name)))
	}
	if _, err := rs.runSteps(ctx, calls); err != nil {
		return err
	}
	current, encoded, err := rs.readGroup(ctx, s, name)
	if err != nil || current.Deletion != record.Deletion {
		return ignoreNotFound(err)
	}
	_, err = rs.replaceField(ctx, rs.groupsKey(s.name), name, encoded, nil)
	return err
}
