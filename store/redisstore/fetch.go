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

var (
	fetchScript    = loadScript("fetch", "fetch_due", "fetch_keys")
	mayFetchScript = loadScript("may_fetch")
)

// maxSequential is the number of partitions that a fetch tries one after the other. If it then still needs events, it first asks
// all the other partitions at once which of them have any.
const maxSequential = 2

// Fetch implements [rheo.Store].
func (rs *redisStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	deliveries, report, err := rs.fetchEvents(ctx, r)
	if r.GroupID == "" && errors.Is(err, rheo.ErrNotFound) { // the cached group was deleted, and the name may have a new one
		return rs.fetchEvents(ctx, r)
	}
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
	order := storekit.NewFetch(r, storekit.Group{Partitions: len(g.keys)}, time.Time{}).Order(g.turn.Add(1))
	if len(order) > 2*maxSequential {
		err = f.fetchFrom(ctx, order[:maxSequential])
		if order = order[maxSequential:]; err == nil && len(f.deliveries) < r.Max {
			order, err = f.findPartitions(ctx, order)
		}
	}
	if err == nil {
		err = f.fetchFrom(ctx, order)
	}
	if len(f.deliveries)+len(f.report.Dead) > 0 || f.report.SuspectDue || f.report.Skipped > 0 {
		err = nil // because the fetch has changed something; the next one will return the error if it lasts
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
	report     store.FetchReport
}

// fetchFrom goes from partition to partition until the fetch has as many events as it needs.
func (f *fetch) fetchFrom(ctx context.Context, partitions []int) error {
	for _, p := range partitions {
		if len(f.deliveries) == f.request.Max {
			return nil
		}
		next, err := f.leaseEvents(ctx, p, nil)
		for err == nil && next != nil && len(f.deliveries) < f.request.Max {
			var s *selection
			if s, err = f.selectEvents(ctx, p, next); err == nil {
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
		formatBool(len(r.Where) > 0), f.group.identity,
	}
	if selected != nil {
		args = append(args, formatInt(selected.after), formatInt(selected.through))
		for _, sequence := range selected.sequences {
			args = append(args, formatInt(sequence))
		}
	}
	c := newCall(fetchScript, f.group.keys[partition].all(), args...)
	if _, err := f.runOnGroup(ctx, mayChange, f.group, []int{partition}, c); err != nil {
		return nil, err
	}
	return f.readReply(partition, c.reply, selected)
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
		if c.reply == int64(1) {
			found = append(found, partitions[i])
		}
	}
	return found, nil
}

// readReply adds the deliveries of one partition. The reply has the time when the leases expire, the events that come again, the
// new events, the places of the new events, the events that have become dead letters, whether there are suspects, and how many events were
// skipped and missed, and whether an event waits only because of its key. If it also says which events to compare with the filter, readReply returns that.
//
// It leaves out events that it cannot read. Their leases expire, so in the end they become dead letters.
func (f *fetch) readReply(partition int, reply any, selected *selection) (next *newRange, err error) {
	const parts, partsWithNext, fieldsAgain = 9, 12, 4
	list, _ := reply.([]any)
	if len(list) != parts && len(list) != partsWithNext {
		return nil, fetchScript.unexpectedReply()
	}
	expires, _ := list[0].(int64)
	again, _ := list[1].([]any)
	events, _ := list[2].([]any)
	first, inRow := list[3].(int64) // the place of the first event, if the events are in a row
	ids, _ := list[3].([]any)       // the entry IDs of all events, if not
	if selected != nil {
		events = selected.findTexts(ids)
	}
	if len(again)%fieldsAgain != 0 || !inRow && len(ids) != len(events) {
		return nil, fetchScript.unexpectedReply()
	}
	f.readReport(partition, leadingIntegers(list[4]), leadingIntegers(list[5:parts]))
	if position := leadingIntegers(list[parts:]); len(position) > 0 {
		next = &newRange{after: position[0], cursor: position[1], last: position[2]}
	}
	d := partitionDeliveries{
		partition: partition, request: &f.request, token: f.token, expires: time.UnixMilli(expires).UTC(),
		log: f.group.keys[partition].log,
		all: make([]rheo.Delivery, 0, len(again)/fieldsAgain+len(events)),
	}
	for event := range slices.Chunk(again, fieldsAgain) {
		attempt, _ := event[0].(int64)
		reason, _ := event[1].(string)
		d.add(entrySequence(event[2]), event[3], int(attempt), reason)
	}
	for i, event := range events {
		sequence := first + int64(i)
		if !inRow {
			sequence = entrySequence(ids[i])
		}
		d.add(sequence, event, 1, "")
	}
	for i := range d.all {
		f.deliveries = append(f.deliveries, &d.all[i])
	}
	return next, d.err
}

// readReport adds to the report what a fetch has found in one partition. Dead has the sequence and the attempts of each event
// that has become a dead letter. Others has 1 if there are suspects, and how many events were skipped and missed, and
// 1 if an event waits only because of its key.
func (f *fetch) readReport(partition int, dead, others []int64) {
	f.report.SuspectDue = f.report.SuspectDue || others[0] == 1
	f.report.Skipped += others[1]
	f.report.Missed += others[2]
	f.report.KeyWaits = f.report.KeyWaits || others[3] == 1
	for event := range slices.Chunk(dead, 2) {
		sequence, attempts := event[0], int(event[1])
		if last := len(f.report.Dead) - 1; last >= 0 {
			if d := &f.report.Dead[last]; d.Partition == partition && d.To == sequence-1 && d.Attempts == attempts {
				d.To = sequence
				continue
			}
		}
		f.report.Dead = append(f.report.Dead, store.DeadRange{
			Partition: partition, Range: store.Range{From: sequence, To: sequence}, Attempts: attempts, Reason: ledger.ReasonProcessEnded,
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
	log       string // key
	err       error  // of the last event that cannot be read
}

func (p *partitionDeliveries) add(sequence int64, event any, attempt int, lastError string) {
	if sequence == 0 {
		return // somebody else has added the entry
	}
	p.all = append(p.all, rheo.Delivery{Group: p.request.Group, Attempt: attempt, LastError: lastError})
	d := &p.all[len(p.all)-1]
	d.Stream, d.Partition, d.Sequence = p.request.Stream, p.partition, sequence
	d.Lease = store.Lease{Partition: p.partition, Sequence: sequence, ExpiresAt: p.expires, Alone: p.request.Alone}
	d.Lease.ID, d.Lease.Receipt = leaseID(p.token, p.partition, sequence)
	text, _ := event.(string)
	if err := decodeEvent(&d.Event, text); err != nil {
		p.err = unreadableEntry(p.log, sequence, err)
		p.all = p.all[:len(p.all)-1]
	}
}
