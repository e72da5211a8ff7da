package ratestate

import (
	"context"

	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/store"
)

// A wait is a throttle, which a handler requests, or an operator's pause of a key. Each wait is stored in a limit
// record. However, consumers read no records while their group has no limits, so that such groups pay nothing for the
// feature. A wait therefore also has to be announced in the group's settings, which every fetch reports:
//
//	kind of wait  announced as                      in effect until
//	timed         the latest end time of all waits  that time has passed
//	indefinite    a nonzero random number           AnnounceLastResume withdraws the number
//
// Every wait must stay announced for as long as it lasts. Announcing it for too long merely costs extra reads.

func (r Records) announce(ctx context.Context, a store.Announcement) error {
	return r.Keeper.AnnounceLimits(ctx, r.Group, a)
}

// AnnounceWait makes all of the group's consumers check their events against the limit records until the given time,
// which may be [rates.Never].
func (r Records) AnnounceWait(ctx context.Context, until rates.Time) error {
	if until == rates.Never {
		// Use a fresh number, so that a concurrent AnnounceLastResume cannot withdraw this announcement.
		return r.announce(ctx, store.Announcement{Pause: randomVersion()})
	}
	return r.announce(ctx, store.Announcement{WaitsUntil: int64(until)})
}

// AnnounceLastResume is called after a key is resumed. If no key is paused indefinitely any more, it withdraws the
// announcement so that consumers can stop reading the records.
//
// It first announces its own random number, then looks for an indefinite pause, and withdraws the number if it finds
// none. The order matters: a pause that is announced in between replaces the number, which makes the withdrawal a
// no-op.
func (r Records) AnnounceLastResume(ctx context.Context) error {
	number := randomVersion()
	if err := r.announce(ctx, store.Announcement{Pause: number}); err != nil {
		return err
	}
	latest, _, err := r.readRecords(ctx, store.ReadLimitsRequest{Latest: 1}) // the record that expires last
	if err != nil || len(latest) > 0 && latest[0].Expires >= rates.Never {
		return err
	}
	return r.announce(ctx, store.Announcement{EndPause: number})
}
