package cutoff

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These are the producer and consumer calls that acts are built from. Each records its result in the history.

// noteConfirmed records that the group must receive these stored events, if its filter selects them.
func (a *actor) noteConfirmed(since tick, events ...rheo.Event) {
	for i := range events {
		a.history.edit(events[i], func(r *record) {
			r.isOrdered = a.trial.fixture.config.Ordering == rheo.OrderingKey
			if a.trial.isSelected(&r.event) {
				r.owedSince = max(r.owedSince, since)
			}
		})
	}
}

func (a *actor) appendEvents(ctx context.Context, events []rheo.Event) ([]rheo.Event, error) {
	began := nextTick()
	stored, _, err := a.store.Append(ctx, store.AppendRequest{Stream: a.trial.name}, events)
	a.noteConfirmed(began, stored...)
	return stored, err
}

// appendNew appends an event of each type, plus one behind each kind of pending event.
func (a *actor) appendNew(ctx context.Context) ([]rheo.Event, error) {
	var events []rheo.Event
	call := nextTick()
	for partition := range partitions {
		add := func(key state, kind string) {
			name := fmt.Sprintf("%s-%s-%d", key, kind, call)
			events = append(events, a.trial.newEvent(partition, name, key, kind, timeOf(2*oldEvents)))
		}
		for _, kind := range []string{refundType, noteType, orderType} {
			add("free", kind)
		}
		for _, key := range []state{waiting, due, toAck, toRetry, toReject} {
			add(key, orderType)
		}
	}
	return a.appendEvents(ctx, events)
}

func (a *actor) fetchOnce(ctx context.Context, group string) ([]*rheo.Delivery, store.FetchReport, error) {
	began := nextTick()
	deliveries, report, err := a.store.Fetch(ctx, store.FetchRequest{
		Stream: a.trial.name, Group: group, Consumer: "test", Max: 1000, LeaseDuration: leaseDuration, StoredFilter: true,
	})
	for _, d := range deliveries {
		if d.Payload == nil {
			return nil, report, fmt.Errorf("event %d of partition %d was delivered without its content", d.Sequence, d.Partition)
		}
		a.trial.histories[group].edit(d.Event, func(r *record) { r.fetchedAt = max(r.fetchedAt, began) })
	}
	return deliveries, report, err
}

func (a *actor) fetchEach(ctx context.Context, group string, handle func([]*rheo.Delivery) error) error {
	for {
		deliveries, report, err := a.fetchOnce(ctx, group)
		if err != nil || len(deliveries) == 0 && report.Skipped == 0 {
			return err
		}
		if err := handle(deliveries); err != nil {
			return err
		}
	}
}

func (a *actor) drain(ctx context.Context, group string) error {
	return a.fetchEach(ctx, group, func(deliveries []*rheo.Delivery) error {
		return a.settleEvents(ctx, group, deliveries, acknowledge)
	})
}

func acknowledge(d *rheo.Delivery) store.Settlement { return newSettlement(d, store.Acknowledge) }

// settleEvents handles the deliveries in order and settles them, tolerating stale leases.
func (a *actor) settleEvents(
	ctx context.Context, group string, deliveries []*rheo.Delivery, handle func(*rheo.Delivery) store.Settlement,
) error {
	inTx := slices.IndexFunc(deliveries, func(d *rheo.Delivery) bool { return d.ID == a.trial.txEvent })
	if inTx >= 0 && group == groupName { // no earlier event has its key, so it can be settled first
		if err := a.acknowledgeInTx(ctx, deliveries[inTx]); err != nil {
			return err
		}
		deliveries = slices.Concat(deliveries[:inTx], deliveries[inTx+1:])
	}
	if len(deliveries) == 0 {
		return nil
	}
	request := store.SettleRequest{Stream: a.trial.name, Group: group}
	var handledAt []tick
	for _, d := range deliveries {
		request.Settlements = append(request.Settlements, handle(d))
		handledAt = append(handledAt, nextTick())
	}
	results, err := a.store.Settle(ctx, request)
	if err != nil {
		return err
	}
	for i, result := range results {
		if result != nil && !errors.Is(result, rheo.ErrStaleLease) {
			return result
		}
		if result == nil && request.Settlements[i].Outcome == store.Acknowledge {
			a.noteAcknowledged(group, deliveries[i], handledAt[i])
		}
	}
	return nil
}

// acknowledgeInTx imitates a consumer whose handler calls AckTx, tolerating a stale lease.
func (a *actor) acknowledgeInTx(ctx context.Context, d *rheo.Delivery) error {
	request := store.SettleRequest{Stream: a.trial.name, Group: groupName, Settlements: []store.Settlement{acknowledge(d)}}
	handledAt := nextTick()
	hasSettled := false
	err := a.peer.InTx(ctx, func(tx rheo.Tx) error {
		bound, err := tx.Bind(a.store)
		if err != nil {
			return err
		}
		results, err := bound.Settle(ctx, request)
		hasSettled = err == nil
		return errors.Join(append(results, err)...)
	})
	if err == nil {
		a.noteAcknowledged(groupName, d, handledAt)
	}
	// If the lease is lost after Settle, the commit fails with a driver error instead of ErrStaleLease.
	isStale := hasSettled || errors.Is(err, rheo.ErrStaleLease)
	if err != nil && !isStale {
		return err
	}
	if finisher, ok := a.store.(store.TxFinisher); ok {
		return finisher.FinishTx(ctx, a.trial.name, groupName, []store.Lease{d.Lease})
	}
	return nil
}

func (a *actor) noteAcknowledged(group string, d *rheo.Delivery, handledAt tick) {
	a.trial.histories[group].edit(d.Event, func(r *record) {
		r.acks++
		r.handledAt = max(r.handledAt, handledAt)
		r.ackedAt = nextTick()
	})
}

// readFirsts returns the first sequence in each partition's log.
func (a *actor) readFirsts(ctx context.Context) ([]int64, error) {
	infos, err := a.store.Streams(store.AllowPending(ctx), a.trial.name)
	if err != nil {
		return nil, err
	}
	return infos[0].First, nil
}
