package redisstore

import (
	"context"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Redis stream entries are immutable, so Erase deletes the entry and stores a tombstone with the event's ID, type and
// timestamp in a sorted set. Tools that copy a stream read the tombstones here, so that the copy gets the same
// sequences.

// ReadErased implements [rheo.ErasedReader].
func (s *Store) ReadErased(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	rs := s.own
	found, err := rs.findStream(ctx, r.Stream)
	if err != nil {
		return nil, err
	}
	key := part{found, r.Partition}.keys().erased
	members, err := runReads(ctx, rs, func() ([]redis.Z, error) {
		return rs.client.ZRangeByScoreWithScores(ctx, key, &redis.ZRangeBy{Min: formatInt(r.After + 1), Max: formatInt(r.After + int64(r.Limit))}).Result()
	})
	if err != nil {
		return nil, err
	}
	erased := make([]rheo.Event, len(members))
	for i, member := range members {
		erased[i] = rheo.Event{Stream: r.Stream, Partition: r.Partition, Sequence: int64(member.Score)}
		text, _ := member.Member.(string)
		if err := decodeEvent(&erased[i], text); err != nil {
			return nil, fmt.Errorf("%w: cannot read an entry of %s: %w", rheo.ErrRefused, key, err)
		}
	}
	return erased, nil
}
