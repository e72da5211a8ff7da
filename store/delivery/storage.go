package delivery

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file is the contract between the [Engine] and a store. In each step, the engine sends a Query, the store replies
// with a Snapshot of ledgers, and the engine returns a Write with the ledgers that it changed. For example, an
// acknowledgement in partition 2 looks like this on a [Swapper]:
//
//	Query     Partitions: 2
//	Snapshot  partition 2, version 4711, cursor 30, events 21..30 leased
//	Write     partition 2, if version 4711: version 9034, cursor 30, nothing open
//
// Package memstore has the shortest implementation. Stores in other modules implement this contract too, so a new field
// must be safe to ignore, and a new method needs an optional interface.

// Storage reads the ledgers of one group, and the log of its stream. It must also be a [Locker], a [Swapper], or both.
// The rules of [rheo.Store] apply to all methods. If the group no longer exists, Load and Lock return
// [rheo.ErrNotFound].
type Storage interface {
	Reader
	// Now returns the store's current time. It should not need a round trip.
	Now(ctx context.Context) (time.Time, error)
	// Load reads ledgers without locks.
	Load(ctx context.Context, q *Query) (Snapshot, error)
	// Select applies a filter to each range, and returns one selection per range. It may stop partway through a
	// range after examining limit events. Every event in the ranges must be visible to it. A store that can iterate
	// over its events can use [SelectEach].
	Select(ctx context.Context, where []store.Predicate, ranges []Range, limit int) ([]*ledger.Selection, error)
}

// Reader reads events.
type Reader interface {
	// Read passes the events in the ranges to r.Receive, including erased events and trimmed events that are
	// retained for a group. It may stop early, for example at a server limit, and the engine then asks for the
	// rest. However, it must deliver at least one event if the ranges contain any.
	Read(ctx context.Context, r ReadRequest) error
}

// WaitingReader is a [Storage] that keeps waiting events, such as retries, in rows outside the ledger, so that any
// number of them can wait; see package waiting. These waiting rows are unrelated to the [Row] type, which holds a
// ledger. Without a WaitingReader, a partition offers no new events while 10,000 are waiting.
//
// The [Snapshot].Reader of such a storage must be a WaitingReader, too. The store must also:
//
//   - store [Change].Waiting atomically with the change's ledger;
//   - remove the rows whose set number ([ledger.Rows].Set) no ledger refers to any more, as after a seek;
//   - use [waiting.OpenIn] to find the open events that Trim must keep, and [waiting.Finish] to finish erased
//     events, because these also see the rows;
//   - call [Engine.RewriteLedgers] after a change of the ordering.
type WaitingReader interface {
	// Waiting returns the source of the group's waiting rows in a partition, without making a round trip.
	Waiting(partition int) waiting.Source
}

// Locker is a [Storage] that can lock ledgers.
type Locker interface {
	// Lock locks the ledgers selected by the query, calls plan, and stores the resulting write atomically. The
	// write is nil if nothing changed. Lock may start over after a rollback.
	Lock(ctx context.Context, q *Query, plan Plan) error
}

// Plan modifies locked ledgers. If it returns an error, it has left them unchanged.
type Plan func(ctx context.Context, s Snapshot) (*Write, error)

// Swapper is a [Storage] that can write without locks.
type Swapper interface {
	// Swap stores each change whose ledger version still matches, together with its dead letters, and sets its
	// Written field. It may skip a change even if the version matches; the engine treats that as a failed
	// compare-and-swap and retries. The engine ignores Written if Swap returns an error.
	Swap(ctx context.Context, w *Write) error
}

// Range is an inclusive range of sequence numbers in a partition. Lists of ranges are sorted and do not overlap.
type Range struct {
	Partition int
	From, To  int64
}

// ReadRequest asks for events.
type ReadRequest struct {
	Ranges []Range
	// KeysOnly is true if the type, metadata and payload are not needed.
	KeysOnly bool
	// MaxBytes is the size after which Receive will stop accepting events, so that the server need not send more.
	// Zero means no limit, and a reader may ignore it.
	MaxBytes int
	// Receive is called for each event until it returns false. Any order works, but ascending is fastest. It copies
	// the struct but not the payload or metadata, so do not reuse their memory.
	Receive func(*rheo.Event) bool
}

// Query selects ledgers, and says what else a step needs.
type Query struct {
	Partitions []int // ascending
	// Due is set for a fetch. The storage may then leave out the ledgers that have nothing to fetch, and stop early;
	// see [Snapshot].More.
	Due *Due
	// WithConfig asks for the time and the configuration, and WithBounds for each partition's first and last sequence
	// numbers. A fetch sets both.
	WithConfig, WithBounds bool
	// Notes asks for the notes in these ranges, if the store keeps any. A [Note] is an acknowledgement that a user's
	// transaction has stored outside the ledger.
	Notes []Range
	// TakesLeases indicates that the step may revoke leases, as a seek does. A store with notes must then make sure
	// that a transaction with such a lease either has its note in the snapshot, or cannot commit. Otherwise an
	// acknowledged event would be redelivered.
	TakesLeases bool
	// Dead asks for the dead letters in these ranges.
	Dead []Range
	// Reopens indicates that the step may reopen finished events, so Trim must not remove them in the meantime.
	Reopens bool
	// Resets indicates that the step replaces the ledgers. Return a damaged ledger either unchanged or as an empty
	// ledger.
	Resets bool
	// OnlyReads indicates that no write follows. The storage must not write anything, not even to clean up.
	OnlyReads bool
}

// Due describes what a fetch is looking for.
type Due struct {
	Start int // the partition to start with; lower partitions come last
	Max   int // how many events the fetch wants
	// Ahead is non-zero only when fetching a suspect. Such a fetch ignores new events and wants open ones that are
	// due within Ahead microseconds, because an earlier fetch delayed the suspect to hide it from other processes.
	Ahead int64
	// HasFilter is true if the group has a filter, in which case the fetch may skip events without reading them.
	HasFilter bool
	// Cached lists the versions of large ledgers in the engine's cache. Load need not send them again; see
	// [Row].IsOmitted.
	Cached []int64

	expectsToSkip bool // the filter will probably exclude all new events
}

// stepSize returns how many new events are enough for one step. A fetch that expects to skip them all takes many
// partitions at once, because if it took one at a time, the first would have new events again before the last was done.
func (d *Due) stepSize() int {
	if d.expectsToSkip {
		return storeparts.MaxSelected
	}
	return d.Max
}

// MaxDue limits how many partitions a fetch works on at once, because other calls that need those partitions must
// wait for the step to finish.
const MaxDue = 64

// The engine's sortRows duplicates the order of InTurn.

// InTurn yields the partitions in the order in which a fetch tries them, or in ascending order for other steps.
func (q *Query) InTurn() iter.Seq[int] {
	start := 0
	if q.Due != nil {
		start, _ = slices.BinarySearch(q.Partitions, q.Due.Start)
	}
	return func(yield func(int) bool) {
		for i := range q.Partitions {
			if !yield(q.Partitions[(start+i)%len(q.Partitions)]) {
				return
			}
		}
	}
}

// The SQL and MongoDB stores duplicate the condition of Wants in their queries.

// Wants reports whether the query needs a partition's ledger, given the partition's last sequence number.
func (q *Query) Wants(l *ledger.Ledger, last int64, now time.Time) bool {
	if q.Due == nil {
		return true
	}
	hasDueEvents := l.Due() <= now.UnixMicro()+q.Due.Ahead
	wantsNewEvents := q.Due.Ahead == 0
	return hasDueEvents || (wantsNewEvents && l.Cursor() < last)
}

// Snapshot is the answer to a [Query].
type Snapshot struct {
	Now time.Time
	// Config is a [storekit.StoredGroup] as JSON. It may be empty if the query does not ask for it.
	Config string
	Rows   []Row
	// More is true if partitions without a row may have something to fetch, too.
	More bool
	// Reader reads events for this step, for example in its transaction. Default: the storage.
	Reader Reader

	likely int64 // an estimate of the events that the rows can supply
}

// Add adds a row, and reports whether the query wants more. Use it with [Query.InTurn].
func (s *Snapshot) Add(q *Query, r Row) (wantsMore bool) {
	s.Rows = append(s.Rows, r)
	s.likely += r.countLikely()
	s.More = q.Due != nil && (s.likely >= int64(q.Due.stepSize()) || len(s.Rows) == MaxDue)
	return !s.More
}

// Row is one partition's ledger, as stored.
type Row struct {
	Partition int
	// Version is the NewVersion of the last [Change]. A store that is not a [Swapper] may leave it 0, but the
	// engine then cannot trust its key cache and rereads event keys on every fetch.
	Version int64
	Cursor  int64
	// A storage sets either Encoded, the bytes of the ledger, or Ledger. The engine modifies Ledger in place, so
	// only Lock may return one that is shared with other calls.
	Encoded []byte
	Ledger  *ledger.Ledger
	// IsOmitted indicates that neither Encoded nor Ledger is set, to save a copy. The engine then uses its cache,
	// or reads again. Only Load may set it, and only for a fetch.
	IsOmitted   bool
	First, Last int64 // the partition's first and last sequence numbers
	Notes       []Note
	Dead        []store.Range // the dead letters that the query asked for
	// Own is an opaque value for the storage's own use. The engine caches it with the ledger, as Swap left it.
	Own any

	writtenAt tick // when this process wrote this version, or 0 if another process did
}

// countLikely estimates how many events a due row can supply to a fetch.
func (r *Row) countLikely() int64 { return max(1, r.Last-r.Cursor) }

// Note records that a committed transaction acknowledged an event, which the ledger may not reflect yet. Notes let
// users' transactions acknowledge events without blocking each other.
type Note struct {
	ledger.Ref
	Location string // tells the storage which note to remove
}

// Write contains the changes of one step.
type Write struct {
	Changes []*Change // ascending
	// Ordered is true if the group handles each partition in order. The storage may then save the result of
	// [ledger.Ledger.Held], and skip the partition in fetches until that time.
	Ordered bool
	// If Config is not empty, Swap must write nothing unless the group still has this configuration.
	Config string
	// TookLeases repeats [Query].TakesLeases for Swap, which gets no query.
	TookLeases bool
	// FlushLater indicates that the store need not wait for the disk, because losing this write in a database crash
	// is harmless.
	FlushLater bool
	// Wakes indicates that events have become available, so consumers should be woken.
	Wakes bool
	// Leased asks for the events that a fetch has leased. If it saves a round trip, read them together with the write,
	// but only for the changes that were written. A storage may ignore this field, in which case the engine calls Read.
	Leased ReadRequest
}

// Change tells the storage to replace the stored ledger of a partition with Ledger, and to remove the notes in Notes.
type Change struct {
	Row
	NewVersion int64
	// The storage first removes the dead letters of the sequences in Revived, and then adds those in Rejected.
	Revived  []store.Range
	Rejected []ledger.Dead
	// Waiting changes the ledger's waiting rows, or is nil if they are unchanged; see [WaitingReader].
	Waiting *waiting.Write
	// If Passed is not 0, the change assumes that the log reaches this sequence, which the engine has not checked. Swap
	// must write nothing if the partition is shorter.
	Passed  int64
	Written bool // set by Swap if it has stored the change; after Lock, the engine sets it

	isChanged bool // Ledger differs from what is stored, so the step must write it
}

// NewChange returns a change that starts from the row's ledger, with any notes in the row applied to it.
func NewChange(r Row) (c *Change, err error) {
	if r.Ledger == nil {
		if r.Ledger, err = storeparts.DecodeLedger(r.Encoded, r.Cursor, r.Partition); err != nil {
			return nil, err
		}
	}
	if len(r.Notes) > 0 {
		acks := make([]ledger.Settlement, len(r.Notes))
		for i, note := range r.Notes {
			acks[i] = ledger.Settlement{Ref: note.Ref, Outcome: ledger.Ack}
		}
		r.Ledger.Settle(acks)
	}
	return &Change{Row: r, NewVersion: storeparts.RandomVersion(), isChanged: len(r.Notes) > 0}, nil
}

// SelectEach implements [Storage.Select]. The walk function yields a range's events in order, and may omit events that
// do not match the filter.
func SelectEach(
	where []store.Predicate, ranges []Range, limit int, walk func(Range) iter.Seq2[*rheo.Event, error],
) (selections []*ledger.Selection, err error) {
	selections = make([]*ledger.Selection, len(ranges))
	for i, r := range ranges {
		if selections[i], err = storeparts.Select(where, r.From-1, r.To, limit, walk(r)); err != nil {
			return nil, err
		}
	}
	return selections, nil
}
