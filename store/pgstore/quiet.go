package pgstore

import (
	"context"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store"
)

// A process with thousands of idle streams shouldn't query each of them every second, so one statement polls all its
// idle groups. A group that has finished all its events is quiet, and hardly needs polling while notifications work.

// probe checks that notifications actually arrive. LISTEN can succeed without ever delivering any, for example behind a
// pooler in transaction mode. A process therefore sends a test notification for the invalid stream name "", unless it
// has recently received one from any process.
type probe struct {
	mu      sync.Mutex
	hints   <-chan struct{}
	sentAt  time.Time
	heardAt time.Time
}

const (
	probeStream   = ""
	probeInterval = 5 * time.Second
	probeTimeout  = 2 * probeInterval
)

// checkProbe reports whether notifications work, and whether the caller should send a test notification.
func (p *pgStore) checkProbe() (hasHints, mustSend bool) {
	if p.options.WithoutNotify {
		return false, false
	}
	probe := &p.notifier.probe
	probe.mu.Lock()
	defer probe.mu.Unlock()
	if probe.hints == nil {
		probe.hints, _ = p.Notify(probeStream) // never stopped, since it lives as long as the store
	}
	select {
	case <-probe.hints:
		probe.heardAt = time.Now()
	default:
	}
	mustSend = time.Since(probe.heardAt) >= probeInterval && time.Since(probe.sentAt) >= probeInterval
	if mustSend {
		probe.sentAt = time.Now()
	}
	return time.Since(probe.heardAt) < probeTimeout, mustSend
}

// FindQuiet implements [store.QuietFinder].
func (s *Store) FindQuiet(ctx context.Context, groups []store.GroupName) (quiet []store.GroupName, hasHints bool, err error) {
	p := s.store
	if err := p.begin(ctx); err != nil {
		return nil, false, err
	}
	hasHints, mustSend := p.checkProbe()
	if mustSend {
		p.sendNotice(&notice{Stream: probeStream, WakesAll: true})
	}
	if len(groups) == 0 {
		return nil, hasHints, nil
	}
	streams, names := splitNames(groups)
	err = p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		batch.Queue(p.sql("lookups_begin"))
		batch.Queue(p.sql("quiet_groups"), streams, names).Query(func(rows pgx.Rows) (err error) {
			quiet, err = pgx.CollectRows(rows, pgx.RowToStructByPos[store.GroupName])
			return err
		})
	})
	return quiet, hasHints, err
}

// FindDue implements [store.DueFinder].
func (p *pgStore) FindDue(ctx context.Context, groups []store.GroupName) (due []store.GroupName, err error) {
	if err := p.begin(ctx); err != nil {
		return nil, err
	}
	streams, names := splitNames(groups)
	served := make([]bool, len(groups))
	for i, name := range groups {
		g := p.watches.findGroup(name.Stream, name.Group)
		served[i] = g != nil && g.isServed() && !p.options.WithoutNotify
	}
	err = p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		due = nil
		batch.Queue(p.sql("due_groups"), streams, names, p.clock.NowParameter(), served).Query(func(rows pgx.Rows) (err error) {
			due, err = pgx.CollectRows(rows, pgx.RowToStructByPos[store.GroupName])
			return err
		})
	})
	return due, err
}
