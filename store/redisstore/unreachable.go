package redisstore

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
)

// In a cluster, one master can be down while the others keep working, and every call to it costs a timeout. A fetch
// therefore postpones the partitions that failed recently, and tries them only if it finds nothing in the others.

// A partition is postponed for postponeFactor times as long as its call took to fail, up to maxPostponement. This
// limits failing calls to a small share of a busy consumer's time.
const (
	postponeFactor  = 30
	maxPostponement = 30 * time.Second
)

// splitPostponed separates the postponed partitions from the rest, preserving their order.
func (f *fetch) splitPostponed(partitions []int) (first, postponed []int) {
	now := time.Now()
	first = make([]int, 0, len(partitions))
	for _, p := range partitions {
		until := f.group.fetches.partitions[p].postponedUntil.Load()
		if until != nil && now.Before(*until) {
			postponed = append(postponed, p)
		} else {
			first = append(first, p)
		}
	}
	return first, postponed
}

// postponeIfUnreachable postpones a partition if err suggests that only its master is down. It returns whether it did,
// in which case the fetch can continue with other partitions.
func (f *fetch) postponeIfUnreachable(partition int, began time.Time, err error) bool {
	if !f.isPartialOutage(err) {
		return false
	}
	until := time.Now().Add(min(postponeFactor*time.Since(began), maxPostponement))
	f.group.fetches.partitions[partition].postponedUntil.Store(&until)
	if f.unreachable == nil || errors.Is(err, rheo.ErrAmbiguous) {
		f.unreachable = err
	}
	return true
}

// isPartialOutage reports whether err could be limited to one master of a cluster.
func (rs *redisStore) isPartialOutage(err error) bool {
	_, isCluster := rs.client.(*redis.ClusterClient)
	isUnreachable := errors.Is(err, rheo.ErrUnavailable) || errors.Is(err, rheo.ErrAmbiguous) || errors.Is(err, context.DeadlineExceeded)
	return isCluster && isUnreachable
}
