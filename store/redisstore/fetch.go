package redisstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// A fetch leases events by running fetch.lua on one partition after the other, until it has enough. The script has the
// rules of delivery.
//
// This file chooses the partitions and turns the replies into deliveries.
//
//	a fetch of 10 events from 16 partitions; it begins at another partition each time
//	round trips 1 and 2   fetch.lua on partitions 5 and 6 leases 3 events
//	round trip 3          may_fetch.lua on the other 14 partitions finds that only 9 has work
//	round trip 4          fetch.lua on partition 9 leases 7 events
//
// A script cannot apply a filter. For a group with a filter, select.go does that between two runs of the script.

var (
	fetchScript    = loadScript("fetch", "lanes", "key_digest", "fetch_due", "fetch_keys", "fetch_lanes")
	mayFetchScript = loadScript("may_fetch")
)

// maxSequential is the number of partitions that a fetch tries one after the other. If it then still needs events, it first asks
// all the other partitions at once which of them have any.
const maxSequential = 2

// Fetch implements [rheo.Store].
func (rs *redisStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	deliveries, report, err := rs.fetchEvents(ctx, r)
	if r.GroupID == "" && errors.Is(err, rheo.ErrNotFound) { // the cached group was deleted, and the name may have a new one
		deliveries, report, err = rs.fetchEvents(ctx, r)
	}
	rs.hubs.NoteFetch(&r, len(deliveries), &report, err)
	return deliveries, report, err
}

func (rs *redisStore) fetchEvents(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	g, err := rs.findGroup(ctx, r.Stream, r.Group)
	if err == nil && storekit.CheckGroupID(r.GroupID, g.identity) != nil {
		g, err = rs.reloadGroup(ctx, r.Stream, r.Group, r.GroupID)
	}
	if err != nil {
		return nil, store.FetchReport{}, err
	}
	if r.Alone {
		r.Max = 1
	}
	f := fetch{redisStore: rs, group: g, request: r, token: newToken()}
	order := storekit.NewFetch(r, storekit.Group{Partitions: len(g.keys)}, time.Time{}).Order(g.fetchCount.Add(1))
	if len(order) > 2*maxSequential {
		err = f.fetchFrom(ctx, order[:maxSequential])
		order = order[maxSequential:]
		if err == nil && !f.isFull() {
			order, err = f.findPartitions(ctx, order)
		}
	}
	if err == nil {
		err = f.fetchFrom(ctx, order)
	}
	if len(f.deliveries)+len(f.report.Dead) > 0 || f.report.SuspectDue || f.report.Skipped > 0 {
		err = nil // because the fetch has changed something; the next one will return the error if it lasts
	}
	if len(f.deliveries) == 0 { // then it has seen all partitions
		rs.hubs.NoteCursors(r.Stream, r.Group, f.positions)
	}
	return f.deliveries, f.report, err
}

// fetch is a fetch under way.
type fetch struct {
	*redisStore
	group      *group
	request    store.FetchRequest
	token      uint64
	deliveries []*rheo.Delivery
	bytes      int // of the events, as Redis has them
	report     store.FetchReport
	positions  int64 // the sum of the group's positions in the partitions that the fetch is done with
}

func (f *fetch) isFull() bool {
	return len(f.deliveries) >= f.request.Max || f.request.MaxBytes > 0 && f.bytes >= f.request.MaxBytes
}

// bytesLeft returns what a fetch that is not full has left of its limit in bytes, or 0 if there is none.
func (f *fetch) bytesLeft() int { return max(0, f.request.MaxBytes-f.bytes) }

// fetchFrom goes from partition to partition until the fetch has as many events as it needs.
func (f *fetch) fetchFrom(ctx context.Context, partitions []int) error {
	for _, p := range partitions {
		if f.isFull() {
			return nil
		}
		next, err := f.leaseEvents(ctx, p, nil)
		for err == nil && next != nil && !f.isFull() {
			var s *selection
			s, err = f.selectEvents(ctx, p, next)
			if err == nil {
				next, err = f.leaseEvents(ctx, p, s)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// leaseEvents leases events of one partition. Selected has the new events that the filter of the group selects, if the group has a filter. If
// they are not known yet, or another process has passed them meanwhile, leaseEvents returns which events to compare with the filter.
func (f *fetch) leaseEvents(ctx context.Context, partition int, selected *selection) (next *newRange, err error) {
	r := &f.request
	args := []any{
		r.Group, r.Consumer, f.token, r.Max - len(f.deliveries), ceilMillis(r.LeaseDuration), f.testTime(), formatBool(r.Alone),
		formatBool(len(storekit.FilterOf(*r, f.group.where)) > 0), f.group.identity, f.group.filter, f.bytesLeft(), formatBool(r.OpenFirst),
		formatTurns(r),
	}
	if selected != nil {
		args = selected.appendTo(args)
	}
	keys := &f.group.keys[partition]
	known := f.group.stream.lasts[partition].Load()
	c := newCall(fetchScript, append(keys.all(), keys.erased), args...)
	if _, err := f.runOnGroup(ctx, mayChange, f.group, []int{partition}, c); err != nil {
		return nil, err
	}
	numbers, err := f.readReply(partition, c.reply, selected)
	if numbers == nil {
		return nil, err
	}
	if f.group.stream.lasts[partition].CompareAndSwap(known, numbers.last) && numbers.last < known {
		f.report.Shortened = append(f.report.Shortened, partition)
	}
	if numbers.next == nil {
		f.positions += numbers.position
	}
	return numbers.next, err
}

// findPartitions returns the partitions that may have events to fetch.
func (f *fetch) findPartitions(ctx context.Context, partitions []int) ([]int, error) {
	testTime := f.testTime()
	calls := make([]*call, len(partitions))
	for i, p := range partitions {
		k := &f.group.keys[p]
		calls[i] = newCall(mayFetchScript, []string{k.meta, k.state}, testTime, formatBool(f.request.Alone))
	}
	if _, err := f.runOnGroup(ctx, readOnly, f.group, partitions, calls...); err != nil {
		return nil, err
	}
	var found []int
	for i, c := range calls {
		position, _ := c.reply.(int64)
		if position < 0 {
			found = append(found, partitions[i])
		} else {
			f.positions += position
		}
	}
	return found, nil
}

// fetchNumbers has the numbers at the end of the reply of fetch.lua, in their order.
type fetchNumbers struct {
	last                     int64 // the sequence of the partition's last event
	suspectDue               bool
	skipped, missed, deleted int64
	keyWaits                 bool
	position                 int64     // of the group
	next                     *newRange // nil unless Rheo must compare new events with the filter
}

func parseFetchNumbers(reply any) *fetchNumbers {
	const (
		count         = 7
		countWithNext = 10
	)
	n := leadingIntegers(reply)
	if len(n) != count && len(n) != countWithNext {
		return nil
	}
	numbers := &fetchNumbers{last: n[0], suspectDue: n[1] == 1, skipped: n[2], missed: n[3], deleted: n[4], keyWaits: n[5] == 1, position: n[6]}
	if len(n) == countWithNext {
		numbers.next = &newRange{after: n[7], cursor: n[8], last: numbers.last, isFilterKnown: n[9] == 1}
	}
	return numbers
}

// readReply adds the deliveries of one partition; fetch_due.lua says what the reply has.
//
// It leaves out events that it cannot read. Their leases expire, so in the end they become dead letters.
func (f *fetch) readReply(partition int, reply any, selected *selection) (*fetchNumbers, error) {
	const (
		parts       = 6
		fieldsAgain = 5
	)
	list, _ := reply.([]any)
	if len(list) < parts {
		return nil, fetchScript.unexpectedReply()
	}
	if err := f.addSettings(list[parts:]); err != nil {
		return nil, err
	}
	expires, _ := list[0].(int64)
	again, _ := list[1].([]any)
	events, _ := list[2].([]any)
	first, inRow := list[3].(int64)       // the sequence of the first event, if the events are in a row
	sequences := leadingIntegers(list[3]) // those of all events, if not
	if selected != nil {
		events = selected.findTexts(sequences)
	}
	numbers := parseFetchNumbers(list[5])
	if numbers == nil || len(again)%fieldsAgain != 0 || !inRow && len(sequences) != len(events) {
		return nil, fetchScript.unexpectedReply()
	}
	f.addToReport(partition, leadingIntegers(list[4]), numbers)
	d := partitionDeliveries{
		partition: partition, request: &f.request, token: f.token, expires: time.UnixMilli(expires).UTC(),
		log: f.group.keys[partition].log,
		all: make([]rheo.Delivery, 0, len(again)/fieldsAgain+len(events)),
	}
	for event := range slices.Chunk(again, fieldsAgain) {
		attempt, _ := event[0].(int64)
		reason, _ := event[1].(string)
		sequence, _ := event[2].(int64)
		mark, _ := event[4].(string)
		d.add(sequence, event[3], int(attempt), reason, mark)
	}
	for i, event := range events {
		sequence := first + int64(i)
		if !inRow {
			sequence = sequences[i]
		}
		d.add(sequence, event, 1, "", "")
	}
	for i := range d.all {
		f.deliveries = append(f.deliveries, &d.all[i])
	}
	f.bytes += d.bytes
	return numbers, d.err
}

// addToReport adds what a fetch has found in one partition. Dead has three numbers for each event that has become a dead letter: its sequence, its
// attempts, and 1 if it was given up.
func (f *fetch) addToReport(partition int, dead []int64, n *fetchNumbers) {
	f.report.SuspectDue = f.report.SuspectDue || n.suspectDue
	f.report.Skipped += n.skipped
	f.report.Missed += n.missed
	f.report.Deleted += n.deleted
	f.report.KeyWaits = f.report.KeyWaits || n.keyWaits
	for event := range slices.Chunk(dead, 3) {
		sequence := event[0]
		attempts := int(event[1])
		reason := ledger.ReasonProcessEnded
		if event[2] == 1 {
			reason = ledger.ReasonGivenUp
		}
		if last := len(f.report.Dead) - 1; last >= 0 {
			if d := &f.report.Dead[last]; d.Partition == partition && d.To == sequence-1 && d.Attempts == attempts && d.Reason == reason {
				d.To = sequence
				continue
			}
		}
		f.report.Dead = append(f.report.Dead, store.DeadRange{
			Partition: partition, Range: store.Range{From: sequence, To: sequence}, Attempts: attempts, Reason: reason,
		})
	}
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
