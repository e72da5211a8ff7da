package delivery

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file is the contract between the [Engine], which decides what to deliver, and a store. In each step, the engine
// sends a Query, the store answers with a Snapshot of ledgers, and the engine returns a Write with the changed ones.
// For an acknowledgement in partition 2:
//
//	Query     Partitions: 2
//	Snapshot  partition 2, version 4711, cursor 30, events 21..30 leased
//	Write     partition 2, if version 4711: version 9034, cursor 30, nothing open
//
// Many processes change a ledger. So a store either locks it for the step ([Locker]), or writes it with compare-and-swap, as above ([Swapper]).
// Package memstore has the shortest implementation.
//
// Stores of other modules implement this contract. So a new field must be safe to ignore, and a new method needs an optional interface.

// Storage reads the ledgers of one group, and the log of its stream. It must also be a [Locker], a [Swapper], or both. The rules of
// [rheo.Store] apply to all methods. If the group no longer exists, Load and Lock return [rheo.ErrNotFound].
type Storage interface {
	Reader
	// Now returns the time of the store. It should not need a round trip.
	Now(ctx context.Context) (time.Time, error)
	// Load reads ledgers without locks.
	Load(ctx context.Context, q *Query) (Snapshot, error)
	// Select compares the events of each range with a filter, and returns a selection for each range. It may stop in a range after it has
	// looked at limit events. It must see all events of the ranges. [SelectEach] does it for a store that can walk through its events.
	Select(ctx context.Context, where []store.Predicate, ranges []Range, limit int) ([]*ledger.Selection, error)
}

// Reader reads events.
type Reader interface {
	// Read passes on the events of the ranges, also those that are erased, and those that Trim (retention) has kept because a group needs them. It may
	// stop early, for example at a limit of the server, and the engine asks again for the rest. But if the ranges have any
	// event, it must pass on at least one.
	Read(ctx context.Context, r ReadRequest) error
}

// WaitingReader is a [Storage] that keeps waiting events, such as retries, in rows outside the ledger, so that any number of them can wait; see
// package waiting. These waiting rows are not the type [Row], which holds a ledger. Without a WaitingReader, a partition
// offers no new events while 10,000 wait.
//
// The [Snapshot].Reader of such a storage must be a WaitingReader, too. The store must also:
//
//   - store [Change].Waiting together with the ledger of the change, or neither;
//   - remove the rows whose set number ([ledger.Rows].Set) no ledger has any more, as after a seek;
//   - use [waiting.OpenIn] to find the open events that Trim must keep, and [waiting.Finish] to finish erased events, because these also see the rows;
//   - call [Engine.RewriteLedgers] after a change of the ordering.
type WaitingReader interface {
	// Waiting returns the rows of the group in a partition. It needs no round trip.
	Waiting(partition int) waiting.Source
}

// Locker is a [Storage] that can lock ledgers.
type Locker interface {
	// Lock locks the ledgers of the query, calls plan, and stores the write completely or not at all. The write is nil if nothing has changed.
	// After a rollback, Lock may begin again.
	Lock(ctx context.Context, q *Query, plan Plan) error
}

// Plan changes locked ledgers. If it returns an error, it has changed none.
type Plan func(ctx context.Context, s Snapshot) (*Write, error)

// Swapper is a [Storage] that can write without locks.
type Swapper interface {
	// Swap stores those changes whose ledger still has its version, each together with its dead letters, and sets Written for
	// them. It may also leave out a change whose version is right. The engine treats that like a failed compare-and-swap, and tries again.
	// After an error, the engine ignores Written.
	Swap(ctx context.Context, w *Write) error
}

// Range is a range of sequences in a partition. It includes both ends. Lists of them are sorted, and do not overlap.
type Range struct {
	Partition int
	From, To  int64
}

// ReadRequest asks for events.
type ReadRequest struct {
	Ranges []Range
	// KeysOnly says that the type, the metadata and the payload are not needed.
	KeysOnly bool
	// MaxBytes says after how many bytes Receive will want no more events, so that a server need not send them. 0 means
	// no limit. A reader may ignore it.
	MaxBytes int
	// Receive gets the events. Any order works, and ascending is fastest. It copies the struct but not the payload or the
	// metadata, so do not use their memory again. If it returns false, it wants no more events.
	Receive func(*rheo.Event) bool
}

// Query selects ledgers, and says what else a step needs.
type Query struct {
	Partitions []int // ascending
	// Due is set for a fetch. The storage may then leave out the ledgers that have nothing to fetch, and stop early; see [Snapshot].More.
	Due *Due
	// WithConfig asks for the time and the configuration, and WithBounds for the first and last sequence of each partition. A fetch sets both.
	WithConfig, WithBounds bool
	// Notes asks for the notes in these ranges, if the store keeps any. A [Note] is an acknowledgement that a user's transaction has stored
	// outside the ledger.
	Notes []Range
	// TakesLeases says that the step may end leases without their handlers, as a seek does. A store with notes must then make sure that
	// a transaction with such a lease either has its note in the snapshot, or cannot commit. Otherwise an acknowledged event would come again.
	TakesLeases bool
	// Dead asks for the dead letters in these ranges.
	Dead []Range
	// Reopens says that finished events may become open again, so Trim must not remove them meanwhile.
	Reopens bool
	// Resets says that the step replaces the ledgers. If one is damaged, pass it as it is, or an empty one.
	Resets bool
	// OnlyReads says that no write follows. The storage must write nothing, not even to tidy up.
	OnlyReads bool
}

// Due says what a fetch looks for.
type Due struct {
	Start int // the partition to begin with; the lower ones come last
	Max   int // how many events the fetch wants
	// Ahead is 0, unless the fetch asks for a suspect. Then it wants no new events, only open ones that are due within
	// Ahead microseconds, because an earlier fetch has delayed the suspect to hide it from other processes.
	Ahead int64
	// HasFilter says that the group has a filter, so the fetch may skip events without reading them.
	HasFilter bool
	// Cached has the versions of large ledgers in the engine's cache. Load need not send them again; see [Row].IsOmitted.
	Cached []int64
}

// MaxDue is how many partitions a fetch works on at once. The limit is there because other calls that need one of these
// partitions wait until the step has ended.
const MaxDue = 64

// InTurn yields the partitions in the order in which a fetch tries them. For other steps, it is the ascending order.
// The engine's sortRows and pgstore's queries for due ledgers repeat this order.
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

// Wants reports whether the query needs the ledger of a partition whose last event has this sequence.
// The stores for SQL databases and MongoDB repeat this condition in their queries.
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

	likely int64 // how many events the rows have for a fetch, probably
}

// Add adds a row, and reports whether the query wants more. Use it with [Query.InTurn].
func (s *Snapshot) Add(q *Query, r Row) (wantsMore bool) {
	s.Rows = append(s.Rows, r)
	s.likely += r.countLikely()
	s.More = q.Due != nil && (s.likely >= int64(q.Due.Max) || len(s.Rows) == MaxDue)
	return !s.More
}

// Row is the ledger of one partition, as the store has it.
type Row struct {
	Partition int
	// Version is the NewVersion of the last [Change]. A store that is no [Swapper] may leave it 0. Then each fetch reads the event keys
	// again, because the engine cannot trust its cache of them.
	Version int64
	Cursor  int64
	// A storage sets either Encoded, the bytes of the ledger, or Ledger. The engine changes Ledger in place, so pass one that other
	// calls share only from Lock.
	Encoded []byte
	Ledger  *ledger.Ledger
	// IsOmitted says that neither is set, to save a copy. The engine then uses its cache, or reads again. Only Load may set it, and only for a fetch.
	IsOmitted   bool
	First, Last int64 // sequences of the partition
	Notes       []Note
	Dead        []store.Range // the dead letters that the query has asked for
	// Own is any value that the storage wants to keep with the row. The engine does not look at it, and caches it with the
	// ledger, as Swap has left it.
	Own any

	writtenAt tick // when this process has written the version; 0 if another one has. Only the cache uses it
}

// countLikely returns how many events a row that is due probably has for a fetch.
func (r *Row) countLikely() int64 { return max(1, r.Last-r.Cursor) }

// Note says that a committed transaction has acknowledged an event, and that the ledger may not know it yet. With notes, your
// transactions need not wait for each other.
type Note struct {
	ledger.Ref
	Location string // for the storage, to remove the note
}

// Write has the changes of one step.
type Write struct {
	Changes []*Change // ascending
	// Ordered says that the group handles each partition in order. [ledger.Ledger.Held] then says until when a lease or a delay blocks
	// the partition. A storage may save that time, and skip the partition in fetches until then.
	Ordered bool
	// If Config is not empty, Swap must write nothing unless the group still has this configuration.
	Config string
	// TookLeases repeats [Query].TakesLeases for Swap, which gets no query.
	TookLeases bool
	// FlushLater says that the store need not wait for the disk: it does no harm if a crash of the database undoes the write.
	FlushLater bool
	// Wakes says that events have become available, so consumers should look for them.
	Wakes bool
	// Leased asks for the events that a fetch has leased. A storage may ignore it, and the engine then calls Read. If it saves
	// a round trip, read them together with the write, but only for the changes that were written.
	Leased ReadRequest
	// Merges is always false.
	//
	// Deprecated: The engine no longer uses a [Leaser].
	Merges bool
}

// Change tells the storage to replace the stored ledger of a partition with Ledger, and to remove the notes in Notes.
type Change struct {
	Row
	NewVersion int64
	// The storage first removes the dead letters of the sequences in Revived, and then adds those in Rejected.
	Revived  []store.Range
	Rejected []ledger.Dead
	// Waiting changes the waiting rows of the ledger; see [WaitingReader]. It is nil if they stay as they are.
	Waiting *waiting.Write
	// If Passed is not 0, the change assumes that the log reaches this sequence, which the engine has not checked. Swap must write nothing if the
	// partition is shorter.
	Passed  int64
	Written bool // set by Swap if it has stored the change; after Lock, the engine sets it
	// Current is ignored.
	//
	// Deprecated: The engine no longer uses a [Leaser], and reads a ledger again after a failed swap.
	Current *Row

	isChanged bool // Ledger differs from the stored one, so the step must write it
}

// NewChange returns a change that begins with the ledger of the row. If the row has notes, it finishes their events on that
// ledger.
func NewChange(r Row) (c *Change, err error) {
	if r.Ledger == nil {
		if r.Ledger, err = storekit.DecodeLedger(r.Encoded, r.Cursor, r.Partition); err != nil {
			return nil, err
		}
	}
	if len(r.Notes) > 0 {
		acks := make([]ledger.Settlement, len(r.Notes))
		for i, note := range r.Notes {
			acks[i] = ledger.Settlement{Ref: note.Ref, Outcome: ledger.Ack}
		}
		r.Ledger.Settle(acks, 0)
	}
	return &Change{Row: r, NewVersion: storekit.RandomVersion(), isChanged: len(r.Notes) > 0}, nil
}

// SelectEach implements [Storage.Select]. Walk yields the events of a range in order. It may leave out events that do not meet the filter.
func SelectEach(
	where []store.Predicate, ranges []Range, limit int, walk func(Range) iter.Seq2[*rheo.Event, error],
) (selections []*ledger.Selection, err error) {
	selections = make([]*ledger.Selection, len(ranges))
	for i, r := range ranges {
		if selections[i], err = storekit.Select(where, r.From-1, r.To, limit, walk(r)); err != nil {
			return nil, err
		}
	}
	return selections, nil
}
