package ratestate

import (
	"context"

	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/store"
)

// A wait is a throttle (a handler asks for it) or the pause of a key (an operator does). It is a record in the store. But consumers read no records
// while their group has no limits, so that such groups pay nothing. This file announces waits: it writes into the settings of the group, which
// each fetch reports, that there are records to read.
//
//	a wait          is announced by                   until
//	with an end     the latest end of all waits       that time has passed
//	without an end  a random number that is not 0     AnnounceLastResume withdraws the number
//
// A change must keep that every wait is announced for as long as it lasts. To announce too long only costs reads.

func (r Records) announce(ctx context.Context, a store.Announcement) error {
	return r.Keeper.AnnounceLimits(ctx, r.Group, a)
}

// AnnounceWait makes all consumers of the group check their events with the records until a time, which may be [rates.Never].
func (r Records) AnnounceWait(ctx context.Context, until rates.Time) error {
	if until == rates.Never {
		return r.announce(ctx, store.Announcement{Pause: randomVersion()}) // a new number, which a concurrent AnnounceLastResume cannot withdraw
	}
	return r.announce(ctx, store.Announcement{WaitsUntil: int64(until)})
}

// AnnounceLastResume follows each resume of a key. If no key is paused indefinitely any more, it spares consumers the reads of the records.
// It first announces a random number of its own, then looks for such a pause, and withdraws the number if there is none. The order matters:
// a pause that is announced in between replaces the number, so the withdrawal has no effect.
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
