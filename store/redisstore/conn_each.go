package redisstore

import (
	"context"
	"slices"

	"github.com/redis/go-redis/v9"
)

// Some questions concern many partitions, such as "which of these 1,000 groups have something due?". One command for
// each partition would keep the server busy. So one run of a script handles up to maxKeys keys, unless a cluster has the
// partitions in different slots.
//
// A script for runForEach must reply with a list that has one value for each item, in their order.

// scriptItem is the work that a script does in one partition.
type scriptItem struct {
	slot string // the base of the partition's keys; items with the same one may share a command in a cluster
	keys []string
	args []any
}

// runForEach runs a script for many items with one command, and returns the reply for each item. In a cluster it sends one command for each
// partition, because a script cannot use keys of several slots. The script gets the time in tests, and then the arguments of all items.
func (rs *redisStore) runForEach(ctx context.Context, e effect, s *script, items []scriptItem) ([]any, error) {
	if len(items) == 0 {
		return nil, nil
	}
	_, isCluster := rs.client.(*redis.ClusterClient)
	hasSlots := isCluster || rs.hasSlots.Load()
	batches := divideItems(items, hasSlots)
	calls := make([]*call, len(batches))
	for i, indexes := range batches {
		var keys []string
		args := []any{rs.testTime()}
		for _, index := range indexes {
			keys = append(keys, items[index].keys...)
			args = append(args, items[index].args...)
		}
		calls[i] = newCall(s, keys, args...)
	}
	_, err := rs.runCalls(ctx, e, calls...)
	if errorCode(err) == codeCrossSlot && !hasSlots { // a cluster can look like a single server to the client
		rs.hasSlots.Store(true)
		return rs.runForEach(ctx, e, s, items)
	}
	if err != nil {
		return nil, err
	}
	replies := make([]any, len(items))
	for i, indexes := range batches {
		list, _ := calls[i].reply.([]any)
		if len(list) != len(indexes) {
			return nil, s.unexpectedReply()
		}
		for at, index := range indexes {
			replies[index] = list[at]
		}
	}
	return replies, nil
}

// divideItems returns the indexes of the items for each command.
func divideItems(items []scriptItem, hasSlots bool) (batches [][]int) {
	keysOfItem := 1
	bySlot := make(map[string][]int)
	for index, item := range items {
		if !hasSlots {
			item.slot = ""
		}
		keysOfItem = max(keysOfItem, len(item.keys))
		bySlot[item.slot] = append(bySlot[item.slot], index)
	}
	for _, indexes := range bySlot {
		batches = slices.AppendSeq(batches, slices.Chunk(indexes, max(maxKeys/keysOfItem, 1)))
	}
	return batches
}
