// Package store defines the requests that Rheo sends to a store, and the optional interfaces that a store can
// implement. You need it only to write your own store. Start with docs/guides/own-store.md in the repository, and
// use package storetest to check your store against the contracts documented here.
//
// To use Rheo with an existing store, import a subpackage such as pgstore or filestore instead.
package store

// Third-party stores compile against these types, so never remove a name or add a method to an interface, and make
// every new field safe to ignore.

import (
	"context"
	"errors"
	"time"
)

// Capabilities describes a store's optional features and how it works. Features that every store supports are not
// listed.
type Capabilities struct {
	Guarantees Guarantees `json:"guarantees"`
	// Mechanisms describes how the store works, such as "notifications" or "compare and swap". It is for display only.
	Mechanisms []string `json:"mechanisms"`
	Timing     Timing   `json:"timing"`
	// RecordsChanges is true if the store delegates all configuration changes to package settings, which tells the
	// client what has changed. Otherwise the client reads the settings before and after a call.
	RecordsChanges bool `json:"-"`
	// WakesHeld is true if the store marks events deferred by the circuit breaker, and supports the [Wake] action.
	// Otherwise consumers never request that action, and deferred events are redelivered when their delay expires.
	WakesHeld bool `json:"-"`
	// StopsHandlers is true if the store supports the [GiveUpInFlight] action.
	StopsHandlers bool `json:"-"`
	// KeepsProgress is true if the store supports [Settlement].Continues. Otherwise rheo.Continue rejects the event.
	KeepsProgress bool `json:"-"`
	// IgnoresMaxAttempts is true if the store only counts attempts, and never dead-letters an event because the group's
	// MaxAttempts is reached. Consumers send [Reject] for a last attempt in either case, but otherwise a rheo.Policy
	// cannot allow more attempts than the group does.
	IgnoresMaxAttempts bool `json:"-"`
	// KeepsOpen is true if a pending event still behaves normally after Trim removes it from the log. Such an event
	// counts towards OldestUnfinished, can be replayed, and stays pending after a Seek to an earlier position. A store
	// that sets KeepsOpen must also make Trim check [TrimRequest].Retention. If KeepsOpen is false, retention stops at
	// the first unfinished event.
	KeepsOpen bool `json:"-"`
	// MarksErased is true if the [TimeMarks] of the store follow [Block.CountsErased]. Otherwise an export by time
	// looks for erased events in the whole log.
	MarksErased bool `json:"-"`
	// ForgetsIDs is true if FindIDs may miss an old event that the log still has. A trace then also searches the log.
	ForgetsIDs bool `json:"-"`
	// NotifiesByType is true if the store's [GroupNotifier] wakes a group only for the event types of its filter.
	// Otherwise a client with several groups reads the new events to find out which groups want them.
	NotifiesByType bool `json:"-"`
}

// Guarantees lists the guarantees that vary between stores.
type Guarantees struct {
	// Durable is true if events survive a restart of the process.
	Durable bool `json:"durable"`
	// Shared is true if processes on several machines can use the store.
	Shared bool `json:"shared"`
	// Transactions is true if events can be appended and acknowledged in your transaction.
	Transactions bool `json:"transactions"`
	// AtomicAppend is true if one append to several partitions is stored completely or not at all.
	AtomicAppend bool `json:"atomic_append"`
}

// Timing tells consumers how long to wait. A field that is 0 means the default.
type Timing struct {
	// PollInterval is how often a consumer polls for new events when no notification wakes it. Default: 1s.
	PollInterval time.Duration `json:"poll_interval"`
	// LeaseDuration is how soon a killed consumer's events are redelivered. Consumers renew their leases after a
	// third of this time. Default: 15s.
	LeaseDuration time.Duration `json:"lease_duration"`
}

// Lease is the temporary right of one consumer to handle one event.
type Lease struct {
	// ID is the fencing token. It changes with every delivery, and the store rejects a stale one.
	ID string `json:"id"`
	// Receipt is for the store's own use.
	Receipt string `json:"receipt,omitempty"`
	// Partition and Sequence name the event.
	Partition int   `json:"partition"`
	Sequence  int64 `json:"sequence"`
	// ExpiresAt is the time after which the store may deliver the event to another consumer.
	ExpiresAt time.Time `json:"expires_at"`
	// Alone is true if the process is handling no other events. Fetch copies it from the request. A consumer that
	// starts handling other events sets Alone to false and renews the lease.
	Alone bool `json:"alone,omitempty"`
	// WasHeld is true if the event was last settled with [Settlement].Held, and WasWoken is true if [Wake] or
	// [RetryNow] then cut its delay short. Fetch sets both, or leaves them false if the store cannot mark events.
	WasHeld  bool `json:"was_held,omitempty"`
	WasWoken bool `json:"was_woken,omitempty"`
}

// ErrReceiptMismatch means that a lease's receipt does not match its ID. A store wraps it together with
// rheo.ErrStaleLease. Consumers treat a mismatch like any other stale lease, but metrics distinguish the two.
var ErrReceiptMismatch = errors.New("receipt mismatch")

// ErrEarlierOpen means that a settlement was rejected because the event named by [Settlement].After is unfinished.
// A store wraps it together with rheo.ErrStaleLease. The lease remains valid, so repeating the request gives the
// same result. The consumer responds by releasing the event.
var ErrEarlierOpen = errors.New("an earlier event of its key or partition is not finished")

// ErrOtherLast means that the last event of a partition is not the one that an append expects. A store wraps it
// together with rheo.ErrConflict.
var ErrOtherLast = errors.New("there are other events")

// AppendRequest says where to append events. Each event already has its ID, partition and timestamp.
type AppendRequest struct {
	Stream string
	// Partitions is the partition count that the caller used to assign the events. If the stream has a different count,
	// the stream has been recreated, so the store must return rheo.ErrNotFound and store nothing. Zero disables the
	// check.
	Partitions int `json:",omitzero"`
	// NewIDs is true if Rheo has just generated every event's ID, so the store can skip checking for duplicates.
	NewIDs bool `json:"-"`
	// Expected maps partitions to the sequence number that their last event must have. If the store would add an
	// event to a partition that does not match, it stores nothing and returns an error that wraps rheo.ErrConflict
	// and [ErrOtherLast]. Partitions missing from the map are not checked.
	Expected map[int]int64
	// OnlyKey relaxes Expected to allow later events as long as none has this key, so that writers of different keys do
	// not conflict. A store may ignore OnlyKey, in which case Rheo reads the later events and retries the append.
	OnlyKey string `json:",omitzero"`
}

// ReadRequest asks for up to Limit events from a partition, starting after the sequence number After.
type ReadRequest struct {
	Stream string
	// StreamID is the rheo.StreamInfo.ID that the caller expects. If the stream has a different ID, the store
	// returns rheo.ErrNotFound. An empty StreamID disables the check.
	StreamID  string `json:",omitzero"`
	Partition int
	After     int64
	Limit     int
}

// QueryRequest asks for one page of events, sorted by partition and sequence, or by timestamp, partition and sequence.
type QueryRequest struct {
	Stream     string
	Where      []Predicate // all must match
	ByTime     bool        // sort by timestamp
	Descending bool        // last events first
	// AfterTime, AfterPartition and AfterSequence identify the last event of the previous page. AfterSequence is 0
	// for the first page.
	AfterTime      time.Time
	AfterPartition int
	AfterSequence  int64
	Limit          int
}

// Predicate is one parsed condition of a filter.
type Predicate struct {
	// Field is "id", "type", "key", "partition", "sequence", "timestamp", "metadata" or "payload".
	Field string
	// Path locates the value within Field. For "metadata", it is the entry's name. For "payload", it is a list of
	// object keys and array indexes, or empty for the whole payload.
	Path []string
	// Op is "=", "!=", ">", ">=", "<", "<=", "in" or "exists".
	Op string
	// Values has exactly one element, except that "in" takes any number and "exists" takes none. Each is nil, a
	// bool, a string or a json.Number. For "timestamp" each is a time.Time.
	Values []any
}

// FetchRequest asks for up to Max events.
type FetchRequest struct {
	Stream, Group string
	GroupID       string `json:",omitzero"` // like ReadRequest.StreamID, for the ID in rheo.GroupInfo
	Consumer      string // the process name, for display
	Partitions    []int  // only these; all if empty
	Max           int
	LeaseDuration time.Duration
	// Alone asks for a single suspected poison message and nothing else; see [FetchReport]. The process must not
	// handle other events at the same time.
	Alone bool
	// Where is the caller's copy of the group's filter. New events that do not match are skipped, which finishes
	// them without a lease. The filter does not apply to redeliveries. A filter stored with the group takes
	// precedence; see storekit.FilterOf.
	Where []Predicate
	// StoredFilter tells the store to ignore Where even if the group has no stored filter. Consumers always set it.
	StoredFilter bool `json:",omitzero"`
	// MaxBytes ends the fetch with the event that brings the total size of payloads, keys and metadata to this
	// limit, so even an oversized event can be returned. Zero means no limit.
	MaxBytes int `json:",omitzero"`
	// OpenFirst gives due pending events strict priority over new ones, even when many are waiting. Package rheocopy
	// uses it to fetch the events that it has replayed. Strict priority could starve new events, so consumers set
	// OpenFirst only at the start of a drain.
	OpenFirst bool `json:",omitzero"`
	// Turns serves keys round-robin. Consumers set it while the group has limits or its keys have backlogs, and only if
	// the store is a [LimitKeeper].
	Turns *Turns `json:",omitzero"`
}

// FetchReport describes what a fetch found in addition to the events that it returns.
//
// Fetches also detect poison messages. When a lease expires without a settlement, the process has probably crashed. Any
// of its events may be to blame, so each one gets a strike. An event with two strikes is a suspect, and is returned
// only by a fetch that sets [FetchRequest].Alone. Each crash while a suspect is being handled alone adds four strikes,
// and at ten strikes the event becomes a dead letter. A retry clears the strikes, because it shows that the process
// survived. Package ledger implements these rules.
type FetchReport struct {
	// SuspectDue is true if the fetch found suspected poison messages. These suspects are hidden from other processes
	// for 30 seconds, so that the calling process can finish its current work and then fetch them one at a time with
	// Alone. In an ordered group, a suspect is reported only once the events before it are finished.
	SuspectDue bool
	// Dead lists the events that the fetch moved to the dead-letter queue.
	Dead []DeadRange
	// KeyWaits is true if an event is waiting only for an unfinished event with the same key. The caller should fetch
	// again when the unfinished event is done.
	KeyWaits bool
	// IsLocked is true if the fetch left out a partition because of its lock (see [PartitionLocker]), so that an empty
	// result doesn't mean that nothing is due.
	IsLocked bool `json:",omitzero"`
	// Skipped is the number of events that the fetch moved past without delivering them, because they do not match
	// the filter, are no longer in the log, or are queued behind others with the same key. If a fetch returns no
	// events but skipped some, more may be available, and the caller should fetch again immediately.
	Skipped int64
	// Missed is the number of skipped events that disappeared from the log before the group could read them.
	Missed int64
	// Deleted is the number of missed events that were deleted directly from the database rather than by a
	// [TrimRequest].
	Deleted int64
	// Shortened lists the partitions whose log has shrunk since the store last checked, for example after a
	// failover or restore.
	Shortened []int
	// Ordering is the rheo.Ordering under which the events were leased. If it is empty, consumers use the ordering
	// from the group's configuration.
	Ordering string
	// IsShared is true if other processes are fetching from the same partitions and may contend with this one. If
	// calls are slow, the consumer then makes fewer, larger ones.
	IsShared bool
	// Others is the number of other processes that are fetching from the same partitions, if known. The consumer uses
	// it to pace its calls.
	Others int `json:",omitzero"`
	// HasHotKeys is true if so many events are queued behind busy keys that every process is probably holding up a
	// queued event. The consumer then sends its acknowledgements sooner.
	HasHotKeys bool `json:",omitzero"`
	// IsNearEnd is true if the fetch returned redeliveries and no new events remain. The consumer then prefetches less.
	// IsNearEnd takes effect only if IsShared is also true, and is meant for stores that report neither IsCaughtUp nor
	// HasBacklog.
	IsNearEnd bool
	// IsCaughtUp is true if few or no events remain after the fetch. The consumer then prefetches less, leaving the
	// rest to idle processes.
	IsCaughtUp bool `json:",omitzero"`
	// HasBacklog is true if many events remain after the fetch. Because there is enough work for every process, the
	// consumer makes fewer, larger fetches.
	HasBacklog bool `json:",omitzero"`
	// LeavesNothing is true if the store is a [Notifier] and repeating the fetch now would find nothing. The consumer
	// then waits as it does after an empty fetch, which saves a round trip.
	LeavesNothing bool `json:",omitzero"`
	// Err is an error that cut the fetch short after it had already leased or skipped events. Fetch itself returns a
	// nil error in that case, so that the caller does not discard the result. The client passes Err to its observer.
	Err error `json:"-"`
	// Limits describes the group's limits. A [LimitKeeper] sets it even if the fetch finds nothing.
	Limits Limits `json:",omitzero"`
}

// DeadRange is a range of consecutive events that became dead letters for the same reason.
type DeadRange struct {
	Partition int
	Range
	Attempts int
	Reason   string
}

// RenewRequest asks to extend leases, counted from now.
type RenewRequest struct {
	Stream, Group string
	Leases        []Lease
	LeaseDuration time.Duration
}

// SettleRequest asks to end leases.
type SettleRequest struct {
	Stream, Group string
	Settlements   []Settlement
}

// Settlement says how to end a lease.
type Settlement struct {
	Lease   Lease
	Outcome Outcome
	Delay   time.Duration // until the next attempt
	Reason  string        // at most MaxReasonBytes
	// Held is true if the circuit breaker chose the Delay because many similar events are failing. The store marks
	// the event so that [Wake] can cut the delay short, and may extend the delay by up to a second. The mark lasts
	// until the event is next fetched.
	Held bool `json:",omitzero"`
	// Continues marks a release that saves a handler's progress. Reason then replaces the text stored for the event,
	// and the event's strikes (see [FetchReport]) are cleared. An ordinary release does neither. Support is optional;
	// see [Capabilities].KeepsProgress.
	Continues bool `json:",omitzero"`
	// InTx is true if rheo.AckTx was called for the lease. The transaction passed to AckTx may have committed, or may
	// still be open. If the store settles the lease, it must prevent the transaction from committing afterwards.
	InTx bool
	// After is the sequence number of an earlier event from the same fetch that must be finished before this one, or 0
	// if there is none. The caller has already finished that event, or does so in this request. If the earlier event is
	// nevertheless still pending, its settlement or lease was lost, and the store must leave this event unchanged and
	// return [ErrEarlierOpen]. A release ignores After unless Continues is set.
	After int64 `json:",omitzero"`
}

// Outcome is the result of handling an event.
type Outcome string

// The outcomes. Retry counts the attempt, and Release does not. A consumer sends Reject after an event's last attempt.
const (
	Acknowledge Outcome = "acknowledge"
	Retry       Outcome = "retry"
	Reject      Outcome = "reject"
	Release     Outcome = "release"
)

// RepairRequest asks to change the state of events without holding their leases.
type RepairRequest struct {
	Stream, Group string
	Action        RepairAction
	// Ranges selects events, keyed by partition. Each partition's ranges are sorted, and neither overlap nor
	// adjoin. A nil map selects all events.
	Ranges map[int][]Range
	// Keys is only for [Wake] and [OpenKeys]. If it is not empty, only the events with these keys need to be woken. The
	// store may wake a few others, too.
	Keys []string `json:",omitzero"`
	// LockToken is only for a [Redrive] of up to 1,000 events in one partition, on a [PartitionLocker]. If it is not 0, the
	// store checks atomically with the repair that this token has the lock for more than [LockMargin]. Otherwise it
	// changes nothing and returns [ErrLockLost].
	LockToken int64 `json:",omitzero"`
}

// RepairAction says what to do with the selected events.
type RepairAction string

const (
	// Replay redelivers events from attempt 1, even if they are finished. It revokes their leases and removes their
	// dead letters. Events that the group has not reached yet are unaffected.
	Replay RepairAction = "replay"
	// Redrive is like Replay, but applies only to events that are currently dead letters. They count as due retries,
	// so however many there are, new events still get their share of each fetch.
	Redrive RepairAction = "redrive"
	// Discard removes dead letters. Their events stay finished.
	Discard RepairAction = "discard"
	// RetryNow makes failed events, and events deferred by a circuit breaker, due immediately. It does not reset
	// their attempt counts, and they share fetches with new events like other due retries.
	RetryNow RepairAction = "retry_now"
	// Wake is like RetryNow, but applies only to events deferred by a circuit breaker; see [Settlement].Held.
	// Support is optional; see [Capabilities].WakesHeld.
	Wake RepairAction = "wake"
	// EndDelay is like RetryNow, but also applies to events that were released with a delay. Only the stores that can
	// keep jobs need to support it.
	EndDelay RepairAction = "end_delay"
	// GiveUp moves events that are waiting for a consumer or a retry to the dead-letter queue.
	GiveUp RepairAction = "give_up"
)

// PendingRequest asks for up to Limit of a group's pending events, ordered by partition and sequence number.
// AfterPartition and AfterSequence identify the last event of the previous page; AfterSequence is 0 for the first
// page.
type PendingRequest struct {
	Stream, Group  string
	AfterPartition int
	AfterSequence  int64
	Limit          int
}

// PendingEvent is an event that a group has started but not finished.
type PendingEvent struct {
	Partition int
	Sequence  int64
	Attempts  int       // failed attempts
	LastError string    // the error from the last failed attempt
	Consumer  string    // the lease holder; empty if the event is waiting
	Until     time.Time // when the lease expires or the next attempt is due; zero if it is due now
	GivenUp   bool      `json:",omitzero"` // see [GiveUpInFlight]
	// HasExpiredLease is true if the event's lease has expired but its holder can still renew or settle it.
	HasExpiredLease bool `json:",omitzero"`
}

// TrimRequest asks to remove a stream's oldest events. Through gives the highest sequence number to remove in each
// partition, and Limit is the maximum number of events to remove in total.
type TrimRequest struct {
	Stream   string
	StreamID string `json:",omitzero"` // as in ReadRequest
	Through  []int64
	Limit    int64
	// Retention contains the settings from which the caller computed Through. Because Through may be out of date by the
	// time the request arrives, for example after a seek, the store makes two checks atomically with the removal:
	//   - If the stream's settings have changed, it removes nothing.
	//   - It stops before the first event that some group has not reached, unless that group is abandoned.
	//
	// A zero Retention disables both checks.
	Retention Retention `json:",omitzero"`
}

// Retention contains the rheo.StreamConfig fields that determine which events may be removed.
type Retention struct {
	MaxAge         time.Duration
	MaxEvents      int64
	AbandonedAfter time.Duration
}

// EraseRequest asks to remove the content of the events in some ranges, keyed by partition. Each partition's ranges
// are sorted, and neither overlap nor adjoin. Together they cover at most [MaxBatch] events.
type EraseRequest struct {
	Stream   string
	StreamID string `json:",omitzero"` // as in ReadRequest
	Ranges   map[int][]Range
}

// ScheduleRequest says where to schedule or cancel events. Its fields have the same meaning as in [AppendRequest].
type ScheduleRequest struct {
	Stream     string
	Partitions int
}

// ScheduledRequest asks for one page of scheduled events that are due at or before Until, sorted by their time and
// version.
type ScheduledRequest struct {
	Stream string
	Until  time.Time
	// AfterTime and AfterVersion identify the last event of the previous page. If the version is empty, the page
	// begins at AfterTime.
	AfterTime    time.Time
	AfterVersion string
	// Limit and Bytes bound the page. It ends after Limit events, or with the event that brings the total size of
	// payloads and metadata to Bytes.
	Limit, Bytes int
}

// GroupName names a group of a stream.
type GroupName struct{ Stream, Group string }

// Range is an inclusive range of sequence numbers.
type Range struct{ From, To int64 }

// ExtendRanges adds a sequence number to ranges. The number must be higher than any that the ranges already contain.
func ExtendRanges(ranges []Range, sequence int64) []Range {
	if last := len(ranges) - 1; last >= 0 && ranges[last].To == sequence-1 {
		ranges[last].To = sequence
		return ranges
	}
	return append(ranges, Range{From: sequence, To: sequence})
}

// Notifier is an optional interface for a store that can wake consumers when there may be something to fetch.
// Without it, consumers poll.
type Notifier interface {
	// Notify returns a channel that receives a value after events are appended to the stream or become available
	// again. Notifications may be lost or spurious. Call stop when you no longer need the channel.
	Notify(stream string) (hints <-chan struct{}, stop func())
}

// GroupNotifier is an optional interface for a [Notifier] that can avoid waking all of a group's processes for a
// single event.
type GroupNotifier interface {
	// NotifyGroup is like Notify, but may suppress notifications while another process is fetching the group's
	// events, and may delay them for events that the group's filter excludes.
	NotifyGroup(stream, group string) (hints <-chan struct{}, stop func())
}

// DueFinder is an optional interface for a store that can poll many groups at once. Without it, each idle consumer
// polls separately.
type DueFinder interface {
	// FindDue returns those of the given groups for which a fetch might now find something. It also returns groups that
	// do not exist, so that a fetch can report the error. False positives are allowed. A [GroupNotifier] may ignore new
	// events for which it is already waking a process.
	FindDue(ctx context.Context, groups []GroupName) ([]GroupName, error)
}

// TxFinisher is an optional interface for a store in which users' transactions only record their acknowledgements
// instead of ending the leases. This keeps the transactions from blocking each other.
type TxFinisher interface {
	// FinishTx ends the leases of events that committed transactions have acknowledged. Rheo calls it after the
	// handlers of these events have returned. Leases whose transaction has not committed stay as they are.
	FinishTx(ctx context.Context, stream, group string, leases []Lease) error
}

// Confirmer is an optional interface for a store whose reads can show a change before it is durable or complete,
// for example while its commit waits for a replica.
type Confirmer interface {
	// Confirm blocks until every visible change to the stream is complete and as durable as a new write. Rheo calls it
	// before reporting that there is nothing to erase, because an earlier, interrupted erasure may have erased the
	// events.
	Confirm(ctx context.Context, stream string) error
}

// DropNotifier is an optional interface for a store that may drop an event appended in a transaction, because a
// concurrent transaction appended different content under the same ID.
type DropNotifier interface {
	// OnDrop sets the function that the store calls for each event that it drops. Rheo calls OnDrop once, in rheo.New.
	OnDrop(report func(ctx context.Context, event DroppedEvent))
}

// DroppedEvent identifies an event that was dropped instead of being added to the log.
type DroppedEvent struct {
	Stream    string
	Partition int
	ID, Type  string
}

// Rheo checks these limits before it calls a store. They are the same for every store.
const (
	// MaxBatch is the largest number of events in one request.
	MaxBatch = 10_000
	// MaxNameBytes limits the names of streams, groups and consumers, event IDs, event types and metadata names.
	MaxNameBytes = 255
	// MaxKeyBytes limits the key of an event.
	MaxKeyBytes = 1024
	// MaxMetadataBytes limits the metadata of an event, names and values together.
	MaxMetadataBytes = 64 << 10
	// MaxReasonBytes limits the reason of a retry or a dead letter. Rheo truncates longer ones.
	MaxReasonBytes = 1000
	// MaxPartitions is the largest number of partitions of a stream.
	MaxPartitions = 1024
	// MaxDelay is the longest time until a retry.
	MaxDelay = 365 * 24 * time.Hour
	// MaxScheduleYears is how far ahead an event can be scheduled.
	MaxScheduleYears = 10
)
