package rheo

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/store"
)

// This file is the contract between the client and a store. A store implements Store, and gains further features
// through small optional interfaces. docs/guides/own-store.md lists them all.

// Tx is your own database transaction, in the form that [Stream.AppendTx] and [AckTx] need. Get one from a
// [Transactor], or from the package of your store, as with mongostore.SessionTx.
type Tx interface {
	// Bind returns a store whose Streams, Append and Settle run in the transaction. If it is a [Scheduler], so do Schedule, Unschedule
	// and FindIDs. Rheo calls no other method of it. Bind returns [ErrUnsupported] if the transaction belongs to another kind of
	// database than s. You need not call it yourself.
	Bind(s Store) (Store, error)
}

// Store keeps events and groups. Pass one to [New]: for example memstore, filestore or pgstore. You need the methods only to
// write a store of your own.
//
// The client checks all arguments before it calls a store. Package store has the types of the requests. Features that not every store
// has are optional interfaces, such as [Scheduler] and [store.Notifier]. Package storekit has what several stores share, and package
// storetest checks a store against every promise.
//
// A store that wraps another one should have a method Unwrap() Store. Rheo then finds the optional interfaces and the transactions of the inner
// store. Their calls do not pass through the wrapper, unless it has their methods, too.
//
// Rules for all methods:
//   - They can be called at the same time.
//   - They return soon after ctx is cancelled.
//   - They do not keep or change their arguments. The caller owns what they return.
//   - Each error wraps one of the errors of this package. If a change may have happened, that is [ErrAmbiguous]. If ctx ended
//     before anything was changed, it is the error of ctx.
//   - The message says what is wrong and what to do. The client adds the operation and the names of the stream and the group.
//   - Now means the time of the store's clock.
//   - If the stream or the group does not exist, they return [ErrNotFound].
type Store interface {
	// Capabilities returns what the store can do. It does not ask the database. The result may change while the store
	// is open: on MongoDB, the poll interval is longer while a change stream works.
	Capabilities() store.Capabilities

	// EnsureStream creates a stream, or changes its configuration in one atomic step. Package settings says what the new one is, or that it
	// cannot be changed like this.
	EnsureStream(ctx context.Context, name string, config StreamConfig) error
	// DeleteStream removes a stream with its events and groups. At once, all other calls on it return [ErrNotFound], also in other
	// processes, and the name can be used for a new stream. It removes the events in small steps, so that it delays nobody. If it fails
	// before the end, a later DeleteStream or Trim of any stream continues.
	DeleteStream(ctx context.Context, name string) error
	// Streams describes the named streams, or all if there are no names, sorted by name. It leaves out names that do not exist.
	Streams(ctx context.Context, names ...string) ([]StreamInfo, error)

	// Append stores events whose ID the partition does not hold, and returns all of them as stored: for a duplicate, that is the
	// first event with this ID, without its content if that was erased. In each partition it stores all events or none, in their order and with nothing in between. If
	// it fails after it has stored some partitions, it returns all events and the error, and those that were not stored have no
	// sequence.
	//
	// If the partition has an event with the same ID and another key, type or payload, Append returns [ErrConflict]; use
	// storekit.CheckDuplicate. Events of one call that have the same ID are the same.
	Append(ctx context.Context, r store.AppendRequest, events []Event) (stored []Event, duplicates int, err error)
	// Read returns the events of one partition that follow a sequence, in order. It leaves out events that were erased. If Trim has removed
	// an event that a group still needs, Read returns it, and Query does not.
	Read(ctx context.Context, r store.ReadRequest) ([]Event, error)
	// Query returns one page of the selected events. More is true if there may be another page. A page without events is the
	// last one.
	Query(ctx context.Context, r store.QueryRequest) (events []Event, more bool, err error)
	// Trim removes the oldest events of a stream, and returns how many. It removes fewer than the request allows only if there are no
	// more. If a removed event is a dead letter of a group, or if the group has begun and not finished it, the store keeps a copy for that group.
	Trim(ctx context.Context, r store.TrimRequest) (int64, error)
	// Erase removes the key, the metadata and the payload of events, and returns of how many. Their ID, type and time stay. For every
	// group they are finished: Erase ends their leases, and removes their dead letters and the reasons of their failures.
	Erase(ctx context.Context, r store.EraseRequest) (int64, error)

	// EnsureGroup creates a group, or changes its configuration; see package settings. After has, for each partition, the sequence
	// after which a new group begins. If the log no longer has the next event, the group begins with the first one.
	EnsureGroup(ctx context.Context, stream, name string, config GroupConfig, after []int64) error
	// DeleteGroup removes a group with its progress and its dead letters. All other calls on it return [ErrNotFound].
	DeleteGroup(ctx context.Context, stream, name string) error
	// PauseGroup pauses a group until the given time, or without an end if it is zero. An empty reason ends the pause. During the
	// pause, Fetch leases nothing, in any process. All other calls work as usual, and keep the pause. See storekit.Pause.
	PauseGroup(ctx context.Context, stream, name, reason string, until time.Time) error
	// KeepAlive notes that consumers of these groups are running now. It ignores groups that do not exist.
	KeepAlive(ctx context.Context, groups []store.GroupName) error
	// Groups describes the named groups of a stream, or all if there are no names, sorted by name. It leaves out names that do
	// not exist.
	Groups(ctx context.Context, stream string, names ...string) ([]GroupInfo, error)

	// Fetch leases events that are due, and returns at once if there are none. Events that come again go before events that the
	// group has never had. Within a partition, lower sequences go first. But while more than 64 events of a partition wait for a time, these come in
	// the order in which they became due, keys may take turns, and new events get half of each fetch. If a partition has always something to deliver, the
	// others get their turn, too. Keys may also take turns while more than 64 events are open, and more than 64 expired
	// leases may come in any order that the group's ordering allows. New events also get a share of each fetch while long
	// backlogs wait behind their keys.
	//
	// Fetch may return fewer events than Max although more are due. It returns none only after it has looked at all partitions, or if it
	// has skipped events. The report says what else the fetch has found; see [store.FetchReport]. It is also valid if Fetch returns an
	// error. A fetch finishes an event without a handler only if it is surely gone; package delivery has the rules.
	Fetch(ctx context.Context, r store.FetchRequest) ([]*Delivery, store.FetchReport, error)
	// Renew extends leases, also expired ones whose event no other consumer has got. It returns nil or [ErrStaleLease] for each.
	// If only some partitions are unreachable, Renew and Settle may return that error for just their leases.
	Renew(ctx context.Context, r store.RenewRequest) ([]error, error)
	// Settle ends leases. It returns nil or [ErrStaleLease] for each. It checks and changes each lease in one atomic step, which
	// also writes the dead letter if there is one.
	Settle(ctx context.Context, r store.SettleRequest) ([]error, error)
	// Pending returns events that the group has begun and not finished. It returns fewer than the limit only if there are no more.
	Pending(ctx context.Context, r store.PendingRequest) ([]store.PendingEvent, error)
	// Repair replays, retries, gives up or discards events, as [store.RepairAction] describes, and returns how many.
	Repair(ctx context.Context, r store.RepairRequest) (int64, error)
	// Seek moves a group: in each partition it continues after the given sequence, or with the first event that the log still has. It ends
	// all leases, forgets all attempts, and removes the dead letters after the new position. See also [store.Capabilities].KeepsOpen.
	Seek(ctx context.Context, stream, group string, after []int64) error
	// DeadLetters returns up to limit dead letters by partition and sequence. They follow the dead letter after, or are the
	// first ones if it is nil. It returns fewer than limit only if there are no more. If the store no longer has the event, the dead letter
	// has only its stream, partition and sequence.
	DeadLetters(ctx context.Context, stream, group string, after *DeadLetter, limit int) ([]DeadLetter, error)
}

// Predicates returns the filter in the form that stores work with, or what is wrong with it. You need it only to write a store.
func (f *Filter) Predicates() ([]store.Predicate, error) { return f.parse() }

// ErasedReader is a [Store] that can list erased events. An export and a copy need it to take their IDs along.
type ErasedReader interface {
	// ReadErased returns the erased events of the log among the r.Limit sequences that follow r.After, in order. They have their ID,
	// type, time and place.
	ReadErased(ctx context.Context, r store.ReadRequest) ([]Event, error)
}

// Scheduler is a [Store] that can keep scheduled events. It only stores them: Rheo decides what is due, and when to look. The rules for the
// methods of Store apply. DeleteStream also removes the scheduled events of the stream.
//
// A key and a name identify a scheduled event in its stream, and always lead to the same partition. No call has them twice. Where a call
// passes a Version, it means the event only if that still has this version.
type Scheduler interface {
	// Schedule stores events, and replaces those with the same key and name. Each has all its fields, but its timestamp may be zero.
	Schedule(ctx context.Context, r store.ScheduleRequest, events []ScheduledEvent) error
	// Unschedule removes events, and returns the IDs of those that it has removed. It needs only their partition, key, name and version.
	Unschedule(ctx context.Context, r store.ScheduleRequest, events []ScheduledEvent) (ids []string, err error)
	// AppendScheduled removes those of the events that still wait, and appends them as they are passed, like [Store.Append]. For each event,
	// both happen or neither. It returns how many it has removed. The events have different IDs, and come in the order of Scheduled. It
	// may leave out events that an open transaction has changed, but none because another call of it is under way.
	AppendScheduled(ctx context.Context, stream string, events []ScheduledEvent) (int, error)
	// Scheduled returns one page of events. A page without events is the last one.
	Scheduled(ctx context.Context, r store.ScheduledRequest) ([]ScheduledEvent, error)
	// NextScheduled returns when the first event of each stream is due, and the time of the store. It leaves out streams that have no
	// scheduled events, or do not exist. Each process calls it every second, so it should be one statement.
	NextScheduled(ctx context.Context, streams []string) (next map[string]time.Time, now time.Time, err error)
	// CountScheduled returns the number of scheduled events.
	CountScheduled(ctx context.Context, stream string) (int64, error)
	// FindIDs returns the events that Append would return for these sorted IDs of each partition, because the log has them. If an event is
	// committed and has no sequence yet, its sequence is -1.
	FindIDs(ctx context.Context, stream string, ids map[int][]string) ([]Event, error)
}

// Reorderer is a [Store] that can change the ordering of a group. Its fetches must set [store.FetchReport].Ordering.
type Reorderer interface {
	// SetOrdering changes the ordering; see storekit.WithOrdering. Each fetch that begins afterwards follows the new one, in any process. Leases stay.
	SetOrdering(ctx context.Context, stream, group string, ordering Ordering) error
}
