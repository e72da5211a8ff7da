package redisstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// A blocking read is an XREAD that waits until any of several partitions gets an event. It then notifies that stream's
// consumers and waits again, without delivering any events itself. watch.go starts and restarts the reads.
//
// Each read blocks a connection, so the reads use a separate client. A lost notification only delays events until the
// next poll. However, a read must not wait forever on a dead connection or a deleted stream, so every wait has a
// timeout.

// blockingRead waits on one connection for new events in a set of partitions.
type blockingRead struct {
	parts []part
	last  []int64 // each partition's last known sequence
}

// newBlockingReads distributes the partitions over connections. In a cluster, each partition needs its own, because one
// command can't span hash slots. On a single server, partitions can share a connection, but every event causes an XREAD
// that lists all of them again, so a large number is split up.
func (rs *redisStore) newBlockingReads(parts []part, last []int64) (reads []*blockingRead) {
	const (
		shared          = 256 // partitions per connection, unless that would exceed mostConnections
		mostConnections = 16
	)
	size := 1
	if _, single := rs.client.(*redis.Client); single {
		size = min(max(shared, len(parts)/mostConnections+1), maxKeys/2) // each partition takes two arguments
	}
	for from := 0; from < len(parts); from += size {
		to := min(from+size, len(parts))
		reads = append(reads, &blockingRead{parts[from:to], last[from:to]})
	}
	return reads
}

// newBlockingClient returns a client with the same options as the user's, but with its own connection pool. The
// single-server client doesn't retry commands, so that a lost connection is noticed at once.
func (rs *redisStore) newBlockingClient(connections int) redis.UniversalClient {
	connections = max(connections, 1)
	disabled := &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	if cluster, ok := rs.client.(*redis.ClusterClient); ok {
		o := *cluster.Options()
		o.PoolSize = connections
		o.MinIdleConns = 0
		o.MaxIdleConns = 0
		o.MaxActiveConns = 0
		o.MaintNotificationsConfig = disabled
		o.ContextTimeoutEnabled = true
		return redis.NewClusterClient(&o)
	}
	o := *rs.client.(*redis.Client).Options()
	o.PoolSize = connections
	o.MinIdleConns = 0
	o.MaxIdleConns = 0
	o.MaxActiveConns = 0
	o.MaintNotificationsConfig = disabled
	o.PushNotificationProcessor = nil
	o.ContextTimeoutEnabled = true
	o.MaxRetries = -1
	return redis.NewClient(&o)
}

// run notifies consumers of new events until the connection fails. It returns nil if a stream was deleted and
// recreated.
func (b *blockingRead) run(ctx context.Context, rs *redisStore, client redis.UniversalClient) error {
	const (
		// The pause between reads, since a busy stream doesn't need a notification for every event.
		notifyDelay = 5 * time.Millisecond
		// The pause after reading an entry that another program added, since XREAD keeps returning it until the next
		// append.
		foreignDelay = time.Second
	)
	timer := time.NewTimer(0)
	defer timer.Stop()
	checkedAt := time.Now()
	for {
		found, err := b.awaitEvents(ctx, client)
		if err != nil {
			if ctx.Err() == nil { // otherwise the listener closed the connection on purpose
				rs.renewConnections() // if this connection is dead, the pooled ones may be too
			}
			return err
		}
		if len(found) == 0 || time.Since(checkedAt) >= blockTime {
			wasReplaced, err := b.isAnyReplaced(ctx, rs)
			if err != nil || wasReplaced {
				return err
			}
			checkedAt = time.Now()
		}
		if len(found) == 0 {
			rs.listener.failures.NoteSuccess(ctx)
			continue
		}
		hasGrown, err := b.wakeGrown(ctx, rs, found)
		if err != nil {
			return err
		}
		rs.listener.failures.NoteSuccess(ctx)
		delay := foreignDelay
		if hasGrown {
			delay = notifyDelay
		}
		timer.Reset(delay)
		select {
		case <-timer.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// blockTime is how long one XREAD waits. A wait that times out costs two commands: the XREAD and isAnyReplaced.
const blockTime = 3 * time.Second

// newEntries identifies a partition in which XREAD found entries.
type newEntries struct {
	index      int  // the index in blockingRead.parts
	isNextOnly bool // XREAD found exactly the next event, so the partition's end is known
}

// awaitEvents waits for new entries, and returns none if blockTime passes first.
func (b *blockingRead) awaitEvents(ctx context.Context, client redis.UniversalClient) (found []newEntries, err error) {
	ctx, cancel := context.WithTimeout(ctx, blockTime+replyTimeout)
	defer cancel()
	args := b.xreadArgs(blockTime)
	logs, err := client.XRead(ctx, args).Result()
	if errors.Is(err, redis.Nil) {
		return nil, nil
	}
	for _, log := range logs {
		index := slices.Index(args.Streams, log.Stream)
		next := formatInt(b.last[index]+1) + "-0"
		found = append(found, newEntries{index: index, isNextOnly: len(log.Messages) == 1 && log.Messages[0].ID == next})
	}
	return found, err
}

// wakeGrown notifies the consumers of each partition whose last sequence has increased.
func (b *blockingRead) wakeGrown(ctx context.Context, rs *redisStore, found []newEntries) (hasGrown bool, err error) {
	lasts, err := b.findLasts(ctx, rs, found)
	for i, last := range lasts {
		at := found[i].index
		if last > b.last[at] {
			rs.hubs.Stream(b.parts[at].name).Hear(last - b.last[at])
			b.last[at] = last
			hasGrown = true
		}
	}
	return hasGrown, err
}

// findLasts returns the partitions' last sequences. It saves the round trip if there was just one new event.
func (b *blockingRead) findLasts(ctx context.Context, rs *redisStore, found []newEntries) ([]int64, error) {
	if len(found) == 1 && found[0].isNextOnly {
		return []int64{b.last[found[0].index] + 1}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	parts := make([]part, len(found))
	for i, entries := range found {
		parts[i] = b.parts[entries.index]
	}
	return rs.readLast(ctx, parts)
}

// isAnyReplaced reports whether any partition has shrunk, as happens when its stream is deleted and recreated.
func (b *blockingRead) isAnyReplaced(ctx context.Context, rs *redisStore) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	lasts, err := rs.readLast(ctx, b.parts)
	for i, last := range lasts {
		if last < b.last[i] {
			return true, nil
		}
	}
	return false, err
}

func (b *blockingRead) xreadArgs(block time.Duration) *redis.XReadArgs {
	args := &redis.XReadArgs{Count: 2, Block: block} // a second entry reveals that there is more than one
	for _, p := range b.parts {
		args.Streams = append(args.Streams, p.keys().log)
	}
	for _, last := range b.last {
		args.Streams = append(args.Streams, formatInt(last))
	}
	return args
}
