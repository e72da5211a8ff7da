package dashboard

import (
	"context"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/storehook"
)

// Ten people who watch a page must not put ten times the load on the store, least of all during an outage. So each read
// has a key, and pages share its result while it is fresh. A read that took 300ms is fresh for 2.7s.

const (
	readTimeout = 10 * time.Second
	// detailsTimeout is for reads that a page can do without.
	detailsTimeout = 8 * time.Second
	minFreshTime   = time.Second // between two equal reads
	unusedAfter    = 2 * sampleInterval
)

// reads lets all open pages share what one of them has read from the store.
type reads struct {
	mu    sync.Mutex
	byKey map[string]*read
}

// read is one read of the store, under way or done.
type read struct {
	done     chan struct{} // closed when the other fields are set
	ended    time.Time
	freshFor time.Duration // for which the value is fresh
	value    any
	err      error
}

func (r *read) isDone() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

// share returns what load returns, or has returned for the same key a short time ago. Load gets the previous value. A value is used for at
// least a second, and for nine times as long as it took to read, so that a page keeps the store busy for at most a tenth of the time.
func share[T any](ctx context.Context, d *Dashboard, key string, load func(ctx context.Context, before T) (T, error)) (T, error) {
	r, before := d.reads.begin(key)
	if before != nil {
		loadInto(ctx, d, r, before.value, load)
	}
	select {
	case <-r.done:
	case <-ctx.Done():
	}
	if !r.isDone() {
		var none T
		return none, ctx.Err()
	}
	value, _ := r.value.(T)
	return value, r.err
}

// begin returns the latest read with this key. If the caller has to carry it out, begin also returns the one before.
func (rs *reads) begin(key string) (r, before *read) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	before = rs.byKey[key]
	if before != nil && (!before.isDone() || time.Since(before.ended) < before.freshFor) {
		return before, nil
	}
	if before == nil {
		before = new(read)
	}
	for key, r := range rs.byKey {
		if r.isDone() && time.Since(r.ended) > unusedAfter {
			delete(rs.byKey, key)
		}
	}
	if rs.byKey == nil {
		rs.byKey = make(map[string]*read)
	}
	r = &read{done: make(chan struct{})}
	rs.byKey[key] = r
	return r, before
}

// loadInto carries out the read. Others may wait for it, so it goes on if the browser that has asked for it leaves.
func loadInto[T any](ctx context.Context, d *Dashboard, r *read, before any, load func(ctx context.Context, before T) (T, error)) {
	defer close(r.done)
	ctx, cancel := context.WithTimeout(storehook.MarkMonitoring(context.WithoutCancel(ctx)), readTimeout)
	defer cancel()
	defer context.AfterFunc(d.lifetime.Context(), cancel)()
	began := time.Now()
	valueBefore, _ := before.(T)
	r.value, r.err = load(ctx, valueBefore)
	r.ended = time.Now()
	r.freshFor = max(minFreshTime, 9*r.ended.Sub(began))
	if r.err != nil { // the store may soon answer again
		r.freshFor = max(minFreshTime, r.ended.Sub(began))
	}
}

// forget makes the next pages read everything again. Call it after a change.
func (rs *reads) forget() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	clear(rs.byKey)
}
