package rheo

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/store"
)

// If only the events of some keys or of one type fail, the consumer holds those and goes on with the rest. It gives their events back with a
// delay, without calling the handler, and tries a few in each round. The first success ends the hold. Groups with an ordering need no holds:
// there, a failed event holds back its key by itself.

const (
	maxHolds       = 100
	maxFailingKeys = 10_000 // whose failures are counted
	// returnRate is how many held events a second come back at most, so that millions of them keep neither the store nor the consumer busy.
	returnRate    = 2000
	maxReturnTime = 15 * time.Minute
	// After longHold, a round has up to longTries, if other events succeed. So the events of a key that is gone become dead letters in the end.
	longHold, longTries = time.Hour, 100
	// idleHold is the time after which a hold without events is forgotten.
	idleHold = 2 * time.Hour
)

// scope names the events with a key, or those of a type.
type scope struct {
	field string // "key" or "type"
	value string
}

// traits are what the scopes of an event depend on.
type traits struct{ key, eventType string }

func (t traits) scopes() [2]scope { return [2]scope{{"key", t.key}, {"type", t.eventType}} }

func (t traits) isIn(s scope) bool { all := t.scopes(); return s == all[0] || s == all[1] }

type hold struct {
	scope
	reason    string // of the last failure before the hold
	began     time.Time
	seen      time.Time // the last event
	isLogged  bool
	wasOutage bool // no other event has succeeded while it lasted, except just before its end
	// firstSuccess is when an event has succeeded for the first time since it began.
	firstSuccess time.Time
	round        int
	nextRound    time.Time
	passes       int        // how many events may be tried in this round
	lastTry      *heldLease // nil if this round has had none
}

// holds has the holds of a run. It is safe for concurrent use.
type holds struct {
	mostTrying int         // how many handlers may be busy with tries
	isActive   atomic.Bool // a key has failed, or there is a hold

	mu          sync.Mutex
	failures    map[string]int // new events in a row, by key
	all         map[scope]*hold
	ended       []*hold   // that the fetch loop does not know of yet
	lastSuccess time.Time // while isActive
	lastBegin   time.Time // of a hold
	lastReturn  time.Time // when the last event that was given back comes again
}

func newHolds(handlers int) *holds {
	return &holds{mostTrying: max(handlers/2, 1), failures: make(map[string]int), all: make(map[scope]*hold)}
}

// find returns the hold of an event, or nil. The caller holds the lock.
func (h *holds) find(t traits) *hold {
	for _, s := range t.scopes() {
		if found := h.all[s]; found != nil {
			return found
		}
	}
	return nil
}

func (h *holds) has(t traits) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.find(t) != nil
}

// begin returns false if there are too many holds. The caller holds the lock.
func (h *holds) begin(reason string, scopes ...scope) (ok bool) {
	if len(h.all)+len(scopes) > maxHolds {
		return false
	}
	now := time.Now()
	for _, s := range scopes {
		s.value = strings.Clone(s.value)
		h.all[s] = &hold{scope: s, reason: reason, began: now, seen: now, round: 1, nextRound: now.Add(pauseRounds.delay(1))}
	}
	h.lastBegin = now
	h.isActive.Store(true)
	return true
}

// recordFailure counts a new event that has failed. It reports whether its key is held now.
func (h *holds) recordFailure(key, reason string) (begins bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.failures) >= maxFailingKeys {
		clear(h.failures)
	}
	h.isActive.Store(true)
	h.failures[strings.Clone(key)]++
	return h.failures[key] >= pauseAfter && h.all[scope{"key", key}] == nil && h.begin(reason, scope{"key", key})
}

// recordSuccess reports whether a hold has ended.
func (h *holds) recordSuccess(t traits) (ends bool) {
	if !h.isActive.Load() {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.failures, t.key)
	now := time.Now()
	if !h.lastSuccess.After(h.lastBegin) {
		for _, one := range h.all {
			one.firstSuccess = cmp.Or(one.firstSuccess, now)
		}
	}
	for _, s := range t.scopes() {
		if found := h.all[s]; found != nil {
			delete(h.all, s)
			// When an outage ends, other events can succeed before the next tries.
			found.wasOutage = found.firstSuccess.Sub(found.began) > shortPause && now.Sub(found.firstSuccess) <= 3*pauseRounds.max
			h.ended, ends = append(h.ended, found), true
		}
	}
	h.lastSuccess = now
	h.isActive.Store(len(h.failures)+len(h.all) > 0)
	return ends
}

// holdNews says what the fetch loop has to do.
type holdNews struct {
	began, ended []*hold
	untried      []scope // have had no event for a whole round
	nextRound    time.Duration
}

// beginRounds begins the rounds that are due.
func (h *holds) beginRounds() holdNews {
	h.mu.Lock()
	defer h.mu.Unlock()
	news, now := holdNews{ended: h.ended, nextRound: 24 * time.Hour}, time.Now()
	h.ended = nil
	maps.DeleteFunc(h.all, func(_ scope, one *hold) bool { return now.Sub(one.seen) > idleHold })
	for _, one := range h.all {
		if !one.isLogged {
			one.isLogged, news.began = true, append(news.began, one)
		}
		if !now.Before(one.nextRound) {
			if one.passes > 0 && one.seen.Before(now.Add(-pauseRounds.min)) {
				news.untried = append(news.untried, one.scope)
			}
			most := mostTries
			if h.lastSuccess.Sub(one.began) > longHold {
				most = longTries
			}
			one.passes = max(min(1<<min(one.round-1, 10), most)/len(h.all), 1)
			one.round++
			one.nextRound = now.Add(pauseRounds.delay(one.round))
		}
		news.nextRound = min(news.nextRound, one.nextRound.Sub(now))
	}
	return news
}

// divide returns the batches for the handlers, and the events to give back. The tries of a hold are one batch, so they need one handler. The
// events come again with the next round, or later if they are many: each takes the time that spacing says.
func (h *holds) divide(batches [][]*heldLease, spacing time.Duration) (free, tries [][]*heldLease, held []pendingSettle) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.all) == 0 {
		h.lastReturn = time.Time{}
		return batches, nil, nil
	}
	byHold := make(map[*hold][]*heldLease)
	for _, batch := range batches {
		if one := h.find(batch[0].traits); one != nil {
			byHold[one] = append(byHold[one], batch...)
		} else {
			free = append(free, batch)
		}
	}
	now := time.Now()
	for one, leases := range byHold {
		one.seen = now
		if n := min(one.passes, len(leases)); n > 0 && !one.isTrying() && h.countTrying() < h.mostTrying {
			rand.Shuffle(len(leases), func(i, j int) { leases[i], leases[j] = leases[j], leases[i] }) // there may be many bad ones in a row
			one.passes, one.lastTry = one.passes-n, leases[n-1]
			tries, leases = append(tries, leases[:n:n]), leases[n:]
		}
		h.lastReturn = earlierOf(laterOf(h.lastReturn, now).Add(time.Duration(len(leases))*spacing), now.Add(maxReturnTime))
		for _, l := range leases {
			if l.giveBack() {
				held = append(held, pendingSettle{lease: l, decision: l.putOff(max(laterOf(h.lastReturn, one.nextRound).Sub(now), pauseRounds.min/2))})
			}
		}
	}
	return free, tries, held
}

func (h *hold) isTrying() bool { return h.lastTry != nil && !h.lastTry.isDecided() }

// countTrying returns how many holds have tries. The caller holds the lock.
func (h *holds) countTrying() (n int) {
	for _, one := range h.all {
		if one.isTrying() {
			n++
		}
	}
	return n
}

// tendHolds does what the holds need besides fetches, and returns the time until the next round.
func (r *run) tendHolds(ctx context.Context) time.Duration {
	news := r.pause.holds.beginRounds()
	for _, one := range news.began {
		r.report.logger.LogAttrs(ctx, slog.LevelWarn, "the events of one key or type fail, so the consumer holds them back and goes on with the others",
			slog.String(one.field, one.value), slog.String("error", one.reason))
		r.settler.releaseUnstarted(slices.DeleteFunc(r.leases.list(), func(l *heldLease) bool { return !l.traits.isIn(one.scope) }))
	}
	for _, one := range news.ended {
		took := time.Since(one.began)
		r.report.logger.LogAttrs(ctx, slog.LevelInfo, "an event has succeeded, so the consumer no longer holds back its key or type",
			slog.String(one.field, one.value), slog.Duration("held", took.Round(time.Millisecond)))
		r.retryAll(ctx, one.scope, took)
		if one.wasOutage {
			r.retryAll(ctx, scope{}, took)
		}
	}
	for _, s := range news.untried {
		r.retryNow(ctx, r.pause.delayed.take(1, func(t traits) bool { return t.isIn(s) }))
	}
	return news.nextRound
}

// leaseUnheld is like leaseEvents. It gives back the events that are held, and reports them as skipped. They need no handler, so it asks for more
// than wanted if it expects some.
func (r *run) leaseUnheld(ctx context.Context, wanted int) ([][]*heldLease, store.FetchReport, error) {
	if r.pause == nil {
		return r.leaseEvents(ctx, wanted, false)
	}
	asked, limit := time.Now(), max(wanted, min(wanted+2*r.pause.heldInFetch, r.leases.countFree(), store.MaxBatch))
	batches, report, err := r.leaseEvents(ctx, limit, false)
	r.pause.delayed.recordFetched(batches)
	if len(batches) == 0 || r.hasOrdering() {
		return batches, report, err
	}
	spacing := time.Second / returnRate
	if len(batches) == limit { // if the store is slow, most of its time must be left for other events
		spacing = max(spacing, 4*time.Since(asked)/time.Duration(limit))
	}
	free, tries, held := r.pause.holds.divide(batches, spacing)
	r.settler.submitBatch(held...)
	r.pause.heldInFetch = len(held)
	report.Skipped += int64(len(held))
	if len(free) > wanted {
		r.settler.releaseUnstarted(slices.Concat(free[wanted:]...))
		free = free[:wanted]
	}
	for _, l := range slices.Concat(tries...) {
		l.isTry = true
	}
	return append(free, tries...), report, nil
}

// searchInterval is how often a paused consumer looks for events that may succeed.
const searchInterval = 2 * time.Second

// search looks whether the failures that have paused a consumer concern only some keys or a type. That is assumed if the group has other
// events to handle. If those fail, too, the consumer pauses again.
type search struct {
	scopes []scope
	looked map[int]int64 // by partition: up to which sequence there are no other events
}

// holdFailing ends the pause, and holds the keys or the type of its failures, if the group has other events.
func (r *run) holdFailing(ctx context.Context, s *search) (ok bool) {
	if len(s.scopes) == 0 || r.hasOrdering() || !r.hasOtherEvents(ctx, s) {
		return false
	}
	h := r.pause.holds
	h.mu.Lock()
	ok = r.pause.isOn() && h.begin(*r.pause.reason.Load(), s.scopes...)
	h.mu.Unlock()
	if ok {
		r.pause.endStreak()
	}
	return ok
}

// hasOtherEvents reads each event once, in the store. If the store fails, the next fetch reports that.
func (r *run) hasOtherEvents(ctx context.Context, s *search) bool {
	info, err := r.describeGroup(ctx)
	if err != nil {
		return false
	}
	where, _ := info.Config.Filter.parse()
	r.pause.holds.mu.Lock()
	for _, other := range slices.AppendSeq(slices.Clone(s.scopes), maps.Keys(r.pause.holds.all)) {
		where = append(where, store.Predicate{Field: other.field, Op: "!=", Values: []any{other.value}})
	}
	r.pause.holds.mu.Unlock()
	ctx, end := r.descriptions.limitTime(ctx, maxCallTime)
	defer end()
	for i := range info.Partitions {
		p := &info.Partitions[i]
		after := max(p.Frontier, s.looked[p.Partition])
		if after >= p.Last || len(r.partitions) > 0 && !slices.Contains(r.partitions, p.Partition) {
			continue
		}
		found, _, err := r.client.store.Query(ctx, store.QueryRequest{Stream: info.Stream, Limit: 1, Where: append([]store.Predicate{
			{Field: "partition", Op: "=", Values: []any{jsonNumber(p.Partition)}},
			{Field: "sequence", Op: ">", Values: []any{jsonNumber(int(after))}},
		}, where...)})
		if err != nil || len(found) > 0 {
			return err == nil
		}
		s.looked[p.Partition] = p.Last
	}
	return false
}
