package rheo

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"time"

	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// If a consumer fetched a key's next event between a redrive's last check and its repair, the dead letter would be handled
// after that event. The redrive therefore locks the partition against fetches during those two steps:
//
//	scan the log │ lock │ check what has happened since │ repair │ release
//
// The lock expires by itself in case the process dies, and the store refuses a repair that arrives too late for it. It is
// separate from the group's pause, so an operator can pause and resume the group at any moment.

const (
	// A redrive that outlasts its lock tries again with twice the time, up to longestLock.
	shortestLock = 3 * time.Second
	longestLock  = 24 * time.Second
	// lockPollInterval is how often a redrive asks for a lock that another redrive has.
	lockPollInterval = 20 * time.Millisecond
)

// partitionLock is one redrive's use of a partition's lock.
type partitionLock struct {
	group     *Group
	partition int
	token     int64
}

func newPartitionLock(g *Group, partition int) *partitionLock {
	return &partitionLock{group: g, partition: partition, token: 1 + rand.Int64N(math.MaxInt64)}
}

// run calls work while it has the lock, and again if work returns [store.ErrLockLost]. The argument of work is
// [store.LockResult].WasLastHolder.
func (l *partitionLock) run(ctx context.Context, work func(wasLastHolder bool) error) (err error) {
	defer l.release(ctx) // even after an error, which may have hidden that we got the lock
	for duration := shortestLock; duration <= longestLock; duration *= 2 {
		var result store.LockResult
		result, err = l.take(ctx, duration)
		if err == nil {
			err = work(result.WasLastHolder)
		}
		if !errors.Is(err, store.ErrLockLost) {
			break
		}
	}
	return err
}

func (l *partitionLock) take(ctx context.Context, duration time.Duration) (store.LockResult, error) {
	for {
		result, err := l.send(ctx, duration)
		if err != nil || result.IsTaken {
			return result, err
		}
		timing.WaitUnlessEnded(lockPollInterval, ctx.Done())
		if err := l.group.checkCall(ctx); err != nil {
			return result, err
		}
	}
}

// release ignores errors, because the lock then expires.
func (l *partitionLock) release(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_, _ = l.send(ctx, 0)
}

func (l *partitionLock) send(ctx context.Context, duration time.Duration) (store.LockResult, error) {
	s := l.group.stream
	return s.client.store.LockPartition(ctx, store.LockRequest{
		Stream: s.name, Group: l.group.name, Partition: l.partition, Token: l.token, Duration: duration,
	})
}
