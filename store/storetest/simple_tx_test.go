package storetest_test

import (
	"context"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// simpleTx is a transaction of a simpleStore. It collects changes and makes them when it commits.
type simpleTx struct {
	store   *simpleStore
	changes []func(ctx context.Context) error
	settled []string      // the IDs of the leases
	places  []store.Place // of their events
	done    bool
}

func (tx *simpleTx) Bind(s rheo.Store) (rheo.Store, error) {
	b, ok := s.(*simpleStore)
	if !ok && !tx.store.has("a transaction accepts every store") {
		return nil, fmt.Errorf("%w: the transaction belongs to a simple store, not to a %T", rheo.ErrUnsupported, s)
	}
	if !ok {
		b = tx.store
	}
	return boundStore{b, tx}, nil
}

func (tx *simpleTx) commit() error {
	if tx.done {
		return nil
	}
	tx.done = true
	tx.store.locked.Store(false)
	for _, change := range tx.changes {
		if err := change(context.Background()); err != nil {
			return err
		}
	}
	return nil
}

func (tx *simpleTx) rollback() error {
	if tx.store.has("a rollback commits") {
		return tx.commit()
	}
	tx.done = true
	tx.store.locked.Store(false)
	return nil
}

// boundStore is a simpleStore in a transaction.
type boundStore struct {
	*simpleStore
	tx *simpleTx
}

func (b boundStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) (stored []rheo.Event, duplicates int, err error) {
	if _, _, err := b.lock(ctx, r.Stream, ""); err != nil {
		return nil, 0, err
	}
	b.mu.Unlock()
	b.locked.Store(b.has("an open transaction locks the store"))
	if b.has("events are visible before the commit") {
		return b.simpleStore.Append(ctx, r, events)
	}
	if b.has("a transaction keeps only its last batch") {
		b.tx.changes = nil
	}
	b.tx.changes = append(b.tx.changes, func(ctx context.Context) error {
		_, _, err := b.simpleStore.Append(ctx, r, events)
		return err
	})
	return events, 0, nil
}

func (b boundStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	if b.has("an acknowledgement counts before the commit") {
		return b.simpleStore.Settle(ctx, r)
	}
	_, g, err := b.lock(ctx, r.Stream, r.Group)
	if err != nil {
		return nil, err
	}
	defer b.mu.Unlock()
	results := make([]error, len(r.Settlements))
	var valid []store.Settlement
	for i := range r.Settlements {
		lease := &r.Settlements[i].Lease
		if _, _, results[i] = b.findLeased(g, lease, "a transaction"); results[i] == nil && slices.Contains(b.tx.settled, lease.ID) {
			results[i] = rheo.ErrStaleLease
		}
		followsOwn := slices.Contains(b.tx.places, store.Place{Partition: lease.Partition, Sequence: r.Settlements[i].After})
		if results[i] == nil && g.isEarly(&r.Settlements[i]) && !followsOwn {
			results[i] = storeparts.ErrEarlierOpen
		}
		if results[i] == nil {
			b.tx.places = append(b.tx.places, store.Place{Partition: lease.Partition, Sequence: lease.Sequence})
			b.tx.settled = append(b.tx.settled, lease.ID)
			valid = append(valid, r.Settlements[i])
		}
	}
	if b.has("a transaction accepts lost leases") {
		clear(results)
	}
	b.tx.changes = append(b.tx.changes, func(ctx context.Context) error {
		_, err := b.simpleStore.Settle(ctx, store.SettleRequest{Stream: r.Stream, Group: r.Group, Settlements: valid})
		return err
	})
	return results, nil
}
