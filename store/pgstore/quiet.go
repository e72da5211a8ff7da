package pgstore

import (
	"context"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store"
)

// A process with thousands of idle streams should not ask about each of them every second. This file has the two
// shortcuts: a group that has finished everything needs no poll while notifications work, and one statement finds the
// few streams that have scheduled events.

// probe finds out whether notifications arrive. LISTEN can succeed although none ever does, for example behind a pooler in transaction mode.
// So a process sends a hint for the stream "", which cannot exist, unless it has heard one of any process lately.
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

// checkProbe reports whether notifications work, and whether the caller should send a hint.
func (p *pgStore) checkProbe() (hasHints, mustSend bool) {
	if p.options.WithoutNotify {
		return false, false
	}
	probe := &p.notifier.probe
	probe.mu.Lock()
	defer probe.mu.Unlock()
	if probe.hints == nil {
		probe.hints, _ = p.Notify(probeStream) // for as long as the store lives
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

// findAllScheduled is NextScheduled for many streams. It finds the streams that have scheduled events, in place of looking at each. If there are
// more of them than the caller has named, that is no gain, and ok is false.
func (p *pgStore) findAllScheduled(ctx context.Context, streams []string) (next map[string]time.Time, now time.Time, ok bool, err error) {
	firsts := make(map[string]time.Time)
	err = p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		batch.Queue(p.sql("lookups_begin"))
		batch.Queue(p.sql("scheduled_next_all"), len(streams)+1).Query(func(rows pgx.Rows) error {
			var name *string
			var due time.Time
			tag, err := pgx.ForEachRow(rows, []any{&name, &due}, func() error {
				if name != nil {
					firsts[*name] = due.UTC()
				}
				return nil
			})
			ok = tag.RowsAffected() <= int64(len(streams))
			return err
		})
		batch.Queue("SELECT clock_timestamp()").QueryRow(scanRow(new(bool), &now))
	})
	if p.options.Clock != nil {
		now = p.options.Clock.Now()
	}
	next = make(map[string]time.Time)
	for _, name := range streams {
		if due, found := firsts[name]; found {
			next[name] = due
		}
	}
	return next, now.UTC(), ok, err
}
