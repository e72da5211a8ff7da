// Package semaphore divides a group's MaxConcurrent among its processes. It contains the logic of a distributed
// semaphore, with no I/O, clock or locks. Package limiter reads the [Table], calls [Table.Update], and stores the
// result by compare-and-swap.
//
// A concurrency slot ("place" in the identifiers) is permission to run one handler. A holder is a consumer or receiver
// that has leased some slots. It reuses them for successive handler calls, so a call costs no round trip. Each holder
// changes only its own entry, following these rules:
//
//  1. A holder takes as many free slots as it can use, and returns them when it becomes idle.
//  2. If it needs more and none are free, it files a request. The table has room for only one request. The holder with
//     the fewest slots has priority, and the oldest request wins a tie.
//  3. One request is served per turn (Demand.Turn). To serve it, the other holders give up their unused slots. If all
//     slots are in use, the holder with the most slots gives one up, provided that the requester has no slots, or at
//     least two fewer than that holder.
//  4. Slow and failing events leave a tenth of the slots as a reserve. That tenth is rounded down, or up while calls
//     fail. The reserve stays with a holder that knows which events are slow or failing. A new holder would find that
//     out only by hanging on such an event.
//  5. A holder whose calls all fail files no request, and gives up all its slots as soon as another holder files one.
//
// For example, suppose that the limit is 5 and A has all the slots when B and C start. After three turns, they have 2,
// 2 and 1.
//
// The invariant is that a holder's entry never lists fewer slots than it has handlers running, and that a holder uses
// only the slots that the other entries leave (TestRandomHoldersKeepTheLimit).
package semaphore

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/rates"
)

// maxHolders keeps a table's JSON below the 16 KiB limit for a record. Any further process has to wait until an entry
// is removed.
const maxHolders = 250

// Table records who holds a group's concurrency slots. It is stored as JSON.
type Table struct {
	Holders []Holder `json:"holders,omitempty"`
	Request Request  `json:"request,omitzero"`
	// NextTurn is the earliest time at which the request may be served.
	NextTurn rates.Time `json:"next_turn,omitempty"`
}

// Holder is one consumer's or receiver's lease on slots. The JSON names are short so that many holders fit into a
// record.
type Holder struct {
	ID      string     `json:"id"`
	Places  int        `json:"n"`
	ForSlow int        `json:"s"` // how many of the slots are available to slow and failing events
	Expires rates.Time `json:"e"`
}

// Request asks the other holders for a slot.
type Request struct {
	ID      string     `json:"id"`
	Has     int        `json:"has"` // how many slots the requester can already use for its events
	Since   rates.Time `json:"since"`
	Expires rates.Time `json:"expires"`
}

// Demand describes a holder to [Table.Update].
type Demand struct {
	ID          string
	Limit       int // MaxConcurrent, as last seen by the holder
	Lease, Turn time.Duration

	Capacity int // how many handlers the holder can run
	Wanted   int // how many slots it could use, up to Limit; 0 if it is idle or stopping
	Running  int // how many handlers are running now
	Used     int // the recent peak of Running
	// ShortSince is when the holder began to need more slots than it has, or 0 if it has enough.
	ShortSince rates.Time
	// KnowsSlow is true if the holder has identified slow or failing events.
	KnowsSlow bool
	// KnowsFailing is true if some of those events fail.
	KnowsFailing bool
	// Yields is true if all of the holder's calls are failing, so that any other holder would make better use of its
	// slots.
	Yields bool
	// Pinned is the number of slots, not counting the reserve, that cannot be handed over now, for example because slow
	// calls occupy them.
	Pinned int
}

// Share says how many slots a holder may use once the table has been stored.
type Share struct {
	Places  int // no handler may start while this many are running
	ForSlow int
	Reserve int // how many of the slots are kept for healthy events, even if another holder requests them
	Others  int // the total slots of all other holders
}

// CountForSlow returns how many of the given slots are available to slow events that succeed. The reserve is rounded
// down, because a whole slot out of a few would cost those events much more than a tenth.
func CountForSlow(places int) int { return places - places/10 }

// CountForFailing returns how many of the given slots are available to failing events. They leave at least one slot,
// unless there is only one.
func CountForFailing(places int) int { return min(max(places*9/10, 1), places) }

func (d *Demand) countUnreserved(places int) int {
	if d.KnowsFailing {
		return CountForFailing(places)
	}
	return CountForSlow(places)
}

// Find returns a holder's entry, or the zero value.
func (t *Table) Find(id string) Holder {
	i := slices.IndexFunc(t.Holders, func(h Holder) bool { return h.ID == id })
	if i < 0 {
		return Holder{}
	}
	return t.Holders[i]
}

// Expires returns the time from which the table is equivalent to an empty table.
func (t *Table) Expires() rates.Time {
	latest := t.Request.Expires
	for _, h := range t.Holders {
		latest = max(latest, h.Expires)
	}
	return latest
}

// Update brings one holder's entry and request up to date. It reports whether the table needs to be stored.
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

// chooseShare returns the slots that a holder may use, and the counts for its new entry. The caller must already have
// removed the holder's old entry from the table.
func (t *Table) chooseShare(d *Demand, before Holder, now rates.Time) (share Share, after Holder) {
	roomForSlow := d.countUnreserved(d.Limit)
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
		ownReserve := d.Capacity - d.countUnreserved(d.Capacity)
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
	// Keep the pinned slots for now. If the holder gave up a slot that a slow call is still using, that call would end
	// up occupying the reserve.
	share.Places = max(target, min(d.Pinned+share.Reserve, before.Places, most))

	after.Places = max(share.Places, d.Running)
	after.ForSlow = min(after.Places-share.Reserve, max(roomForSlow, 0), d.countUnreserved(d.Capacity))
	share.ForSlow = min(after.ForSlow, target-share.Reserve)
	return share, after
}

// countKept returns how many slots a busy holder may keep while another holder's request is being served.
func (t *Table) countKept(d *Demand, has, reserve int, now rates.Time) int {
	otherHasMore := slices.ContainsFunc(t.Holders, func(h Holder) bool { return h.Places > has })
	// The holder with the most slots should give one up, but its calls may take hours, so we wait for it for only one
	// turn.
	isOverdue := now >= max(t.NextTurn, t.Request.Since).Add(d.Turn)
	switch {
	case otherHasMore && !isOverdue:
		return has
	case t.Request.Has == 0:
		return reserve
	}
	return min(has, reserve+t.Request.Has+1)
}

func (t *Table) updateRequest(d *Demand, before, after Holder, now rates.Time) {
	r := &t.Request
	isOwn := r.ID == d.ID
	has := after.Places
	// Don't count the reserve, because a holder with only reserve slots could never find out that its slow or failing
	// events have recovered.
	if d.KnowsSlow {
		has = after.ForSlow
	}
	hasGrown := after.Places > before.Places || after.ForSlow > before.ForSlow
	canUseMore := after.Places < d.Wanted || has == 0 && d.Wanted > 0
	needsMore := d.ShortSince != 0 && !hasGrown && canUseMore && !d.Yields
	hasPriority := has < r.Has || has == r.Has && d.ShortSince < r.Since
	hasShrunk := after.Places < before.Places // a holder must not ask for the slot that it is handing over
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

// renew returns a lease's expiry time, extending the lease only once a third of it has elapsed.
func (d *Demand) renew(expires, now rates.Time) rates.Time {
	if expires.Sub(now) > d.Lease*2/3 {
		return expires
	}
	return now.Add(d.Lease)
}
