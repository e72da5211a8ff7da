// Package reasons names everything that makes a consumer wait or limits the size of its next fetch. The fetch loop logs
// each change of reason at debug level, so that the log alone explains an idle or slow consumer.
//
// docs/design/consumers.md lists the reasons, and TestFetchLoopExplainsItself has a case for each.
package reasons

// Reason is a sentence for the log.
type Reason string

// The store has nothing for the consumer.
const (
	NoEvents          Reason = "the store has no event for this consumer"
	NotDue            Reason = "events are waiting for a retry or a key's limit"
	KeysBusy          Reason = "events are waiting behind others with the same key"
	GroupPaused       Reason = "the group is paused"
	PartitionsBlocked Reason = "some partitions have too many unfinished events"
)

// The store must not be called yet.
const (
	StoreFails   Reason = "the last call to the store failed"
	RenewalsFail Reason = "leases cannot be renewed in any partition"
	Contention   Reason = "other processes are fetching from the same partitions"
	ClientBusy   Reason = "many idle consumers of this client are calling the store"
	FilterUnused Reason = "the group's first filter may have been rolled back"
)

// The consumer cannot take more events.
const (
	HandlersBusy    Reason = "the handlers need no more events"
	PoolBusy        Reason = "the jobs of other priorities need the handlers"
	NoCaller        Reason = "the callers of Receive want no more events"
	MaxInFlight     Reason = "MaxInFlight allows no more events"
	PrefetchBytes   Reason = "the leased events take up too much memory"
	FetchBytes      Reason = "more events would not fit into one reply"
	FetchEvents     Reason = "the store allows no larger fetch"
	OrderedBatch    Reason = "ordered events must fit into one batch"
	OnePerPartition Reason = "one handler gets all events of a partition"
	DrainEnds       Reason = "the drain is waiting for its last handlers"
)

// A limit allows no more events.
const (
	RateLimit      Reason = "the consumer's RateLimit allows no more events"
	GroupRate      Reason = "the group's Rate or a throttle allows no more events"
	YieldsRate     Reason = "calls keep failing here, so other processes get the rate first"
	NoSlot         Reason = "other processes hold all slots of MaxConcurrent"
	SlotsBusy      Reason = "this process's slots of MaxConcurrent need no more events"
	StartInTime    Reason = "more events could not start before their quota expires"
	AwaitingQuota  Reason = "fetched events are waiting for their quota"
	SavingThrottle Reason = "a handler's throttle is being saved"
)

// Events fail, or are suspected of crashing their process.
const (
	CircuitOpen      Reason = "calls keep failing here, so other processes get the events first"
	SlowEventsQueued Reason = "enough slow events are waiting for a spare handler"
	ExpectsDeferrals Reason = "the circuit breaker expects to defer some of the events"
	Isolating        Reason = "a suspected poison message has to run alone"
	OtherIsolates    Reason = "another consumer in this process is isolating a suspected poison message"
)

// Size is the number of events to fetch, together with the limit that has decided it. If there is no room for any event,
// Reason says what the fetch loop is waiting for.
type Size struct {
	Events int
	Reason Reason
}

// AtMost applies a further limit. If two limits allow the same number of events, the earlier one remains the reason.
func (s Size) AtMost(events int, reason Reason) Size {
	if events < s.Events {
		return Size{Events: events, Reason: reason}
	}
	return s
}
