package redisstore

import (
	"context"
	"errors"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
)

// This file reads where partitions start and end, in one round trip for any number of them. The bounds come from each
// partition's metadata hash. The log itself is no guide, because it may be empty, or contain retained entries or other
// programs' entries.
//
// Missing metadata must be an error, and must never look like an empty partition. See loss.go.

var readEndsScript = loadScript("read_ends")

// part is one partition of a stream.
type part struct {
	*stream
	number int
}

func (p part) keys() *partitionKeys { return &p.partitions[p.number] }

func (s *stream) parts() []part {
	parts := make([]part, len(s.partitions))
	for p := range parts {
		parts[p] = part{s, p}
	}
	return parts
}

type partitionEnds struct {
	first, last int64
	hasKept     bool  // the log has trimmed entries that were retained for a group
	fence       int64 // see fenceTrims
	indexed     int64 // the sequence up to which the ID index is complete
}

func (rs *redisStore) readLast(ctx context.Context, parts []part) ([]int64, error) {
	ends, err := rs.readEnds(ctx, parts)
	if err != nil {
		return nil, err
	}
	last := make([]int64, len(ends))
	for i, e := range ends {
		last[i] = e.last
	}
	return last, nil
}

func (rs *redisStore) readEnds(ctx context.Context, parts []part) ([]partitionEnds, error) {
	replies, err := rs.readEachMeta(ctx, parts)
	if err != nil {
		return nil, err
	}
	ends := make([]partitionEnds, len(parts))
	for i, p := range parts {
		fields, _ := replies[i].([]any)
		var exists bool
		ends[i], exists = decodeMeta(fields)
		if !exists {
			return nil, rs.explainLostPartition(ctx, p.stream, p.keys().meta, nil)
		}
	}
	return ends, nil
}

// readEachMeta returns readMeta's reply for each partition, batching them into as few commands as possible.
func (rs *redisStore) readEachMeta(ctx context.Context, parts []part) ([]any, error) {
	if len(parts) == 1 {
		fields, err := runReads(ctx, rs, func() ([]any, error) { return readMeta(ctx, rs.client, parts[0]).Result() })
		return []any{fields}, err
	}
	items := make([]scriptItem, len(parts))
	for i, p := range parts {
		items[i] = scriptItem{slot: p.keys().base, keys: []string{p.keys().meta}}
	}
	return rs.runForEach(ctx, readOnly, readEndsScript, items)
}

// readMeta must request the same fields as read_ends.lua.
func readMeta(ctx context.Context, from redis.Cmdable, p part) *redis.SliceCmd {
	return from.HMGet(ctx, p.keys().meta, "first", "high", "kept", "fence", "indexed")
}

// decodeMeta decodes readMeta's reply. It returns false if the partition has no metadata.
func decodeMeta(reply []any) (e partitionEnds, exists bool) {
	const fields = 5
	if len(reply) != fields {
		return e, false
	}
	// A missing field is nil. For example, "first" is missing until the first trim.
	first, high, kept, fence, indexed := reply[0], reply[1], reply[2], reply[3], reply[4]
	if high == nil {
		return e, false
	}
	return partitionEnds{
		first: max(1, parseInt(first)), last: parseInt(high), hasKept: kept != nil, fence: parseInt(fence), indexed: parseInt(indexed),
	}, true
}

// findParts returns the partitions of the named streams, skipping streams that don't exist.
func (rs *redisStore) findParts(ctx context.Context, names []string) (parts []part, isAnyMissing bool, err error) {
	for _, name := range names {
		s, err := rs.findStream(ctx, name)
		switch {
		case errors.Is(err, rheo.ErrNotFound):
			isAnyMissing = true
		case err != nil:
			return nil, false, err
		default:
			parts = append(parts, s.parts()...)
		}
	}
	return parts, isAnyMissing, nil
}
