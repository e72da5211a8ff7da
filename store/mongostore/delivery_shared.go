package mongostore

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
)

// In a group that several processes share, a fetch needs the true ends of the partitions. The events that it reads
// ahead would hide a backlog, and the consumers would go on with small fetches. But each command between the read of a
// ledger and its swap lets another process win. So the fetch asks for the ends once, while it reads the ledgers.
// TestSharedFetchSeesTheBacklog needs that.

// fetchState is shared by the loads of one fetch. Its context carries it through package delivery.
type fetchState struct {
	storage  *groupStorage
	isShared bool
	versions map[string]int64 // of the ledgers for which the ends are known, by their ID
}

type fetchStateKey struct{}

// findFetchState returns the state of the fetch to which a context belongs.
func (g *groupStorage) findFetchState(ctx context.Context) *fetchState {
	f, isFetch := ctx.Value(fetchStateKey{}).(*fetchState)
	if !isFetch {
		f = new(fetchState)
	}
	if f.storage != g {
		*f = fetchState{storage: g, isShared: g.isShared.Load(), versions: make(map[string]int64)}
	}
	return f
}

// readWithEnds is readDocuments. For a shared fetch, it also makes sure that the process knows the partitions' ends.
func (g *groupStorage) readWithEnds(ctx context.Context, q *delivery.Query, partitions []int) (delivery.Snapshot, []*ledgerDocument, error) {
	f := g.findFetchState(ctx)
	var reading sync.WaitGroup
	var endsErr error
	isFirst := len(f.versions) == 0
	if isFirst && f.isShared {
		reading.Go(func() { endsErr = g.updateLasts(ctx, g.group.stream) })
	}
	s, documents, err := g.readDocuments(ctx, q, partitions)
	reading.Wait()
	if isPoolCleared(err) {
		s, documents, err = g.readDocuments(ctx, q, partitions)
	}
	if isPoolCleared(endsErr) {
		endsErr = g.updateLasts(ctx, g.group.stream)
	}
	hasLostRace := slices.ContainsFunc(documents, func(d *ledgerDocument) bool {
		return f.versions[d.ID] != 0 && f.versions[d.ID] != d.Version
	})
	// A filter passes events without reading them. If a ledger descends from the one before, no restore has removed any.
	mayBeRestored := slices.ContainsFunc(documents, func(d *ledgerDocument) bool { return !d.knowsVersion(f.versions[d.ID]) })
	becomesShared := hasLostRace && !f.isShared
	if becomesShared || f.isShared && !isFirst && q.Due.HasFilter && mayBeRestored {
		f.isShared = true
		endsErr = g.updateLasts(ctx, g.group.stream)
	}
	for _, d := range documents {
		f.versions[d.ID] = d.Version
	}
	return s, documents, cmp.Or(err, endsErr)
}

// Fetch implements [rheo.Store].
func (m *mongoStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	var f fetchState
	deliveries, report, err := m.Engine.Fetch(context.WithValue(ctx, fetchStateKey{}, &f), r)
	if f.storage != nil && (report.IsShared || len(deliveries) > 0) {
		f.storage.isShared.Store(report.IsShared)
	}
	report.LeavesNothing = report.LeavesNothing && m.isWatching.Load() // only a notification would end the wait
	m.hubs.NoteFetch(&r, len(deliveries), &report, err)
	return deliveries, report, err
}
