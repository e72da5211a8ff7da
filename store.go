package rheo

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/store"
)

// This file is the contract between the client and a store. A store implements Store, and adds features through the
// optional interfaces listed in docs/reference/store-interface.md.

// Tx is your own database transaction, in the form that [Stream.AppendTx] and [AckTx] need. Get one from a
// [Transactor], or from the package of your store, as with mongostore.SessionTx.
type Tx interface {
	// Bind is called by Rheo, not by your code. It returns a store whose Streams, Append and Settle methods run in the
	// transaction. If the store is a [Scheduler], its Schedule, Unschedule and FindIDs methods run in the transaction
	// too. Rheo calls no other methods on the result. Bind returns [ErrUnsupported] if the transaction belongs to a
	// different kind of database than s.
	Bind(s Store) (Store, error)
}

// Store persists events and groups. Get one from a package such as pgstore, filestore or memstore, and pass it to
// [New]. Its methods matter only if you are implementing your own store.
//
// The client validates all arguments before it calls the store. Features that not every store supports are optional
// interfaces, such as [Scheduler] and [store.Notifier]. Package store defines the request types, package storekit
// provides shared building blocks, and package storetest is the conformance suite.
//
// A store that wraps another should have an Unwrap() Store method, which lets Rheo find the inner store's optional
// interfaces and transaction support. Rheo then calls the inner store directly for those features, unless the wrapper
// implements the same methods.
//
// All methods must follow these rules:
//   - They are safe for concurrent use.
//   - They return promptly when ctx is cancelled.
//   - They neither retain nor modify their arguments, and the caller owns their results.
//   - Every error wraps one of this package's errors, which must be [ErrAmbiguous] if a change may have been
//     applied. If ctx was cancelled before anything changed, the error wraps the context's error instead.
//   - Error messages say what is wrong and what to do. The client adds the operation and the stream and group
//     names.
//   - They take the current time from the store's clock.
//   - They return [ErrNotFound] if the stream or group does not exist.
type Store interface {
	// Capabilities reports what the store supports, without querying the database. The result may change over time:
	// on MongoDB, for example, the poll interval is longer while a change stream is open.
	Capabilities() store.Capabilities

	// EnsureStream creates a stream, or atomically updates its configuration. Use package settings to compute the
	// new configuration and to reject changes that are not allowed.
	EnsureStream(ctx context.Context, name string, config StreamConfig) error
	// DeleteStream removes a stream along with its events and groups. It takes effect immediately in all processes:
	// other calls on the stream return [ErrNotFound], and the name can be reused. The events are removed in small
	// batches so that other calls are not delayed. If that is interrupted, a later DeleteStream or Trim on any
	// stream resumes the work.
	DeleteStream(ctx context.Context, name string) error
	// Streams describes the named streams, or all streams if no names are given, sorted by name. Unknown names are
	// omitted.
	Streams(ctx context.Context, names ...string) ([]StreamInfo, error)

	// Append stores the events whose IDs are new to their partition, and returns every event as stored. For a duplicate
	// it returns the original event, which has no content if it has been erased. Within each partition, the events are
	// stored atomically, consecutively and in order. If Append fails after writing some partitions, it returns all
	// events along with the error, and those that were not stored have no sequence number.
	//
	// Append returns [ErrConflict] if the partition contains an event with the same ID but a different key, type or
	// payload; see storekit.CheckDuplicate. Within one call, events that share an ID are identical.
	Append(ctx context.Context, r store.AppendRequest, events []Event) (stored []Event, duplicates int, err error)
	// Read returns one partition's events after a sequence number, in order, omitting erased events. Unlike Query,
	// it includes trimmed events that a group still needs.
	Read(ctx context.Context, r store.ReadRequest) ([]Event, error)
	// Query returns one page of matching events, and reports whether there may be more. An empty page is always the
	// last.
	Query(ctx context.Context, r store.QueryRequest) (events []Event, more bool, err error)
	// Trim removes a stream's oldest events and returns the number removed. It may remove fewer events than the request
	// allows only if no more events qualify. If a removed event is pending or a dead letter in some group, the store
	// retains a copy for that group.
	Trim(ctx context.Context, r store.TrimRequest) (int64, error)
	// Erase removes the key, metadata and payload of events, leaving their ID, type and timestamp, and returns the
	// number erased. The events count as finished in every group, so Erase also revokes their leases and removes
	// their dead letters and error messages.
	Erase(ctx context.Context, r store.EraseRequest) (int64, error)

	// EnsureGroup creates a group or updates its configuration; see package settings. The after argument contains one
	// sequence number per partition, and a new group starts with the event that follows that number. If the log has
	// been trimmed past that point, the group starts at the first remaining event.
	EnsureGroup(ctx context.Context, stream, name string, config GroupConfig, after []int64) error
	// DeleteGroup removes a group with its progress and its dead letters. All other calls on it return [ErrNotFound].
	DeleteGroup(ctx context.Context, stream, name string) error
	// PauseGroup pauses a group until the given time, or indefinitely if that time is zero. An empty reason ends the
	// pause. While the group is paused, Fetch leases nothing in any process; all other calls work as usual and leave
	// the pause in place. See storekit.Pause.
	PauseGroup(ctx context.Context, stream, name, reason string, until time.Time) error
	// KeepAlive records that consumers of these groups are running now. It ignores groups that do not exist.
	KeepAlive(ctx context.Context, groups []store.GroupName) error
	// Groups describes a stream's named groups, or all of them if no names are given, sorted by name. Unknown names
	// are omitted.
	Groups(ctx context.Context, stream string, names ...string) ([]GroupInfo, error)

	// Fetch leases events that are due, and returns immediately if there are none. Redeliveries take priority over new
	// events, and within a partition lower sequence numbers come first. A busy partition must not starve the others.
	//
	// The delivery order is relaxed when many events are pending, which means started but not finished:
	//   - While more than 64 events in a partition are delayed, Fetch returns those events in the order in which they
	//     became due, and may serve their keys round-robin. New events then get half of each fetch.
	//   - While more than 64 events in a partition are pending, Fetch may also serve keys round-robin.
	//   - If more than 64 leases in a partition have expired, their events may be returned in any order that the
	//     group's ordering allows.
	//   - While many events are queued behind earlier events with the same key, new events still get a share of each
	//     fetch.
	//
	// Fetch may return fewer than r.Max events even if more are due. However, it may return an empty result only if it
	// has checked every partition or has skipped some events (see [store.FetchReport].Skipped). The [store.FetchReport]
	// describes what else the fetch found, and is valid even if Fetch returns an error.
	//
	// If an event is missing from the log, Fetch must be certain that the event is gone before marking it as finished
	// without a delivery. See package delivery for the rules.
	Fetch(ctx context.Context, r store.FetchRequest) ([]*Delivery, store.FetchReport, error)
	// Renew extends leases, including expired ones whose event no other consumer has taken. It returns nil or
	// [ErrStaleLease] for each lease. If only some partitions are unreachable, it may report that
	// failure for just the leases in those partitions.
	Renew(ctx context.Context, r store.RenewRequest) ([]error, error)
	// Settle ends leases. It returns nil or [ErrStaleLease] for each lease. It checks and changes each lease in one
	// atomic step, which also writes the dead letter if there is one.
	Settle(ctx context.Context, r store.SettleRequest) ([]error, error)
	// Pending returns events that the group has started but not finished. It returns fewer than the limit only if
	// there are no more.
	Pending(ctx context.Context, r store.PendingRequest) ([]store.PendingEvent, error)
	// Repair replays, retries, gives up or discards events, as [store.RepairAction] describes, and returns the
	// number affected.
	Repair(ctx context.Context, r store.RepairRequest) (int64, error)
	// Seek moves a group so that it continues after the given sequence number in each partition, or at the first
	// remaining event if the log has been trimmed past that point. It revokes all leases, resets all attempt counts
	// and removes the dead letters after the new position. See also [store.Capabilities].KeepsOpen.
	Seek(ctx context.Context, stream, group string, after []int64) error
	// DeadLetters returns up to limit dead letters, ordered by partition and sequence number. The page starts after the
	// given dead letter, or at the beginning if after is nil, and is shorter than limit only if there are no more dead
	// letters. If the store no longer has an event, only its stream, partition and sequence number are set.
	DeadLetters(ctx context.Context, stream, group string, after *DeadLetter, limit int) ([]DeadLetter, error)
}

// Predicates returns the filter in the parsed form that stores use, or an error if it is invalid. Only store
// implementations need it.
func (f *Filter) Predicates() ([]store.Predicate, error) {
	if err := f.checkUTF8(); err != nil {
		return nil, err
	}
	return f.parse()
}

// ErasedReader is an optional interface for a [Store] that can list erased events. Exports and copies use it to
// preserve the IDs of those events. Without it, an erasure by key holds back a redrive as any other erasure does.
type ErasedReader interface {
	// ReadErased returns the erased events among the r.Limit sequence numbers after r.After, in order. Each has its
	// ID, type, timestamp and position.
	ReadErased(ctx context.Context, r store.ReadRequest) ([]Event, error)
}

// Scheduler is an optional interface for a [Store] that supports scheduled events. The store only keeps the events,
// while Rheo decides which are due and when to poll. The rules for Store's methods apply, and DeleteStream must also
// remove the stream's scheduled events. Without a Scheduler, Schedule and Repeat return [ErrUnsupported], and Wait can
// find an erased event only by its sequence number.
//
// Within a stream, a scheduled event is identified by its key and name, which always map to the same partition. No call
// contains the same key and name twice. A call that specifies a Version takes effect only if the stored event still has
// that version.
type Scheduler interface {
	// Schedule stores events, replacing any with the same key and name. All their fields are set, except that the
	// timestamp may be zero.
	Schedule(ctx context.Context, r store.ScheduleRequest, events []ScheduledEvent) error
	// Unschedule removes events, and returns the IDs of those that it has removed. It needs only their partition, key,
	// name and version.
	Unschedule(ctx context.Context, r store.ScheduleRequest, events []ScheduledEvent) (ids []string, err error)
	// AppendScheduled moves the given events from the schedule to the log, and returns the number removed from the
	// schedule. It ignores events that are no longer scheduled, and appends the others as given, like [Store.Append].
	// Each move is atomic. The caller passes events with distinct IDs, in the order returned by Scheduled.
	//
	// AppendScheduled may skip events that an open transaction has changed, but must not skip any merely because
	// another AppendScheduled is in progress.
	AppendScheduled(ctx context.Context, stream string, events []ScheduledEvent) (int, error)
	// Scheduled returns one page of scheduled events. An empty page is the last.
	Scheduled(ctx context.Context, r store.ScheduledRequest) ([]ScheduledEvent, error)
	// NextScheduled returns the earliest due time for each stream, and the store's current time. It omits streams
	// that do not exist or have nothing scheduled. Every process calls it once per second, so it should be a single
	// statement.
	NextScheduled(ctx context.Context, streams []string) (next map[string]time.Time, now time.Time, err error)
	// CountScheduled returns the number of scheduled events.
	CountScheduled(ctx context.Context, stream string) (int64, error)
	// FindIDs looks up a sorted list of IDs per partition, and returns the stored events that Append would return
	// as duplicates. An event that is committed but has no sequence number yet is returned with a Sequence of -1.
	FindIDs(ctx context.Context, stream string, ids map[int][]string) ([]Event, error)
}

// Reorderer is an optional interface for a [Store] that can change the ordering of a group. Its fetches must set
// [store.FetchReport].Ordering. Without it, [Group.SetOrdering] returns [ErrUnsupported].
type Reorderer interface {
	// SetOrdering changes the group's ordering; see settings.SetOrdering. Every fetch that starts afterwards, in
	// any process, uses the new ordering. Existing leases remain valid.
	SetOrdering(ctx context.Context, stream, group string, ordering Ordering) error
}
