// Package store has the requests that a store receives from Rheo, and the interfaces for what only some stores can do. You
// need it only to write a store of your own. Start with the guide docs/guides/own-store.md.
//
// To use Rheo, import one of the packages below this one, such as filestore or pgstore.
//
// Stores of other people compile against these types. So no name may go, no interface may get a method, and a new field
// must be safe to ignore. Package storetest checks what the comments promise.
package store

import (
	"context"
	"errors"
	"time"
)

// Capabilities says what a store can do and how. Features that every store has are not listed.
type Capabilities struct {
	Guarantees Guarantees `json:"guarantees"`
	// Mechanisms are for people who look at a store, not for programs: for example "notifications" or "compare and swap".
	Mechanisms []string `json:"mechanisms"`
	Timing     Timing   `json:"timing"`
	// RecordsChanges is true if the store leaves all changes of settings to package settings, which tells the client what has changed.
	// Otherwise the client reads the settings before and after a call.
	RecordsChanges bool `json:"-"`
	// WakesHeld is true if the store marks held events, and knows the repair action [Wake]. Otherwise consumers do not ask for it, and held
	// events come again at their own time.
	WakesHeld bool `json:"-"`
	// StopsHandlers is true if the store knows the repair action [GiveUpInFlight].
	StopsHandlers bool `json:"-"`
	// KeepsProgress is true if the store knows [Settlement].Continues. Otherwise rheo.Continue rejects the event.
	KeepsProgress bool `json:"-"`
	// KeepsOpen is true if an open event that Trim has removed from the log loses nothing: it counts in OldestUnfinished, it can be
	// replayed, and Seek leaves it open if it follows the position. Trim must also check [TrimRequest].Retention.
	// Otherwise retention stops at the first event that is not finished.
	KeepsOpen bool `json:"-"`
	// MarksErased is true if the [TimeMarks] of the store follow [Block.CountsErased]. Otherwise an export by time looks for erased events in
	// the whole log.
	MarksErased bool `json:"-"`
	// ForgetsIDs is true if FindIDs may miss an old event that the log still has. A trace then also searches the log.
	ForgetsIDs bool `json:"-"`
	// NotifiesByType is true if the store's [GroupNotifier] wakes a group only for the event types of its filter. Otherwise
	// a client with several groups reads the new events to find out which groups want them.
	NotifiesByType bool `json:"-"`
}

// Guarantees are the promises that differ between stores.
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
	// PollInterval is the time after which a consumer polls for new events even if there was no notification. Default: 1s.
	PollInterval time.Duration `json:"poll_interval"`
	// LeaseDuration is the time after which others get the events of a consumer that was killed. Consumers renew their
	// leases at a third of it. Default: 15s.
	LeaseDuration time.Duration `json:"lease_duration"`
}

// Lease is the temporary right of one consumer to handle one event.
type Lease struct {
	// ID changes with every delivery. The store refuses an old one.
	ID string `json:"id"`
	// Receipt is for the store's own use.
	Receipt string `json:"receipt,omitempty"`
	// Partition and Sequence name the event.
	Partition int   `json:"partition"`
	Sequence  int64 `json:"sequence"`
	// ExpiresAt is the time after which the store may deliver the event to another consumer.
	ExpiresAt time.Time `json:"expires_at"`
	// Alone is true if the process handles nothing else. Fetch sets it as the request says. A consumer that begins to handle other
	// events, too, sets it to false and renews the lease.
	Alone bool `json:"alone,omitempty"`
	// WasHeld is true if the last settlement of the event had [Settlement].Held. WasWoken is true if [Wake] or [RetryNow] has then ended its
	// wait. Fetch sets both. A store that cannot mark events leaves them false.
	WasHeld  bool `json:"was_held,omitempty"`
	WasWoken bool `json:"was_woken,omitempty"`
}

// ErrReceiptMismatch means that the receipt of a lease does not belong to its ID. A store wraps it together with
// rheo.ErrStaleLease: consumers treat both alike, and metrics tell them apart.
var ErrReceiptMismatch = errors.New("receipt mismatch")

// ErrEarlierOpen means that a settlement does not count, because its event After is not finished; see [Settlement]. A store wraps it
// together with rheo.ErrStaleLease. The lease stays, so a repeated request gets the same answer. The consumer then releases the event.
var ErrEarlierOpen = errors.New("an earlier event of its key or partition is not finished")

// ErrOtherLast means that the last event of a partition is not the one that an append expects. A store wraps it together with rheo.ErrConflict.
var ErrOtherLast = errors.New("there are other events")

// AppendRequest says where to append events. Each event has its ID, partition and timestamp.
type AppendRequest struct {
	Stream string
	// Partitions is the number of partitions among which the events were divided. If the stream has another number, it was deleted and
	// created again: the store returns rheo.ErrNotFound and stores nothing. If it is 0, there is no such condition.
	Partitions int `json:",omitzero"`
	// NewIDs is true if Rheo has just made the IDs of all events, so that the store need not look for others with the same IDs.
	NewIDs bool `json:"-"`
	// Expected is the sequence that the last event of a partition must have. If the store would add an event to a partition
	// whose last event has another sequence, it returns rheo.ErrConflict and ErrOtherLast, and stores nothing. Partitions that are not in the
	// map have no such condition.
	Expected map[int]int64
	// OnlyKey loosens Expected: a partition may have later events, as long as none of them has this key. So writers of different keys do not
	// collide. A store may ignore the field. Then Rheo reads the later events, and repeats the append.
	OnlyKey string `json:",omitzero"`
}

// ReadRequest asks for up to Limit events of a partition that follow the sequence After.
type ReadRequest struct {
	Stream string
	// StreamID is the ID in the rheo.StreamInfo that the request relies on. If the stream has another one, the store returns
	// rheo.ErrNotFound. If it is empty, any stream with the name will do.
	StreamID  string `json:",omitzero"`
	Partition int
	After     int64
	Limit     int
}

// QueryRequest asks for one page of events, sorted by partition and sequence, or by timestamp, partition and sequence.
type QueryRequest struct {
	Stream     string
	Where      []Predicate // all must hold
	ByTime     bool        // sort by timestamp
	Descending bool        // last events first
	// AfterTime, AfterPartition and AfterSequence name the last event of the page before. The sequence is 0 for the first
	// page.
	AfterTime      time.Time
	AfterPartition int
	AfterSequence  int64
	Limit          int
}

// Predicate is one parsed condition of a filter.
type Predicate struct {
	// Field is "id", "type", "key", "partition", "sequence", "timestamp", "metadata" or "payload".
	Field string
	// Path leads to the value inside Field. For "metadata" it is the name of the entry, for "payload" the names of nested
	// objects and the indexes of arrays, or nothing for the payload itself.
	Path []string
	// Op is one of = != > >= < <= in exists.
	Op string
	// Values has one element, any number for "in", and none for "exists". Each is nil, a bool, a string or a json.Number. For
	// "timestamp" each is a time.Time.
	Values []any
}

// FetchRequest asks for up to Max events.
type FetchRequest struct {
	Stream, Group string
	GroupID       string `json:",omitzero"` // like ReadRequest.StreamID, for the ID in rheo.GroupInfo
	Consumer      string // the name of the process, for people to see
	Partitions    []int  // only these; all if empty
	Max           int
	LeaseDuration time.Duration
	// Alone asks for one suspect and nothing else; see [FetchReport]. The process must handle nothing else meanwhile.
	Alone bool
	// Where is the filter of the group, as the caller knows it. The fetch passes new events that do not meet the filter: they are finished
	// without a lease. It does not apply to events that the group has had before. If the store has a filter for the group, that one counts
	// in place of Where; see storekit.FilterOf.
	Where []Predicate
	// StoredFilter says that Where does not count even if the store has no filter for the group. Consumers set it.
	StoredFilter bool `json:",omitzero"`
	// MaxBytes ends the fetch with the event that makes all of them so large: their payloads, keys and metadata. So it never keeps
	// the fetch from returning one event. 0 means no limit.
	MaxBytes int `json:",omitzero"`
	// OpenFirst gives new events only the places that other due events leave, even while many events wait. Package rheocopy needs it to get the
	// events that it has replayed. Consumers set it only at the start of a drain, so that
	// waiting events cannot starve new ones.
	OpenFirst bool `json:",omitzero"`
	// Turns makes keys take turns. Consumers set it while the group has limits, and only if the store is a [LimitKeeper].
	Turns *Turns `json:",omitzero"`
}

// FetchReport says what a fetch has found besides the events that it returns.
//
// If a lease ends without an answer, the process has probably ended, and one of its events may be the reason. So each of them gets
// a strike. An event with two strikes is a suspect: only a fetch with Alone returns it. If its process ends then, too, it gets four
// strikes. With ten it becomes a dead letter. A retry clears the strikes, because the process has survived. Package ledger has the
// rules.
type FetchReport struct {
	// SuspectDue is true if the fetch has found suspects. It hides them from others for 30 seconds, so that this process can
	// finish what it works on, and then fetch them one by one with Alone. With an ordering, a suspect counts only once
	// the events before it are finished.
	SuspectDue bool
	// Dead has the events that the fetch has made dead letters.
	Dead []DeadRange
	// KeyWaits is true if an event waits only because another with the same key is not finished. Fetch again when it is.
	KeyWaits bool
	// Skipped is the number of events that the group has passed without a delivery: its filter does not select them, the log no longer
	// has them, or they wait behind others with the same key. If a fetch returns no events but has skipped some, there may be more: fetch again at once.
	Skipped int64
	// Missed is the number of events among them that the log has lost before the group could read them.
	Missed int64
	// Deleted is the number of missed events that no [TrimRequest] has removed: somebody has deleted them from the database.
	Deleted int64
	// Shortened has the partitions whose log has become shorter since the store last looked, as after a failover or a restore.
	Shortened []int
	// Ordering is the rheo.Ordering by which the events were leased. If it is empty, consumers use the one that they have read.
	Ordering string
	// IsShared is true if other processes fetch from the same partitions, so that their calls may have to wait for each other. The consumer
	// then makes fewer and larger calls if they are slow.
	IsShared bool
	// Others is the number of these processes, if the store knows it. The consumer spaces its calls by it.
	Others int `json:",omitzero"`
	// HasHotKeys is true if so many events wait for busy keys that each of these processes probably delays one. The
	// consumer then acknowledges sooner.
	HasHotKeys bool `json:",omitzero"`
	// IsNearEnd is true if the fetch has got events that were delivered before, and no new ones are left. The consumer then prefetches little.
	// It counts only with IsShared, in a store that reports neither IsCaughtUp nor HasBacklog.
	IsNearEnd bool
	// IsCaughtUp is true if the fetch has left few events or none.
	// Idle processes will take the rest, so the consumer prefetches little.
	IsCaughtUp bool `json:",omitzero"`
	// HasBacklog is true if the fetch has left many events. No other process needs them soon, so the consumer makes fewer and larger fetches.
	HasBacklog bool `json:",omitzero"`
	// LeavesNothing is true if the same fetch would find nothing now, and the store is a [Notifier]. The consumer then waits as it does after an
	// empty fetch, which saves a round trip.
	LeavesNothing bool `json:",omitzero"`
	// OthersKeepUp is true if another process has recently fetched the last new event. Consumers do not need it: a
	// [GroupNotifier] chooses which of them fetch.
	OthersKeepUp bool `json:",omitzero"`
	// Err is an error that cut the fetch short after it had already leased or skipped events. Fetch returns nil in that case, so
	// that the caller does not discard the result, and the client passes Err to its observer.
	Err error `json:"-"`
	// Limits has the limits of the group. A [LimitKeeper] sets it, even if the fetch finds nothing.
	Limits Limits `json:",omitzero"`
}

// DeadRange has events in a row that have become dead letters for the same reason.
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
	// Held is true if the consumer has chosen the Delay, because many events like this one fail. The store marks the event, so that [Wake] can
	// end the delay, and it may make the delay up to a second longer. The mark lasts until the next fetch of the event.
	Held bool `json:",omitzero"`
	// Continues is true for a release whose handler has done a part of its work. Reason then replaces the text that the store has for the event,
	// and the strikes are cleared. Other releases change neither. It is optional: see [Capabilities].KeepsProgress.
	Continues bool `json:",omitzero"`
	// InTx is true if rheo.AckTx was called for the lease. Its transaction may have committed, and may even still be open. If the store
	// can settle the lease, that transaction must not commit any more.
	InTx bool
	// After is the sequence of an earlier event that the same fetch has leased, and that must be finished before this one. It is 0 if there is
	// none. The caller has finished that event, or does so in this request. If it is open nevertheless, the database has lost its settlement,
	// or its lease was lost. The store then changes nothing for this event, and returns [ErrEarlierOpen]. A release ignores After,
	// unless it has Continues.
	After int64 `json:",omitzero"`
}

// Outcome is the result of handling an event.
type Outcome string

// The outcomes. Retry counts the attempt, and Release does not.
const (
	Acknowledge Outcome = "acknowledge"
	Retry       Outcome = "retry"
	Reject      Outcome = "reject"
	Release     Outcome = "release"
)

// RepairRequest asks to change what becomes of events, without a lease.
type RepairRequest struct {
	Stream, Group string
	Action        RepairAction
	// Ranges selects events by their partition. The ranges of a partition are sorted and do not touch each other. If the map is
	// nil, all events are selected.
	Ranges map[int][]Range
	// Keys is only for [Wake] and [OpenKeys]. If it is not empty, only the events with these keys need to be woken. The store may wake a few others, too.
	Keys []string `json:",omitzero"`
}

// RepairAction says what to do with the selected events.
type RepairAction string

const (
	// Replay delivers events again, starting with attempt 1, even if they are finished. It ends their leases and removes their
	// dead letters. It does not change events that the group has never had: they are still to come.
	Replay RepairAction = "replay"
	// Redrive does the same, but only for events that are dead letters now.
	Redrive RepairAction = "redrive"
	// Discard removes dead letters. Their events stay finished.
	Discard RepairAction = "discard"
	// RetryNow ends the wait of events that have failed, or that a circuit breaker has deferred. Their attempts stay counted.
	RetryNow RepairAction = "retry_now"
	// Wake ends the wait of the events that a circuit breaker has deferred, and of no others; see [Settlement].Held. It is optional: see
	// [Capabilities].WakesHeld.
	Wake RepairAction = "wake"
	// GiveUp makes dead letters of events that wait for a consumer or for their next attempt.
	GiveUp RepairAction = "give_up"
)

// PendingRequest asks for up to Limit events that a group has begun and not finished, by partition and sequence. They follow the
// event with AfterPartition and AfterSequence, which is 0 for the first page.
type PendingRequest struct {
	Stream, Group  string
	AfterPartition int
	AfterSequence  int64
	Limit          int
}

// PendingEvent is an event that a group has begun and not finished.
type PendingEvent struct {
	Partition int
	Sequence  int64
	Attempts  int       // failed attempts
	LastError string    // the reason of the last failed attempt
	Consumer  string    // who has leased it; empty if it waits
	Until     time.Time // when the lease ends, or the next attempt is due; zero if that is at once
	GivenUp   bool      `json:",omitzero"` // see [GiveUpInFlight]
}

// TrimRequest asks to remove the oldest events of a stream: in each partition those up to the sequence in Through, and at most Limit in all.
type TrimRequest struct {
	Stream   string
	StreamID string `json:",omitzero"` // as in ReadRequest
	Through  []int64
	Limit    int64
	// Retention has the settings from which the caller has planned Through. The plan may be outdated when it arrives,
	// for example by a seek. So the store checks two things, in the atomic step that removes:
	//
	//   - If the stream has other settings now, it removes no event.
	//   - It stops before the first event that a group has not reached, unless that group is abandoned.
	//
	// If Retention is zero, there are no such conditions.
	Retention Retention `json:",omitzero"`
}

// Retention has the fields of a rheo.StreamConfig that say which events may be removed.
type Retention struct {
	MaxAge         time.Duration
	MaxEvents      int64
	AbandonedAfter time.Duration
}

// EraseRequest asks to remove the content of events. It selects them by their partition. The ranges of a partition are sorted and do not touch
// each other. All ranges together have at most MaxBatch events.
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

// ScheduledRequest asks for one page of scheduled events that are due at or before Until, sorted by their time and version.
type ScheduledRequest struct {
	Stream string
	Until  time.Time
	// AfterTime and AfterVersion name the last event of the page before. If the version is empty, the page begins at AfterTime.
	AfterTime    time.Time
	AfterVersion string
	// The page ends with the event that reaches Limit events, or Bytes of payloads and metadata. See storekit.ScheduledPage.
	Limit, Bytes int
}

// GroupName names a group of a stream.
type GroupName struct{ Stream, Group string }

// Range is a range of sequences. It includes both ends.
type Range struct{ From, To int64 }

// ExtendRanges adds a sequence that is higher than all before it.
func ExtendRanges(ranges []Range, sequence int64) []Range {
	if last := len(ranges) - 1; last >= 0 && ranges[last].To == sequence-1 {
		ranges[last].To = sequence
		return ranges
	}
	return append(ranges, Range{From: sequence, To: sequence})
}

// Notifier is a store that knows when there may be something to fetch. Without it, consumers look at intervals.
type Notifier interface {
	// Notify returns a channel that receives a value after events were added to the stream or became available again. Values
	// may be missing or come without a reason. Call stop when you no longer need the channel.
	Notify(stream string) (hints <-chan struct{}, stop func())
}

// GroupNotifier is a [Notifier] that can keep one event from waking the consumers of a group in all processes.
type GroupNotifier interface {
	// NotifyGroup is like Notify, but may leave out values while another process fetches the events for the group, and delay
	// those for events that its filter excludes.
	NotifyGroup(stream, group string) (hints <-chan struct{}, stop func())
}

// DueFinder is a store that can look for events of many groups at once. Without it, each consumer that waits for events looks for itself.
type DueFinder interface {
	// FindDue returns those of the groups for which a fetch may find something now, also to return an error because the group does not exist.
	// It may also return others. A [GroupNotifier] may ignore new events while it wakes some process for them.
	FindDue(ctx context.Context, groups []GroupName) ([]GroupName, error)
}

// TxFinisher is a store whose transactions do not end leases, so that they need not wait for each other. They only note which events they
// acknowledge.
type TxFinisher interface {
	// FinishTx ends the leases of events that committed transactions have acknowledged. Rheo calls it after the handlers of these events
	// have returned. Leases whose transaction has not committed stay as they are.
	FinishTx(ctx context.Context, stream, group string, leases []Lease) error
}

// Confirmer is a store whose reads can show a change before it is durable or complete, for example while its commit waits for a replica.
type Confirmer interface {
	// Confirm returns when all changes of the stream that a read can show are complete, and as durable as a new write. Rheo calls it before it reports that
	// there is nothing to erase: an interrupted call may have erased the events.
	Confirm(ctx context.Context, stream string) error
}

// DropNotifier is a store that may drop an event after your transaction has appended it: another transaction has appended an event with
// the same ID and different content at the same time.
type DropNotifier interface {
	// OnDrop sets the function that the store calls for each event that it drops. Rheo calls OnDrop once, in rheo.New.
	OnDrop(report func(ctx context.Context, event DroppedEvent))
}

// DroppedEvent names an event that is not in the log.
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
	// MaxReasonBytes limits the reason of a retry or a dead letter. Rheo cuts longer ones.
	MaxReasonBytes = 1000
	// MaxPartitions is the largest number of partitions of a stream.
	MaxPartitions = 1024
	// MaxDelay is the longest time until a retry.
	MaxDelay = 365 * 24 * time.Hour
	// MaxScheduleYears is how far ahead an event can be scheduled.
	MaxScheduleYears = 10
)
