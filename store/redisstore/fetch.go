package redisstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// A fetch runs fetch.lua on one partition after another until it has enough events. The script contains the delivery
// rules, this file chooses the partitions, and fetch_reply.go turns the replies into deliveries. Each fetch starts at a
// different partition. For example, fetching 10 events from 16 partitions might take:
//
//	round trips 1 and 2   fetch.lua leases 3 events from partitions 5 and 6
//	round trip 3          may_fetch.lua checks the other 14 partitions, and finds work only in 9
//	round trip 4          fetch.lua leases 7 events from partition 9
//
// A script can't evaluate a filter, so for a filtered group, select.go does that between two script calls.
//
// Each call's leases take effect immediately, so a fetch must return them even if a later partition fails.
// trips_test.go counts the round trips.

var (
	fetchScript      = loadScript("fetch")
	mayFetchScript   = loadScript("may_fetch")
	listLeasedScript = loadScript("list_leased")
)

// maxSequential is how many partitions a fetch tries one at a time. If it still needs events after that, it asks all
// the remaining partitions in one round trip whether they have any (TestIdlePartitionsShareARoundTrip).
const maxSequential = 2

// Fetch implements [rheo.Store].
func (rs *redisStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	deliveries, report, err := rs.fetchEvents(ctx, r)
	if r.GroupID == "" && errors.Is(err, rheo.ErrNotFound) { // the cached group is gone, but may have been recreated
		deliveries, report, err = rs.fetchEvents(ctx, r)
	}
	rs.hubs.NoteFetch(&r, len(deliveries), &report, err)
	return deliveries, report, err
}

func (rs *redisStore) fetchEvents(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	g, err := rs.findGroup(ctx, r.Stream, r.Group)
	if err == nil && storeparts.CheckGroupID(r.GroupID, g.identity) != nil {
		g, err = rs.reloadGroup(ctx, r.Stream, r.Group, r.GroupID)
	}
	if err != nil {
		return nil, store.FetchReport{}, err
	}
	if r.Alone {
		r.Max = 1
	}
	f := fetch{redisStore: rs, group: g, request: r, token: newToken()}
	order := storeparts.NewFetch(r, storeparts.Group{Partitions: len(g.keys)}, time.Time{}).Order(g.fetches.count.Add(1))
	err = f.run(ctx, order)
	if f.hasChangedGroup() {
		f.reportLeftOver(len(order))
		f.report.Err = err // report the error here, so that the caller still gets the partial result
		err = nil
	}
	if len(f.deliveries) == 0 { // an empty fetch has visited every partition
		rs.hubs.NoteCursors(r.Stream, r.Group, f.positions)
	}
	return f.deliveries, f.report, err
}

// fetch is the state of one call to Fetch.
type fetch struct {
	*redisStore
	group       *group
	request     store.FetchRequest
	token       uint64
	deliveries  []*rheo.Delivery
	bytes       int // the events' encoded size
	report      store.FetchReport
	positions   int64 // the sum of the group's positions in the partitions visited so far
	unreachable error // the error from an unreachable partition that this fetch skipped
	left        leftOver
}

func (f *fetch) hasChangedGroup() bool {
	return len(f.deliveries) > 0 || len(f.report.Dead) > 0 || f.report.SuspectDue || f.report.Skipped > 0
}

func (f *fetch) isFull() bool {
	hasByteLimit := f.request.MaxBytes > 0
	return len(f.deliveries) >= f.request.Max || (hasByteLimit && f.bytes >= f.request.MaxBytes)
}

// bytesLeft returns how much of the byte limit remains, or 0 if there is no limit. The fetch must not be full.
func (f *fetch) bytesLeft() int { return max(0, f.request.MaxBytes-f.bytes) }

// run fetches from the partitions in the given order. Partitions that were recently unreachable are tried only if the
// others yield nothing.
func (f *fetch) run(ctx context.Context, order []int) error {
	first, postponed := f.splitPostponed(order)
	err := f.fetchInOrder(ctx, first)
	if err == nil && !f.hasChangedGroup() {
		err = f.fetchInOrder(ctx, postponed)
	}
	return cmp.Or(err, f.unreachable)
}

func (f *fetch) fetchInOrder(ctx context.Context, order []int) error {
	order, err := f.releaseUnreturned(ctx, order)
	if err != nil {
		return err
	}
	if len(order) <= 2*maxSequential { // with so few partitions, checking first would save little
		return f.fetchFrom(ctx, order)
	}
	err = f.fetchFrom(ctx, order[:maxSequential])
	if err != nil || f.isFull() {
		return err
	}
	withEvents, err := f.findPartitions(ctx, order[maxSequential:])
	if err != nil {
		return err
	}
	return f.fetchFrom(ctx, withEvents)
}

// releaseUnreturned releases the leases of earlier fetches whose reply was lost. It returns the partitions that are
// reachable.
func (f *fetch) releaseUnreturned(ctx context.Context, partitions []int) ([]int, error) {
	settle := func(ctx context.Context, releases []store.Settlement) ([]error, error) {
		return f.Settle(ctx, store.SettleRequest{Stream: f.request.Stream, Group: f.request.Group, Settlements: releases})
	}
	reachable := partitions[:0]
	for _, p := range partitions {
		began := time.Now()
		err := f.group.fetches.partitions[p].unreturned.Release(ctx, settle)
		if err == nil {
			reachable = append(reachable, p)
		} else if !f.postponeIfUnreachable(p, began, err) || ctx.Err() != nil {
			return nil, err
		}
	}
	return reachable, nil
}

func (f *fetch) fetchFrom(ctx context.Context, partitions []int) error {
	for _, p := range partitions {
		if f.isFull() {
			return nil
		}
		began := time.Now()
		err := f.fetchPartition(ctx, p)
		if err == nil {
			f.group.fetches.partitions[p].postponedUntil.Store(nil)
		} else if !f.postponeIfUnreachable(p, began, err) || ctx.Err() != nil {
			return err
		}
	}
	return nil
}

func (f *fetch) fetchPartition(ctx context.Context, partition int) error {
	next, err := f.leaseEvents(ctx, partition, nil)
	var s *selection
	for err == nil && next != nil && !f.isFull() {
		s, err = f.selectEvents(ctx, partition, next, countAhead(s, next))
		if err == nil {
			next, err = f.leaseEvents(ctx, partition, s)
		}
	}
	return err
}

// leaseEvents runs fetch.lua on one partition. For a filtered group, selected holds the new events that match the
// filter. If selected is nil, or out of date because another process got there first, leaseEvents returns the range of
// events that still need filtering.
func (f *fetch) leaseEvents(ctx context.Context, partition int, selected *selection) (next *newRange, err error) {
	r := &f.request
	args := []any{ // the order must match read_request in fetch_state.lua
		r.Group, r.Consumer, f.token, r.Max - len(f.deliveries), ceilMillis(r.LeaseDuration), f.testTime(), formatBool(r.Alone),
		formatBool(len(storekit.FilterOf(*r, f.group.where)) > 0), f.group.identity, f.group.filter, f.bytesLeft(), formatBool(r.OpenFirst),
		formatTurns(r),
	}
	if selected != nil {
		args = selected.appendTo(args)
	}
	keys := &f.group.keys[partition]
	knownLast := f.group.stream.lasts[partition].Load()
	c := newCall(fetchScript, append(keys.all(), keys.erased), args...)
	if _, err := f.runOnGroup(ctx, mayChange, f.group, []int{partition}, c); err != nil {
		if errors.Is(err, rheo.ErrAmbiguous) {
			f.noteLostReply(partition)
		}
		return nil, err
	}
	reply, ok := parseFetchReply(c.reply)
	if !ok {
		return nil, fetchScript.unexpectedReply()
	}
	if err := f.addLimits(reply.limits); err != nil {
		return nil, err
	}
	f.addToReport(partition, &reply)
	// A partition can shrink in a failover or a restore. If several fetches notice, only the one that wins the swap
	// reports it.
	swapped := f.group.stream.lasts[partition].CompareAndSwap(knownLast, reply.last)
	if swapped && reply.last < knownLast {
		f.report.Shortened = append(f.report.Shortened, partition)
	}
	next = reply.findUncompared()
	if next == nil {
		f.positions += reply.position
	}
	f.left.noteReply(&reply, selected == nil, next == nil)
	return next, f.addDeliveries(partition, &reply, selected)
}

// noteLostReply arranges for a later fetch to release whatever the failed script call may have leased. Earlier calls
// for this partition used the same token, but their events are being returned to the caller, so they are excluded.
func (f *fetch) noteLostReply(partition int) {
	isReturned := make(map[string]bool)
	for _, d := range f.deliveries {
		isReturned[d.Lease.ID] = true
	}
	f.group.fetches.partitions[partition].unreturned.Add(func(ctx context.Context) (leases []store.Lease, _ error) {
		keys := []string{f.group.keys[partition].log}
		reply, err := f.runScript(ctx, readOnly, listLeasedScript, keys, f.group.name, f.request.Consumer, f.token)
		for _, sequence := range leadingIntegers(reply) {
			id, receipt := leaseID(f.token, partition, sequence)
			if !isReturned[id] {
				leases = append(leases, store.Lease{ID: id, Receipt: receipt, Partition: partition, Sequence: sequence})
			}
		}
		return leases, err
	})
}

// findPartitions returns the partitions that may have events to fetch.
func (f *fetch) findPartitions(ctx context.Context, partitions []int) ([]int, error) {
	testTime := f.testTime()
	calls := make([]*call, len(partitions))
	for i, p := range partitions {
		k := &f.group.keys[p]
		calls[i] = newCall(mayFetchScript, []string{k.meta, k.state}, testTime, formatBool(f.request.Alone))
	}
	began := time.Now()
	_, err := f.runOnGroup(ctx, readOnly, f.group, partitions, calls...)
	if err != nil && (ctx.Err() != nil || !f.isPartialOutage(err)) {
		return nil, err
	}
	var found []int
	for i, c := range calls {
		if f.postponeIfUnreachable(partitions[i], began, c.err) {
			continue
		}
		position, _ := c.reply.(int64)
		if c.err != nil || position < 0 { // negative means "may have events"; after an error, the fetch will report it
			found = append(found, partitions[i])
		} else {
			f.positions += position
			f.left.visited++
		}
	}
	return found, nil
}

// formatTurns encodes [store.Turns] for fetch.lua: New, PerKey, and then "digest:ms" for each rate-limited or paused
// key.
func formatTurns(r *store.FetchRequest) string {
	if r.Turns == nil || r.Alone {
		return ""
	}
	text := fmt.Appendf(nil, "%d %d", r.Turns.New, r.Turns.PerKey)
	for key, until := range r.Turns.Closed {
		text = fmt.Appendf(text, " %s:%d", digestKey(key), time.UnixMicro(until).UnixMilli())
	}
	return string(text)
}
