package storeparts

import (
	"cmp"
	"math"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// This file translates a fetch request into claims on the partitions' ledgers, and the results into deliveries. A store
// that implements Fetch itself uses it like this:
//
//	f := NewFetch(request, group, now)
//	for _, p := range f.Order(count) { // until f.Done()
//		claimed := f.Apply(ledgerOf(p), logOf(p))
//		// write the ledger, if claimed.Changed()
//		f.Took(p, claimed)
//		deliveries = f.Deliveries(deliveries, p, claimed.Spans, load)
//	}
//
// Most stores leave that loop to package delivery. Stores without a ledger also use parts of Fetch, and pass the zero
// time and a Group in which only Partitions is set.

// Fetch is the plan for a fetch. Apply it to one partition after another until Done returns true.
type Fetch struct {
	request store.FetchRequest
	group   Group
	claim   uint64
	now     time.Time
	missing int // how many more events the request wants
	report  store.FetchReport
}

// NewFetch plans a fetch. All of its leases share one claim (fencing token).
func NewFetch(r store.FetchRequest, g Group, now time.Time) *Fetch {
	if r.Alone {
		r.Max = 1
	}
	return &Fetch{request: r, group: g, claim: newClaim(), now: now.Truncate(time.Microsecond), missing: r.Max}
}

// Order returns the order in which to try the partitions. Increment count on each of the group's fetches, which
// rotates the starting partition so that a busy one cannot starve the others.
func (f *Fetch) Order(count uint64) []int {
	partitions := f.request.Partitions
	if len(partitions) == 0 {
		partitions = make([]int, f.group.Partitions)
		for p := range partitions {
			partitions[p] = p
		}
	}
	if len(partitions) == 1 {
		return partitions
	}
	start := int(count % uint64(len(partitions)))
	order := make([]int, 0, len(partitions))
	return append(append(order, partitions[start:]...), partitions[:start]...)
}

// Claim returns the fencing token shared by this fetch's leases.
func (f *Fetch) Claim() uint64 { return f.claim }

// Now returns the time of the fetch.
func (f *Fetch) Now() time.Time { return f.now }

// SetNow sets the time of the fetch, for a store that learns the time only when it receives the leases.
func (f *Fetch) SetNow(now time.Time) { f.now = now.Truncate(time.Microsecond) }

// Expires returns when the leases of this fetch expire.
func (f *Fetch) Expires() time.Time { return f.now.Add(f.request.LeaseDuration) }

// Done reports whether the fetch has as many events as the request asks for.
func (f *Fetch) Done() bool { return f.missing == 0 }

// PartitionLog describes the events in a partition.
type PartitionLog struct {
	First, Last int64 // sequence numbers
	// Selection lists the new events that match the group's filter. If the group has a filter and Selection is nil,
	// it gets no new events.
	Selection *ledger.Selection
	// Keys contains the keys of the events that the claim examines, if the group needs them.
	Keys *KeyMemory
	// LateKeys is true if the store learns the keys of new events only after the claim, when it reads the events. It
	// must then release each event for which [ledger.LateKeys.MayKeep] is false. Package delivery does that.
	LateKeys bool
	// Skim is the lookahead: how many keys of new events to read beyond those that the fetch wants. See
	// [waiting.Memory.Skim].
	Skim int64
}

// Apply claims events in a partition's ledger. If the ledger changed, write it together with the new dead letters, and
// then call Took.
func (f *Fetch) Apply(l *ledger.Ledger, log PartitionLog) ledger.Claimed {
	claimed := l.Claim(f.newClaimRequest(log))
	f.noteApplied(&claimed)
	return claimed
}

// noteApplied updates the parts of the report that matter even if the claim left the ledger unchanged, in which case
// Took may never be called.
func (f *Fetch) noteApplied(claimed *ledger.Claimed) {
	f.report.KeyWaits = f.report.KeyWaits || claimed.KeyWaits
}

func (f *Fetch) newClaimRequest(log PartitionLog) ledger.Claim {
	if f.HasFilter() && log.Selection == nil {
		log.Selection = &ledger.Selection{After: math.MaxInt64}
	}
	var keys *ledger.Keys
	if f.group.NeedsKeys() {
		keys = &ledger.Keys{Of: log.Keys.find, Limit: f.group.MaxPerKey, Late: log.LateKeys}
	}
	return ledger.Claim{
		ID:         f.claim,
		Consumer:   f.request.Consumer,
		Now:        f.now.UnixMicro(),
		Expires:    f.Expires().UnixMicro(),
		Max:        f.countLeasable(),
		First:      log.First,
		High:       log.Last,
		Selection:  log.Selection,
		MaxRuns:    cmp.Or(f.group.MaxRuns, ledger.DefaultMaxRuns),
		Ordered:    f.group.Ordered,
		Alone:      f.request.Alone,
		Keys:       keys,
		TakesTurns: true,
		OpenFirst:  f.request.OpenFirst,
	}
}

// Took records what Apply claimed in a partition. Call it after the write, except as described in [AddClaimed].
func (f *Fetch) Took(partition int, claimed ledger.Claimed) {
	for _, s := range claimed.Spans {
		f.missing -= s.Len()
	}
	AddClaimed(&f.report, partition, claimed)
}

// AddClaimed adds one partition's claim to a report. You need it only if you write several partitions' ledgers
// together and some of the writes may fail. In that case, call Took before writing, and build the report from the
// writes that succeeded.
func AddClaimed(report *store.FetchReport, partition int, claimed ledger.Claimed) {
	for _, d := range claimed.Dead {
		report.Dead = append(report.Dead, store.DeadRange{
			Partition: partition, Range: store.Range{From: d.From, To: d.To}, Attempts: d.Attempts, Reason: d.Reason,
		})
	}
	report.SuspectDue = report.SuspectDue || claimed.Suspect
	report.Skipped += claimed.Missed + claimed.Unselected + claimed.Moved
	report.Missed += claimed.Missed
	report.KeyWaits = report.KeyWaits || claimed.KeyWaits
	for _, r := range claimed.Behind {
		report.Skipped += r.To - r.From + 1
	}
}

// Report returns the report to pass back along with the deliveries.
func (f *Fetch) Report() store.FetchReport { return f.report }

// Deliveries appends a delivery for each sequence number in the spans, in order. The load function fills in each
// event, or leaves it empty if it is no longer in the log.
func (f *Fetch) Deliveries(
	dst []*rheo.Delivery, partition int, spans []ledger.Span, load func(sequence int64, e *rheo.Event),
) []*rheo.Delivery {
	n := 0
	for _, span := range spans {
		n += span.Len()
	}
	deliveries := make([]rheo.Delivery, n)
	ids, ends := f.leaseIDs(partition, spans, n)
	expires := f.Expires().UTC()
	i := 0
	start := 0
	for _, span := range spans {
		for sequence := span.From; sequence <= span.To; sequence++ {
			d := &deliveries[i]
			load(sequence, &d.Event)
			d.Group = f.request.Group
			d.Attempt = span.Attempt
			d.LastError = span.Reason
			id := ids[start:ends[i]]
			d.Lease = store.Lease{
				ID: id, Receipt: id[claimDigits+1:], Partition: partition, Sequence: sequence, ExpiresAt: expires,
				Alone: span.Alone, WasHeld: span.WasHeld, WasWoken: span.WasWoken,
			}
			dst = append(dst, d)
			start = ends[i]
			i++
		}
	}
	return dst
}

// leaseIDs returns all the lease IDs concatenated into one string, along with the offset at which each ID ends. This
// avoids an allocation per lease.
func (f *Fetch) leaseIDs(partition int, spans []ledger.Span, n int) (ids string, ends []int) {
	const typicalLength = claimDigits + 12
	buf := make([]byte, 0, n*typicalLength)
	ends = make([]int, 0, n)
	prefix := leasePrefix(make([]byte, 0, typicalLength), f.claim, partition)
	for _, span := range spans {
		for sequence := span.From; sequence <= span.To; sequence++ {
			buf = strconv.AppendInt(append(buf, prefix...), sequence, 10)
			ends = append(ends, len(buf))
		}
	}
	return string(buf), ends
}

// Package delivery sets bits in a fetch's fencing token through these hooks, which keeps that out of the public API.
func init() {
	storehook.TagClaim = func(plan any, tag uint16) {
		f := plan.(*Fetch)
		f.claim = f.claim&^(0xffff<<storehook.TagShift) | uint64(tag)<<storehook.TagShift
	}
	storehook.MarkClaim = func(plan any, isMarked bool) {
		f := plan.(*Fetch)
		f.claim &^= storehook.ClaimMark
		if isMarked {
			f.claim |= storehook.ClaimMark
		}
	}
}
