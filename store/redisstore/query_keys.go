package redisstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storequery"
)

// Without an index, a query for one key has to read the whole stream. With StreamConfig.IndexKeys, each partition has a
// sorted set whose members are a key and a sequence, so each key's events are adjacent:
//
//	order-7 0000000000000003
//	order-7 0000000000000250
//	order-8 0000000000000004
//
// A query looks up the sequences there, and reads only those events. key_index.lua maintains the index. An index is
// always either complete or missing, and on errNoIndex the query must fall back to reading the log.

// errNoIndex means that Redis has lost a partition's key index, or that the stream was deleted.
var errNoIndex = errors.New("there is no index by key")

// keySource implements [storequery.KeySource] for one query.
type keySource struct {
	source
	latest map[int][]int64 // partition → the last sequence of each queried key that occurs there
}

// queryKeys looks up the keys in all partitions in one round trip, and then reads only the partitions that contain
// them.
func (s source) queryKeys(ctx context.Context, plan *storequery.QueryPlan) (events []rheo.Event, more bool, err error) {
	keys := plan.Keys()
	latest, err := s.readIndexes(ctx, plan.Partitions, &storequery.KeyLookup{Keys: keys, Last: maxSequence, Descending: true, Limit: 1})
	if err != nil {
		return nil, false, err
	}
	return plan.Walk(ctx, storequery.OnlyKeys(keySource{s, latest}, keys))
}

// readIndexes runs a lookup on each partition's key index, and returns the sequences by partition.
func (s source) readIndexes(ctx context.Context, partitions []int, lookup *storequery.KeyLookup) (map[int][]int64, error) {
	type answer struct {
		members []*redis.StringSliceCmd
		exists  *redis.IntCmd
	}
	answers, err := runReads(ctx, s.redisStore, func() ([]answer, error) {
		pipeline := s.client.Pipeline()
		readRange := pipeline.ZRangeByLex
		if lookup.Descending {
			readRange = pipeline.ZRevRangeByLex
		}
		answers := make([]answer, len(partitions))
		for i, p := range partitions {
			index := s.stream.partitions[p].byKey
			for _, key := range lookup.Keys {
				between := &redis.ZRangeBy{Min: formatBound(key, lookup.First), Max: formatBound(key, lookup.Last), Count: int64(lookup.Limit)}
				answers[i].members = append(answers[i].members, readRange(ctx, index, between))
			}
			answers[i].exists = pipeline.Exists(ctx, index)
		}
		_, err := pipeline.Exec(ctx)
		return answers, err
	})
	if err != nil {
		return nil, err
	}
	sequences := make(map[int][]int64)
	for i, p := range partitions {
		if answers[i].exists.Val() == 0 {
			return nil, errNoIndex
		}
		for _, members := range answers[i].members {
			for _, member := range members.Val() {
				_, sequence, _ := strings.Cut(member, separator)
				sequences[p] = append(sequences[p], parseInt(sequence))
			}
		}
	}
	return sequences, nil
}

// formatBound returns an inclusive bound for ZRANGEBYLEX.
func formatBound(key string, sequence int64) string {
	return fmt.Sprintf("[%s%s%016d", key, separator, sequence)
}

// Last returns the partition's last sequence that has one of the queried keys.
func (s keySource) Last(_ context.Context, partition int) (int64, error) {
	if len(s.latest[partition]) == 0 {
		return 0, nil
	}
	return slices.Max(s.latest[partition]), nil
}

func (s keySource) LocateKeys(ctx context.Context, partition int, lookup storequery.KeyLookup) ([]int64, error) {
	sequences, err := s.readIndexes(ctx, []int{partition}, &lookup)
	return sequences[partition], err
}

func (s keySource) ReadEach(ctx context.Context, partition int, sequences []int64) ([]rheo.Event, error) {
	p := part{s.stream, partition}
	entries, err := runReads(ctx, s.redisStore, func() (entries []any, err error) {
		pipeline := s.client.Pipeline()
		replies := make([]*redis.Cmd, len(sequences))
		for i, sequence := range sequences {
			replies[i] = pipeline.Do(ctx, "xrange", p.keys().log, sequence, sequence)
		}
		_, err = pipeline.Exec(ctx)
		for _, reply := range replies {
			found, _ := reply.Val().([]any)
			entries = append(entries, found...)
		}
		return entries, err
	})
	if err != nil {
		return nil, err
	}
	if len(entries) == 0 {
		return nil, s.checkLog(ctx, p.keys().log)
	}
	return decodeEntries(p, maxSequence, entries)
}
