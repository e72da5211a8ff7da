package redisstore

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// This file turns the reply of fetch.lua into deliveries and a report. The reply is a list of names and values, in any order:
//
//	last 400  position 30  expires 1700000015000  ordering key  first 21  new [ten events]
//
// The reply is not stored, so it may change, together with the script. This is the path of every event: keep it free of further allocations.

// fetchReply has the parts of that reply, under their names. The script leaves out those that are zero.
type fetchReply struct {
	last     int64  // the sequence of the partition's last event
	position int64  // of the group, after the fetch
	limits   string // the field of the group's hash
	// These two are set if the script has leased events.
	expires  int64  // in ms
	ordering string // the field "ordered" of the group's hash

	again []any // attempt, reason, sequence, event and mark of each event that comes again
	// New has the new events, unless the script had a selection. If their sequences are in a row, first is the lowest. Otherwise sequences has them all.
	new       []any
	first     int64
	sequences []int64
	dead      []int64 // sequence, attempts, and 1 if it was given up, of each event that has become a dead letter

	// See [store.FetchReport].
	suspectDue, keyWaits     bool
	skipped, missed, deleted int64

	// parkedSoFar is how many events the script has parked, if it has left others for the next fetch to park.
	parkedSoFar int64

	// compare is set if Rheo must compare new events with the filter: the sequence after which they begin, the group's cursor, 1 if the process
	// has the right filter, and the group's fence.
	compare []int64
	entries []any // all the log entries to compare, if they are few
}

// The numbers of values that describe one thing in a list of a fetchReply.
const (
	againFields   = 5
	deadFields    = 3
	compareFields = 4
)

// parseFetchReply returns false if the script never gives such a reply.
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

// findUncompared returns the events that Rheo must compare with the filter, or nil.
func (r *fetchReply) findUncompared() *newRange {
	if r.compare == nil {
		return nil
	}
	return &newRange{after: r.compare[0], cursor: r.compare[1], last: r.last, isFilterKnown: r.compare[2] == 1, fence: r.compare[3], entries: r.entries}
}

// addDeliveries adds the deliveries of one partition. It leaves out events that it cannot read. Their leases expire, so in the end they become dead letters.
func (f *fetch) addDeliveries(partition int, r *fetchReply, selected *selection) error {
	events := r.new
	if selected != nil {
		events = selected.findTexts(r.sequences)
	}
	isInARow := r.first != 0
	if !isInARow && len(r.sequences) != len(events) {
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
		if !isInARow {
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

// addToReport adds what a fetch has found in one partition.
func (f *fetch) addToReport(partition int, r *fetchReply) {
	if r.ordering != "" {
		f.report.Ordering = stricterOrdering(f.report.Ordering, r.ordering)
	}
	f.report.SuspectDue = f.report.SuspectDue || r.suspectDue
	f.report.Skipped += r.skipped + r.parkedSoFar // so the consumer fetches again at once
	f.report.Missed += r.missed
	f.report.Deleted += r.deleted
	f.report.KeyWaits = f.report.KeyWaits || r.keyWaits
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

// appendDead appends a range, or extends the last one if the new one continues it.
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

// partitionDeliveries are the deliveries that a fetch has got from one partition.
type partitionDeliveries struct {
	partition int
	request   *store.FetchRequest
	token     uint64
	expires   time.Time
	all       []rheo.Delivery
	bytes     int
	log       string // key
	err       error  // of the last event that cannot be read
}

// add adds a delivery, unless it cannot read the event. Mark is "held" or "woken" if a circuit breaker had deferred the event.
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

// addLimits adds to the report the field "limits" of a group's hash.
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
