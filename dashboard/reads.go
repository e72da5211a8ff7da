package dashboard

import (
	"context"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/storehook"
)

// Ten people watching a page must not put ten times the load on the store, least of all during an outage. Every read
// therefore has a key, and pages share its result while it is fresh.

const (
	readTimeout = 10 * time.Second
	// detailsTimeout applies to optional reads, so that the page can still be rendered without them.
	detailsTimeout = 8 * time.Second
	minFreshTime   = time.Second // the usual minimum between two reads with the same key
	unusedAfter    = 2 * sampleInterval
)

type reads struct {
	mu    sync.Mutex
	byKey map[string]*read
}

// A read is a store read that is either in progress or complete.
type read struct {
	done     chan struct{} // closed when the other fields are set
	ended    time.Time
	freshFor time.Duration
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

// share returns a fresh cached result for key, or else calls load with the previous value. A result stays fresh for
// nine times as long as it took to load, and at least a second, so that each read keeps the store busy for at most a
// tenth of the time.
func share[T any](ctx context.Context, d *Dashboard, key string, load func(ctx context.Context, before T) (T, error)) (T, error) {
	return shareFor(ctx, d, key, minFreshTime, load)
}

// shareFor is like share, but keeps a result for at least minFresh instead of a second.
func shareFor[T any](ctx context.Context, d *Dashboard, key string, minFresh time.Duration, load func(ctx context.Context, before T) (T, error)) (T, error) {
	r, before := d.reads.begin(key)
	if before != nil {
		r.freshFor = minFresh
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

// begin returns the current read for key. If before is not nil, r is new and the caller must perform it; before then
// holds the previous result.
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

// loadInto performs the read. Other requests may be waiting for the result, so it continues even if the browser that
// started it disconnects.
func loadInto[T any](ctx context.Context, d *Dashboard, r *read, before any, load func(ctx context.Context, before T) (T, error)) {
	defer close(r.done)
	ctx, cancel := context.WithTimeout(storehook.MarkMonitoring(context.WithoutCancel(ctx)), readTimeout)
	defer cancel()
	defer context.AfterFunc(d.lifetime.Context(), cancel)()
	began := time.Now()
	valueBefore, _ := before.(T)
	r.value, r.err = load(ctx, valueBefore)
	r.ended = time.Now()
	r.freshFor = max(r.freshFor, 9*r.ended.Sub(began))
	if r.err != nil { // retry sooner, since the store may recover
		r.freshFor = max(minFreshTime, r.ended.Sub(began))
	}
}

// forget clears the cache. Call it after an action, so that the next page shows the change.
func (rs *reads) forget() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	clear(rs.byKey)
}
