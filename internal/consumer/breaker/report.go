package breaker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/observe"
)

// This file reports a consumer's holds (its slow and open circuits) to the log, to the observer, and in a copy in the
// store that other processes can show. The copy expires, so a killed process leaves nothing behind. Nothing here
// affects which events are handled, but operators search for these log messages and the guides quote them.
//
// Package diagnosis derives findings from the copy, so changing what is saved, or when, changes the findings. An
// erasure deletes the copy without telling the consumer, which leaves the holds missing for up to about renewHoldsTime.

const (
	// Thousands of keys can fail at once, and a hold can end within a second. The log therefore names at most maxLogged
	// holds at a time, and only holds that have lasted for logDelay.
	maxLogged = 100
	logDelay  = 4 * time.Second
)

// loggedHolds tracks the holds whose start has been logged, but not yet their end.
type loggedHolds struct {
	outageSince time.Time // zero unless the log says that all events are failing
	triesBefore int       // bulkhead.tries when the outage was logged
	byScope     map[circuits.Scope]circuits.Hold
}

// logOutage reports when the circuit for all events opens or closes.
func (b *Breaker) logOutage(ctx context.Context) {
	b.mu.Lock()
	all := *b.circuits.Everything
	tries := b.bulkhead.tries
	b.mu.Unlock()
	logged := &b.logged
	switch {
	case logged.outageSince.IsZero() && all.State == circuits.Open && time.Since(all.Since) >= logDelay:
		logged.outageSince = all.Since
		logged.triesBefore = tries
		reason := all.Describe().Reason
		b.config.Logger.WarnContext(ctx, "all events are failing, so the circuit breaker opens; the consumer probes a few events from "+
			"time to time, and resumes automatically when one succeeds", "failures", all.CountFailures(), "error", reason)
		b.config.Owner.Notify(ctx, observe.Paused, errors.New(reason))
	case !logged.outageSince.IsZero() && !all.Since.Equal(logged.outageSince):
		b.config.Logger.InfoContext(ctx, "an event has succeeded, so the circuit breaker closes",
			"paused", time.Since(logged.outageSince).Round(time.Millisecond), "tries", tries-logged.triesBefore)
		b.config.Owner.Notify(ctx, observe.Resumed, nil)
		logged.outageSince = time.Time{}
	}
}

// logHolds logs the start and end of holds for keys and types. It names no new holds while all events are failing.
func (b *Breaker) logHolds(ctx context.Context, present []circuits.Hold) {
	ended := b.logged.byScope
	room := maxLogged - len(ended)
	b.logged.byScope = make(map[circuits.Scope]circuits.Hold)
	for _, h := range present {
		before, isLogged := ended[h.Scope]
		isNews := (h.Field == circuits.Key || h.Field == circuits.Type) && time.Since(h.Since) >= logDelay
		switch {
		case isLogged && before.IsSlow == h.IsSlow:
		case !isLogged && (!isNews || room <= 0 || !b.logged.outageSince.IsZero()):
			continue
		case h.IsSlow:
			room--
			b.config.Logger.InfoContext(ctx, "the events of one key or type are slow and need more handlers than are spare, so the "+
				"circuit breaker defers some; the others continue", string(h.Field), h.Value)
		default:
			room--
			b.config.Logger.WarnContext(ctx, "the events of one key or type fail, so the circuit breaker defers them; the others continue",
				string(h.Field), h.Value, "error", h.Reason)
		}
		b.logged.byScope[h.Scope] = h
		delete(ended, h.Scope)
	}
	for _, h := range ended {
		b.config.Logger.InfoContext(ctx, "an event has succeeded or none is left, so the circuit breaker closes for its key or type",
			string(h.Field), h.Value, "held", time.Since(h.Since).Round(time.Millisecond))
	}
}

// ListHolds returns the consumer's holds, in the order of [circuits.Circuits.ListHolds]. Any goroutine may call it.
func (b *Breaker) ListHolds() []circuits.Hold {
	if !b.HasIncident() {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.backlog.isGone() {
		return nil
	}
	return b.circuits.ListHolds(time.Now())
}

const (
	// Holds are checked every checkHoldsTime, and saved if they have changed or if renewHoldsTime has passed.
	checkHoldsTime = 3 * time.Second
	renewHoldsTime = time.Minute
	// keepHoldsTime is how long the store shows a killed process's holds. It allows a live process to miss one renewal.
	keepHoldsTime = 2*renewHoldsTime + timing.MaxCallTime
	// maxSavedHolds is how many of a process's holds are saved in full. The rest are only counted.
	maxSavedHolds = 10
)

type savedHolds struct {
	holds   []circuits.Hold
	savedAt time.Time
	// nextCheck is set during an incident, and afterwards until the store's copy has been removed.
	nextCheck timing.Deadline
}

func (s *savedHolds) isOutdated(present []circuits.Hold) bool {
	if !slices.Equal(selectNamed(present), s.holds) {
		return true
	}
	return len(present) > 0 && time.Since(s.savedAt) >= renewHoldsTime
}

func selectNamed(all []circuits.Hold) []circuits.Hold { return all[:min(len(all), maxSavedHolds)] }

// reportHoldsIfDue updates the log and the store's copy of the holds, and returns when to call it again.
func (b *Breaker) reportHoldsIfDue(ctx context.Context) timing.Deadline {
	saved := &b.saved
	switch {
	case !saved.nextCheck.IsSet(): // a hold that ends at once isn't worth a write
		saved.nextCheck = timing.After(checkHoldsTime)
	case saved.nextCheck.IsDue():
		present := b.ListHolds()
		b.logHolds(ctx, present)
		if saved.isOutdated(present) {
			b.saveHolds(ctx, present)
		}
		saved.nextCheck = timing.After(checkHoldsTime)
		if len(saved.holds) == 0 && !b.hasIncident.Load() {
			saved.nextCheck = timing.Deadline{}
		}
	}
	return saved.nextCheck
}

// saveHolds replaces this process's holds in the store. After a temporary error, the next check tries again. Any other
// error counts as success, because a retry would fail in the same way.
func (b *Breaker) saveHolds(ctx context.Context, all []circuits.Hold) {
	named := selectNamed(all)
	ctx, end := b.config.Calls.WithTimeout(ctx, timing.MaxCallTime)
	defer end()
	err := b.config.Owner.SaveHolds(ctx, named, len(all)-len(named), keepHoldsTime)
	if errkind.IsTemporary(err) {
		return
	}
	b.saved.holds = named
	b.saved.savedAt = time.Now()
}
