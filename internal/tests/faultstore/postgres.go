package faultstore

import (
	"context"
	"errors"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A consumer behaves differently on a database than on the memory store: it relies on the client's shared poll for all
// groups, and it sizes its prefetch by what each fetch has left behind. Because a real server cannot run in simulated
// time, this file makes a memory store respond as PostgreSQL does.

// backlogEvents is how many events a fetch must leave to report a backlog, as in package pgstore.
const backlogEvents = 200

// MemoryStore lists the memory store's methods that a [Store] forwards.
type MemoryStore interface {
	rheo.Store
	rheo.Reorderer
	rheo.HoldKeeper
	store.HeartbeatKeeper
	store.LimitKeeper
	store.Notifier
}

// LikePostgres makes a memory store a [store.DueFinder] that reports on each fetch as PostgreSQL does.
// To add faults, use New(LikePostgres(memory)).WithOptional().
func LikePostgres(memory MemoryStore) rheo.Store { return postgres{memory} }

type postgres struct{ MemoryStore }

// Unwrap returns the memory store.
func (p postgres) Unwrap() rheo.Store { return p.MemoryStore }

// Fetch implements [rheo.Store].
func (p postgres) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	deliveries, report, err := p.MemoryStore.Fetch(ctx, r)
	report.IsShared = false
	report.IsNearEnd = false
	if err != nil || len(deliveries) == 0 {
		return deliveries, report, err
	}
	left, err := p.countDue(context.WithoutCancel(ctx), store.GroupName{Stream: r.Stream, Group: r.Group}, r.Partitions)
	if err != nil {
		return nil, report, err
	}
	report.HasBacklog = left >= backlogEvents
	report.IsCaughtUp = !report.HasBacklog
	report.LeavesNothing = left == 0 && r.Turns == nil
	return deliveries, report, nil
}

// FindDue implements [store.DueFinder].
func (p postgres) FindDue(ctx context.Context, groups []store.GroupName) ([]store.GroupName, error) {
	var due []store.GroupName
	for _, g := range groups {
		count, err := p.countDue(ctx, g, nil)
		if count > 0 || errors.Is(err, rheo.ErrNotFound) {
			due = append(due, g)
		} else if err != nil {
			return nil, err
		}
	}
	return due, nil
}

// countDue returns how many events a fetch from the partitions could find now, erring on the high side.
func (p postgres) countDue(ctx context.Context, g store.GroupName, partitions []int) (int64, error) {
	infos, err := p.Groups(ctx, g.Stream, g.Group)
	switch {
	case err != nil:
		return 0, err
	case len(infos) == 0:
		return 0, rheo.ErrNotFound
	case infos[0].Paused != "":
		return 0, nil
	}
	var count int64
	for _, info := range infos[0].Partitions {
		if len(partitions) > 0 && !slices.Contains(partitions, info.Partition) {
			continue
		}
		count += info.NotReached
		if !info.EstimatedByKey { // like PostgreSQL's fetch, do not count the long queues of a few keys as a backlog
			count += info.Ready
		}
		if info.Estimated || info.EstimatedByKey || info.WaitingForKey > 0 {
			count++
		}
	}
	return count, nil
}
