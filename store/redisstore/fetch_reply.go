package redisstore

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// This file turns the reply of fetch.lua into deliveries and a report. The reply is a list of names and values, in any
// order:
//
//	last 400  position 30  expires 1700000015000  ordering key  first 21  new [ten events]
//
// The reply isn't stored, so you can change it along with the script. Every event passes through this code, so avoid
// adding allocations.

// fetchReply is the parsed reply. The script omits zero values.
type fetchReply struct {
	last     int64  // the partition's last sequence
	position int64  // the group's position after the fetch
	limits   string // the group's store.Limits as JSON
	// These two fields are set only if the script leased events.
	expires  int64  // the leases' expiry in Unix ms
	ordering string // the field "ordered" of the group's hash

	again []any // the redeliveries, five values each: attempt, last error, sequence, event, circuit breaker mark
	// new holds the new events, unless we have already read them to apply a filter. If their sequences are consecutive,
	// first is the lowest. Otherwise, sequences lists them all.
	new       []any
	first     int64
	sequences []int64
	dead      []int64 // for each new dead letter: the sequence, the attempts, and 1 if an operator gave it up

	// See [store.FetchReport].
	suspectDue, keyWaits, isLocked bool
	skipped, missed, deleted       int64

	// parkedSoFar is how many waiting events the script indexed (lanes.lua), if it left more for the next fetch.
	parkedSoFar int64

	// compare is set if the script needs us to filter new events. It holds the sequence to start after, the group's
	// cursor, 1 if our cached filter is current, and the group's fencing token.
	compare []int64
	entries []any // the log entries to filter, if there are only a few
}

// The number of values per element in fetchReply's flat lists.
const (
	againFields   = 5
	deadFields    = 3
	compareFields = 4
)

// parseFetchReply returns false if the reply is malformed.
func parseFetchReply(reply any) (r fetchReply, ok bool) {
	list, isList := reply.([]any)
	if !isList || len(list)%2 != 0 {
		return r, false
	}
	for pair := range slices.Chunk(list, 2) {
		if !r.setPart(pair[0], pair[1]) {
			return r, false
		}
	}
	hasWholeLists := len(r.again)%againFields == 0 && len(r.dead)%deadFields == 0
	return r, hasWholeLists && (r.compare == nil || len(r.compare) == compareFields)
}

// setPart returns false if the name is unknown.
func (r *fetchReply) setPart(name, value any) bool {
	number, _ := value.(int64)
	switch name {
	case "last":
		r.last = number
	case "position":
		r.position = number
	case "limits":
		r.limits, _ = value.(string)
	case "expires":
		r.expires = number
	case "ordering":
		r.ordering, _ = value.(string)
	case "again":
		r.again, _ = value.([]any)
	case "new":
		r.new, _ = value.([]any)
	case "first":
		r.first = number
	case "sequences":
		r.sequences = leadingIntegers(value)
	case "dead":
		r.dead = leadingIntegers(value)
	case "suspect_due":
		r.suspectDue = true
	case "key_waits":
		r.keyWaits = true
	case "locked":
		r.isLocked = true
	case "skipped":
		r.skipped = number
	case "parked_so_far":
		r.parkedSoFar = number
	case "missed":
		r.missed = number
	case "deleted":
		r.deleted = number
	case "entries":
		r.entries, _ = value.([]any)
	case "compare":
		r.compare = leadingIntegers(value)
	default:
		return false
	}
	return true
}

// findUncompared returns the range of events that the script needs filtered, or nil.
func (r *fetchReply) findUncompared() *newRange {
	if r.compare == nil {
		return nil
	}
	return &newRange{after: r.compare[0], cursor: r.compare[1], last: r.last, isFilterKnown: r.compare[2] == 1, fence: r.compare[3], entries: r.entries}
}

// addDeliveries adds one partition's deliveries to the fetch. It omits unreadable events, whose leases then keep
// expiring until they are dead-lettered.
func (f *fetch) addDeliveries(partition int, r *fetchReply, selected *selection) error {
	events := r.new
	if selected != nil {
		events = selected.findTexts(r.sequences)
	}
	isConsecutive := r.first != 0
	if !isConsecutive && len(r.sequences) != len(events) {
		return fetchScript.unexpectedReply()
	}
	d := partitionDeliveries{
		partition: partition, request: &f.request, token: f.token, expires: time.UnixMilli(r.expires).UTC(),
		log: f.group.keys[partition].log,
		all: make([]rheo.Delivery, 0, len(r.again)/againFields+len(events)),
	}
	for event := range slices.Chunk(r.again, againFields) {
		attempt, _ := event[0].(int64)
		reason, _ := event[1].(string)
		sequence, _ := event[2].(int64)
		mark, _ := event[4].(string)
		d.add(sequence, event[3], int(attempt), reason, mark)
	}
	for i, event := range events {
		sequence := r.first + int64(i)
		if !isConsecutive {
			sequence = r.sequences[i]
		}
		d.add(sequence, event, 1, "", "")
	}
	for i := range d.all {
		f.deliveries = append(f.deliveries, &d.all[i])
	}
	f.bytes += d.bytes
	return d.err
}

func (f *fetch) addToReport(partition int, r *fetchReply) {
	if r.ordering != "" {
		f.report.Ordering = stricterOrdering(f.report.Ordering, r.ordering)
	}
	f.report.SuspectDue = f.report.SuspectDue || r.suspectDue
	f.report.Skipped += r.skipped + r.parkedSoFar // a nonzero count makes the consumer fetch again at once
	f.report.Missed += r.missed
	f.report.Deleted += r.deleted
	f.report.KeyWaits = f.report.KeyWaits || r.keyWaits
	f.report.IsLocked = f.report.IsLocked || r.isLocked
	for event := range slices.Chunk(r.dead, deadFields) {
		sequence, attempts, wasGivenUp := event[0], int(event[1]), event[2] == 1
		reason := ledger.ReasonProcessEnded
		if wasGivenUp {
			reason = ledger.ReasonGivenUp
		}
		f.report.Dead = appendDead(f.report.Dead, store.DeadRange{
			Partition: partition, Range: store.Range{From: sequence, To: sequence}, Attempts: attempts, Reason: reason,
		})
	}
}

// appendDead appends next to ranges, merging it into the last range if possible.
func appendDead(ranges []store.DeadRange, next store.DeadRange) []store.DeadRange {
	if len(ranges) == 0 {
		return append(ranges, next)
	}
	last := &ranges[len(ranges)-1]
	isAlike := last.Partition == next.Partition && last.Attempts == next.Attempts && last.Reason == next.Reason
	if !isAlike || last.To+1 != next.From {
		return append(ranges, next)
	}
	last.To = next.To
	return ranges
}

type partitionDeliveries struct {
	partition int
	request   *store.FetchRequest
	token     uint64
	expires   time.Time
	all       []rheo.Delivery
	bytes     int
	log       string // the log's Redis key
	err       error  // the error for the last unreadable event
}

// add appends a delivery, or sets p.err if the event is unreadable. mark is "held" or "woken" if a circuit breaker had
// deferred the event.
func (p *partitionDeliveries) add(sequence int64, event any, attempt int, lastError, mark string) {
	p.all = append(p.all, rheo.Delivery{Group: p.request.Group, Attempt: attempt, LastError: lastError})
	d := &p.all[len(p.all)-1]
	d.Stream = p.request.Stream
	d.Partition = p.partition
	d.Sequence = sequence
	d.Lease = store.Lease{Partition: p.partition, Sequence: sequence, ExpiresAt: p.expires, Alone: p.request.Alone}
	d.Lease.WasHeld = mark != ""
	d.Lease.WasWoken = mark == "woken"
	d.Lease.ID, d.Lease.Receipt = leaseID(p.token, p.partition, sequence)
	text, _ := event.(string)
	p.bytes += len(text)
	if err := decodeEvent(&d.Event, text); err != nil {
		p.err = unreadableEntry(p.log, sequence, err)
		p.all = p.all[:len(p.all)-1]
	}
}

// addLimits parses the field "limits" of the group's hash into the report.
func (f *fetch) addLimits(text string) error {
	if text == "" {
		return nil
	}
	f.report.Limits = store.Limits{}
	if json.Unmarshal([]byte(text), &f.report.Limits) != nil {
		return fetchScript.unexpectedReply()
	}
	return nil
}
