package rheo

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/store"
)

// An operator pauses a group to stop it in all processes, for example while a dependency is down. The store records the
// pause and returns empty fetches. This is unrelated to the circuit breaker, which defers failing events; see [Hold].

// Pause stops delivery to this group in all processes, for example while you repair a service that the handler
// depends on. Consumers stay up and running handlers continue, but no handler starts more than 5 seconds after
// Pause returns. To wait for running handlers to finish, watch [GroupInfo].InFlight.
//
// The pause ends at until, according to the store's clock. If until is zero, it lasts until you call
// [Group.Resume]. A second pause replaces the first. The reason is shown to anyone who inspects the group, and
// Pause returns [ErrInvalid] if it is empty.
//
// Redis and MongoDB store the pause per partition, so only some partitions may be paused if Pause returns
// [ErrAmbiguous]. In that case, call it again.
func (g *Group) Pause(ctx context.Context, reason string, until time.Time) error {
	err := checkPause(reason, until)
	if err == nil {
		err = g.storePause(ctx, reason, until)
	}
	return g.wrapError("pause", err)
}

// Resume ends a pause and lifts any group-wide [Throttle]. It does nothing if there is neither. Paused keys stay
// paused.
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
		return invalidf("until", "must be in the years 1 to 9999; for an indefinite pause, pass the zero time")
	}
	return checkText("reason", reason, store.MaxReasonBytes)
}

// Pausing a key takes several steps. We write the end of the pause to the key's limit record (group_limits.go), and then flag
// the group, so that every fetch tells its consumer to check the records. The store may still be skipping the key
// because of an earlier wait, so every call that can shorten a wait also calls openKeys.

// PauseKey stops the delivery of one key's events in all processes, for example to suspend one customer while the
// others continue. The events wait in the store without using up attempts. Running handlers continue, but none
// starts for this key more than 5 seconds after PauseKey returns. With [OrderingPartition], a paused event also
// blocks the events behind it.
//
// The reason and until arguments work as in [Group.Pause], except that you end the pause with [Group.ResumeKey]. If
// PauseKey fails, call it again. It returns [ErrUnsupported] if the store does not implement [store.LimitKeeper].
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
	if err == nil && !until.IsZero() { // this pause may replace a longer one
		err = g.openKeys(ctx, []string{key})
	}
	return markAmbiguous(err, true)
}

// ResumeKey ends a key's pause and lifts any [Throttle] on it. It does nothing if there is neither. The group's
// rate limits still apply. If ResumeKey fails, call it again.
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

// endThrottle lifts a group-wide [Throttle].
func (g *Group) endThrottle(ctx context.Context) error {
	err := g.newLimitRecords(anyGroupID).Edit(ctx, endWaits, rates.Group)
	if errors.Is(err, ErrUnsupported) {
		return nil
	}
	return markAmbiguous(err, true)
}
