package redisstore

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
)

// In a cluster, one master can be down while the others work. Every call to it costs a timeout, so a fetch postpones the
// partitions that have recently failed: it tries them only if it has found nothing in the others.

// A partition is postponed for postponeFactor times as long as its call took to fail, and at most for maxPostponement.
// That keeps the failing calls to a small share of a busy consumer's time.
const (
	postponeFactor  = 30
	maxPostponement = 30 * time.Second
)

// splitPostponed divides partitions into those to try first and the postponed ones, and keeps their order.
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

// postponeIfUnreachable takes the error of a call for one partition, and reports whether the other partitions may
// still work.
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

// isPartialOutage reports whether an error may concern only one master of a cluster.
func (rs *redisStore) isPartialOutage(err error) bool {
	_, isCluster := rs.client.(*redis.ClusterClient)
	isUnreachable := errors.Is(err, rheo.ErrUnavailable) || errors.Is(err, rheo.ErrAmbiguous) || errors.Is(err, context.DeadlineExceeded)
	return isCluster && isUnreachable
}
