package redisstore

import (
	"context"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

var lockPartitionScript = loadScript("lock_partition")

// LockPartition implements [store.PartitionLocker]. Each partition has its own lock in the group's hash, because a fetch
// reads only its own partition's keys.
func (rs *redisStore) LockPartition(ctx context.Context, r store.LockRequest) (store.LockResult, error) {
	g, err := rs.findGroup(ctx, r.Stream, r.Group)
	if err != nil {
		return store.LockResult{}, err
	}
	if r.Partition >= len(g.keys) {
		return store.LockResult{}, storeparts.ErrNoGroup // the stream has been recreated with fewer partitions
	}
	c := newCall(lockPartitionScript, []string{g.keys[r.Partition].state}, rs.testTime(), formatInt(r.Token), formatInt(r.Duration.Microseconds()))
	if _, err := rs.runOnGroup(ctx, mayChange, g, []int{r.Partition}, c); err != nil {
		return store.LockResult{}, err
	}
	var isTaken, wasLastHolder int64
	if !scanReply(c.reply, &isTaken, &wasLastHolder) {
		return store.LockResult{}, lockPartitionScript.unexpectedReply()
	}
	if r.Duration == 0 {
		rs.hubs.Stream(r.Stream).Wake()
	}
	return store.LockResult{IsTaken: isTaken == 1, WasLastHolder: wasLastHolder == 1}, nil
}
