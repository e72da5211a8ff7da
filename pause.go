package rheo

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/store"
)

// A pause is an operator's command that stops a group in all processes, for example while the bank is down. It is kept
// in the store, whose fetches then return nothing. A circuit breaker that defers failing events is something
// else; see [Hold].

// Pause stops the delivery of events to this group, in all processes. Use it while you repair something that the handler needs.
// Consumers keep running. No handler begins more than 5 seconds after Pause has returned, and those that work already go on. To wait
// for them, watch [GroupInfo].InFlight.
//
// The pause ends at the time until, by the clock of the store. If until is zero, it lasts until you call [Group.Resume]. A second
// pause replaces the first. People who look at the group see the reason. If it is empty, Pause returns [ErrInvalid].
//
// Redis and MongoDB keep the pause in each partition. After [ErrAmbiguous], only some may be paused, so repeat the call.
func (g *Group) Pause(ctx context.Context, reason string, until time.Time) error {
	err := checkPause(reason, until)
	if err == nil {
		err = g.storePause(ctx, reason, until)
	}
	return g.wrapError("pause", err)
}

// Resume ends a pause, and a wait of the whole group that a handler has asked for with [Throttle]. If there is neither, it does nothing. Paused
// keys stay paused.
func (g *Group) Resume(ctx context.Context) error {
	err := g.storePause(ctx, "", time.Time{})
	if err == nil {
		err = g.endThrottle(ctx)
	}
	return g.wrapError("resume", err)
}

func (g *Group) storePause(ctx context.Context, reason string, until time.Time) error {
	if err := g.checkCall(ctx); err != nil {
		return err
	}
	return g.stream.client.store.PauseGroup(ctx, g.stream.name, g.name, reason, until)
}

func checkPause(reason string, until time.Time) error {
	if reason == "" {
		return invalidf("reason", "is empty; tell your colleagues why the group is paused")
	}
	if checkTimestamp(until) != nil {
		return invalidf("until", "must lie in the years 1 to 9999; for a pause without an end, pass the zero time")
	}
	return checkText("reason", reason, store.MaxReasonBytes)
}

// The pause of one key is not atomic. First the key's record (limits.go) gets the end of the pause. Then the group gets
// an announcement, which comes with each fetch, and tells consumers that they must look at the records. The store may
// still skip the key because of an earlier wait, so each call that can shorten its wait also calls openKeys.

// PauseKey stops the delivery of the events with one key, in all processes. Use it to stop one customer while the others go on. The events wait in
// the store and lose no attempt. Handlers that work already go on, and none begins more than 5 seconds after PauseKey has returned. With
// [OrderingPartition], the events behind one with this key wait, too.
//
// Reason and until mean the same as for [Group.Pause], but it is [Group.ResumeKey] that ends the pause. If PauseKey fails, call it again. It returns
// [ErrUnsupported] if the store is no [store.LimitKeeper].
func (g *Group) PauseKey(ctx context.Context, key, reason string, until time.Time) error {
	return g.wrapError("pause a key of", g.pauseKey(ctx, key, reason, until))
}

func (g *Group) pauseKey(ctx context.Context, key, reason string, until time.Time) error {
	if err := cmp.Or(g.checkKeyCall(ctx, key), checkPause(reason, until)); err != nil {
		return err
	}
	end := rates.Time(rates.Never)
	if !until.IsZero() {
		end = max(rates.TimeOf(until), 0)
	}
	records := g.newLimitRecords(anyGroupID)
	pause := func(_ rates.Scope, s *rates.State, _ rates.Time) {
		s.Key = key
		s.PausedUntil = end
		s.PauseReason = reason
	}
	if err := records.Edit(ctx, pause, rates.Key(key)); err != nil {
		return err
	}
	err := records.AnnounceWait(ctx, end)
	if err == nil && !until.IsZero() { // it may replace a longer pause
		err = g.openKeys(ctx, []string{key})
	}
	return markAmbiguous(err, true)
}

// ResumeKey ends the pause of a key, and a wait that a handler has asked for with [Throttle]. If there is neither, it does nothing. The rates of the
// group still apply. If ResumeKey fails, call it again.
func (g *Group) ResumeKey(ctx context.Context, key string) error {
	return g.wrapError("resume a key of", g.resumeKey(ctx, key))
}

func (g *Group) resumeKey(ctx context.Context, key string) error {
	if err := g.checkKeyCall(ctx, key); err != nil {
		return err
	}
	records := g.newLimitRecords(anyGroupID)
	if err := records.Edit(ctx, endWaits, rates.Key(key)); err != nil {
		return err
	}
	err := g.openKeys(ctx, []string{key})
	if err == nil {
		err = records.AnnounceLastResume(ctx)
	}
	if err == nil {
		err = records.RemoveAllExpired(ctx)
	}
	return markAmbiguous(err, true)
}

func endWaits(_ rates.Scope, s *rates.State, _ rates.Time) {
	s.ThrottledUntil = 0
	s.PausedUntil = 0
	s.PauseReason = ""
}

// endThrottle ends a [Throttle] of the whole group.
func (g *Group) endThrottle(ctx context.Context) error {
	err := g.newLimitRecords(anyGroupID).Edit(ctx, endWaits, rates.Group)
	if errors.Is(err, ErrUnsupported) {
		return nil
	}
	return markAmbiguous(err, true)
}
