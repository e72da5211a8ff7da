package redisstore

import (
	"context"
	"slices"

	"github.com/redis/go-redis/v9"
)

// Some questions involve many partitions, such as "which of these 1,000 groups have something due?". Sending a command
// per partition would keep the server busy, so runForEach passes up to maxKeys keys to a single script call.
//
// A script for runForEach must reply with a list of one value per item, in order.

// scriptItem is a script's input for one partition.
type scriptItem struct {
	slot string // the partition's key prefix; in a cluster, only items with the same prefix can share a call
	keys []string
	args []any
}

// runForEach runs a script for many items in as few calls as possible, and returns each item's reply. A cluster needs a
// call per partition, because a script can't span hash slots. The script's ARGV is the test clock's time, followed by
// the arguments of all the items.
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

// divideItems groups the items into calls, and returns their indexes.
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
