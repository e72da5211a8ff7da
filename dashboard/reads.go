package dashboard

import (
	"context"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/storehook"
)

// Ten people watching a page must not put ten times the load on the store, least of all during an outage. Every read
// therefore has a key, and pages share its result while it is fresh.
//
// Someone who loads a page or presses a button gets a result that is at most a second old. An open page, however, asks
// again every second, which would keep the store busy with a slow read. Its updates therefore reuse such a result for
// nine times as long as the read takes, and the page says how old it is.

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
	done         chan struct{} // closed when the other fields are set
	began, ended time.Time
	// pause is how long updates reuse the result. It is long only if the previous read was slow too, because one slow
	// read, such as the first of a search, says little about the next.
	pause time.Duration
	value any
	err   error
}

// freshness describes the reads behind one page. It travels in the context.
type freshness struct {
	isUpdate bool // the page is already open

	mu     sync.Mutex
	oldest time.Time // when the oldest read began
}

type freshnessKey struct{}

func trackFreshness(ctx context.Context, isUpdate bool) (context.Context, *freshness) {
	f := &freshness{isUpdate: isUpdate, oldest: time.Now()}
	return context.WithValue(ctx, freshnessKey{}, f), f
}

func (f *freshness) add(r *read) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r.began.Before(f.oldest) {
		f.oldest = r.began
	}
}

func (r *read) isDone() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

func (r *read) isFresh(minFresh time.Duration, isUpdate bool) bool {
	if !r.isDone() {
		return true
	}
	age := time.Since(r.ended)
	return age < minFresh || isUpdate && age < r.pause
}

// share returns a fresh cached result for key, or else calls load with the previous value. That value may be minutes
// old, so load must not show any of it without checking that it is still true.
func share[T any](ctx context.Context, d *Dashboard, key string, load func(ctx context.Context, before T) (T, error)) (T, error) {
	return shareFor(ctx, d, key, minFreshTime, load)
}

// shareFor is like share, but keeps a result for at least minFresh instead of a second.
func shareFor[T any](ctx context.Context, d *Dashboard, key string, minFresh time.Duration, load func(ctx context.Context, before T) (T, error)) (T, error) {
	page, ok := ctx.Value(freshnessKey{}).(*freshness)
	if !ok {
		page = new(freshness)
	}
	r, before := d.reads.begin(key, minFresh, page.isUpdate)
	if before != nil {
		loadInto(ctx, d, r, before, load)
	}
	select {
	case <-r.done:
	case <-ctx.Done():
	}
	if !r.isDone() {
		var none T
		return none, ctx.Err()
	}
	page.add(r)
	value, _ := r.value.(T)
	return value, r.err
}

// begin returns the current read for key. If before is not nil, r is new and the caller must perform it; before then
// holds the previous result.
func (rs *reads) begin(key string, minFresh time.Duration, isUpdate bool) (r, before *read) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	before = rs.byKey[key]
	if before != nil && before.isFresh(minFresh, isUpdate) {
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
func loadInto[T any](ctx context.Context, d *Dashboard, r, before *read, load func(ctx context.Context, before T) (T, error)) {
	defer close(r.done)
	ctx, cancel := context.WithTimeout(storehook.MarkMonitoring(context.WithoutCancel(ctx)), readTimeout)
	defer cancel()
	defer context.AfterFunc(d.lifetime.Context(), cancel)()
	r.began = time.Now()
	valueBefore, _ := before.value.(T)
	r.value, r.err = load(ctx, valueBefore)
	r.ended = time.Now()
	r.pause = r.ended.Sub(r.began)
	if r.err == nil { // otherwise retry sooner, since the store may recover
		r.pause = 9 * min(r.pause, before.ended.Sub(before.began))
	}
}

// forget clears the cache. Call it after an action, so that the next page shows the change.
func (rs *reads) forget() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	clear(rs.byKey)
}
