// Package semaphore divides a group's MaxConcurrent among its processes. It is the rule of a distributed semaphore, without
// I/O, clock or lock. Package limiter reads the [Table], calls [Table.Update], and stores it with compare-and-swap.
//
// A place is the right to run one handler. A holder is a consumer or receiver that has leased some places. It uses them
// for one call after the other, so a call costs no round trip. Each holder changes only its own entry:
//
//  1. It takes free places, up to as many as it can use, and gives them back when it has become idle.
//  2. If it needs more and none is free, it makes a request. The table keeps one: that of the holder with the fewest
//     places, and among these the oldest.
//  3. One request is served in each turn. The others give up the places that they do not use. If they use all, the
//     largest gives up one, provided that the requester has none, or at least two fewer.
//  4. Slow and failing events may use nine tenths of the places. The rest is the reserve. It stays with a holder that
//     knows of such events, because a new holder would first have to hang on one to learn of it.
//  5. A holder whose calls all fail makes no request, and gives up all its places as soon as another holder makes one.
//
// For example, the limit is 5, and A has all places. B and C start. After three turns, they have 2, 2 and 1.
//
// A change must keep this: a holder never stores fewer places than it runs handlers, and may use only those that the
// other entries leave (TestRandomHoldersKeepTheLimit).
package semaphore

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/rates"
)

// maxHolders keeps the JSON of a table below the 16 KiB of a record. Further processes wait until an entry is gone.
const maxHolders = 250

// Table says who has the places of a group. It is stored as JSON. Earlier releases decode that as a [rates.State], so
// the two must not share the name of a field.
type Table struct {
	Holders []Holder `json:"holders,omitempty"`
	Request Request  `json:"request,omitzero"`
	// NextTurn is the time from which the request is served.
	NextTurn rates.Time `json:"next_turn,omitempty"`
}

// Holder is the lease of one consumer or receiver. The stored names are short, so that many fit into a record.
type Holder struct {
	ID      string     `json:"id"`
	Places  int        `json:"n"`
	ForSlow int        `json:"s"` // how many of them slow and failing events may use
	Expires rates.Time `json:"e"`
}

// Request asks the other holders for a place.
type Request struct {
	ID      string     `json:"id"`
	Has     int        `json:"has"` // how many places it has for its events
	Since   rates.Time `json:"since"`
	Expires rates.Time `json:"expires"`
}

// Demand describes a holder to [Table.Update].
type Demand struct {
	ID          string
	Limit       int // MaxConcurrent, as far as the holder knows
	Lease, Turn time.Duration

	Capacity int // how many handlers it can run
	Wanted   int // how many places it has a use for, up to Limit; 0 if it is idle or stops
	Running  int // handlers, now
	Used     int // the most handlers that it has recently run at once
	// ShortSince is since when it has needed more places than it has, or 0.
	ShortSince rates.Time
	// KnowsSlow is true if it knows of slow or failing events.
	KnowsSlow bool
	// Yields is true if all its calls fail, so that its places are better used by any other holder.
	Yields bool
	// Pinned is how many places besides the reserve no request can have now, such as those of slow calls.
	Pinned int
}

// Share says how much a holder may use once the table is stored.
type Share struct {
	Places  int // no handler may begin while so many run
	ForSlow int
	Reserve int // how many of the places it keeps from requests, for healthy events
	Others  int // the places of all other holders
}

// CountForSlow returns how many of some places slow and failing events may use.
func CountForSlow(places int) int { return min(max(places*9/10, 1), places) }

// Find returns the entry of a holder, or the zero value.
func (t *Table) Find(id string) Holder {
	i := slices.IndexFunc(t.Holders, func(h Holder) bool { return h.ID == id })
	if i < 0 {
		return Holder{}
	}
	return t.Holders[i]
}

// Expires returns the time from which the table means the same as an empty one.
func (t *Table) Expires() rates.Time {
	latest := t.Request.Expires
	for _, h := range t.Holders {
		latest = max(latest, h.Expires)
	}
	return latest
}

// Update changes the entry and the request of one holder. It reports whether the table must be stored.
func (t *Table) Update(d *Demand, now rates.Time) (share Share, isChanged bool) {
	t.Holders = slices.DeleteFunc(t.Holders, func(h Holder) bool { return h.Expires <= now })
	if t.Request.Expires <= now {
		t.Request = Request{}
	}
	before := t.Find(d.ID)
	t.Holders = slices.DeleteFunc(t.Holders, func(h Holder) bool { return h.ID == d.ID })
	if len(t.Holders) >= maxHolders {
		return Share{Others: d.Limit}, false
	}
	share, after := t.chooseShare(d, before, now)
	if after.Places > 0 {
		after.ID = d.ID
		after.Expires = d.renew(before.Expires, now)
		t.Holders = append(t.Holders, after)
	}
	request := t.Request
	t.updateRequest(d, before, after, now)
	return share, after != before || t.Request != request
}

// chooseShare returns what a holder may use, and the counts of its entry. The table has only the other holders.
func (t *Table) chooseShare(d *Demand, before Holder, now rates.Time) (share Share, after Holder) {
	roomForSlow := CountForSlow(d.Limit)
	roomForReserve := d.Limit - roomForSlow
	for _, h := range t.Holders {
		share.Others += h.Places
		roomForSlow -= h.ForSlow
		roomForReserve -= h.Places - h.ForSlow
	}
	most := max(min(d.Wanted, d.Limit-share.Others), 0)
	isRequested := t.Request.ID != "" && t.Request.ID != d.ID
	if d.Yields && isRequested {
		most = 0
	}
	if d.KnowsSlow {
		ownReserve := d.Capacity - CountForSlow(d.Capacity)
		share.Reserve = min(before.Places-before.ForSlow, ownReserve, max(roomForReserve, 0), most)
	}

	target := most
	if isRequested && now >= t.NextTurn {
		allButOne := d.Limit - share.Others - 1
		target = min(most, max(allButOne, t.countKept(d, before.Places, share.Reserve, now)))
		if d.ShortSince == 0 {
			target = min(target, d.Used+share.Reserve)
		}
	}
	// If it gave up the place of a slow call at once, that call would occupy the reserve.
	share.Places = max(target, min(d.Pinned+share.Reserve, before.Places, most))

	after.Places = max(share.Places, d.Running)
	after.ForSlow = min(after.Places-share.Reserve, max(roomForSlow, 0), CountForSlow(d.Capacity))
	share.ForSlow = min(after.ForSlow, target-share.Reserve)
	return share, after
}

// countKept returns how many of its places a busy holder need not give to the request.
func (t *Table) countKept(d *Demand, has, reserve int, now rates.Time) int {
	otherHasMore := slices.ContainsFunc(t.Holders, func(h Holder) bool { return h.Places > has })
	isOverdue := now >= max(t.NextTurn, t.Request.Since).Add(d.Turn) // the calls of the other may take hours
	switch {
	case otherHasMore && !isOverdue:
		return has
	case t.Request.Has == 0:
		return reserve
	}
	return min(has, reserve+t.Request.Has+1)
}

// updateRequest makes, renews or withdraws the request of a holder.
func (t *Table) updateRequest(d *Demand, before, after Holder, now rates.Time) {
	r := &t.Request
	isOwn := r.ID == d.ID
	has := after.Places
	if d.KnowsSlow { // with only the reserve, it could never find out that such events work again
		has = after.ForSlow
	}
	hasGrown := after.Places > before.Places || after.ForSlow > before.ForSlow
	canUseMore := after.Places < d.Wanted || has == 0 && d.Wanted > 0
	needsMore := d.ShortSince != 0 && !hasGrown && canUseMore && !d.Yields
	hasPriority := has < r.Has || has == r.Has && d.ShortSince < r.Since
	hasShrunk := after.Places < before.Places // it must not claim the place that it is handing over
	goesFirst := r.ID == "" || hasPriority && !hasShrunk
	switch {
	case isOwn && needsMore:
		r.Has = has
		r.Expires = d.renew(r.Expires, now)
	case isOwn && hasGrown:
		*r = Request{}
		t.NextTurn = now.Add(d.Turn)
	case isOwn:
		*r = Request{}
	case needsMore && goesFirst:
		*r = Request{ID: d.ID, Has: has, Since: d.ShortSince, Expires: now.Add(d.Lease)}
	}
}

// renew returns a new end for a lease of which a third is over, and otherwise its present end.
func (d *Demand) renew(expires, now rates.Time) rates.Time {
	if expires.Sub(now) > d.Lease*2/3 {
		return expires
	}
	return now.Add(d.Lease)
}
