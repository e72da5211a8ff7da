package consumer

import (
	"cmp"
	"slices"

	"github.com/rheo-go/rheo/internal/consumer/lease"
)

// The fetch loop divides the events of each fetch into batches, and one worker handles a batch from its beginning to its end. That is how a consumer
// keeps the order of its group. With OrderingKey, the events alice-1, bob-1 and alice-2 become two batches: alice-1 with alice-2, and bob-1.
//
// The store does the rest: it leases only one batch of a key or an ordered partition at a time. So a change must keep all events that share an order
// in one batch, in the order of the fetch, and link them with lease.NewBatch, so that a failure stops the later ones (TestKeysStayInOrder).

// divideLeases returns the batches of a fetch, and older leases that the fetch has shown to be lost.
func (r *Run) divideLeases(leases []*lease.Lease) (batches [][]*lease.Lease, lost []*lease.Lease) {
	switch r.config.Load().Ordering {
	case byKey:
		return divideByKey(leases), nil
	case byPartition:
		batches = divideByPartition(leases)
		return batches, r.lastBatches.replace(batches)
	}
	return slices.Collect(slices.Chunk(leases, 1)), nil // a batch for each event
}

// divideByPartition returns a batch for each partition.
func divideByPartition(leases []*lease.Lease) (batches [][]*lease.Lease) {
	leases = slices.Clone(leases)
	slices.SortStableFunc(leases, func(a, b *lease.Lease) int { return cmp.Compare(a.Event.Partition, b.Event.Partition) })
	for len(leases) > 0 {
		n := 1
		for n < len(leases) && leases[n].Event.Partition == leases[0].Event.Partition {
			n++
		}
		batches = append(batches, slices.Clip(leases[:n]))
		leases = leases[n:]
	}
	return batches
}

// lastBatches has the newest batch of each ordered partition.
type lastBatches map[int]*lease.Batch

// replace links and remembers the new batch of each partition. It returns the leases of the batches before them, which
// may be settled already. The others are lost, or the store would not have leased a new batch.
func (b lastBatches) replace(batches [][]*lease.Lease) (lost []*lease.Lease) {
	for _, batch := range batches {
		partition := batch[0].Event.Partition
		lost = append(lost, b[partition].RemainingLeases()...)
		b[partition] = lease.NewBatch(batch)
	}
	return lost
}

// divideByKey returns a linked batch for each key, and a batch for each event without a key.
func divideByKey(leases []*lease.Lease) (batches [][]*lease.Lease) {
	type partitionKey struct {
		partition int
		key       string
	}
	batchOf := make(map[partitionKey]int, len(leases)) // the index in batches
	for i, l := range leases {
		key := partitionKey{l.Event.Partition, l.Key}
		if n, found := batchOf[key]; found && l.Key != "" {
			batches[n] = append(batches[n], l)
			continue
		}
		batchOf[key] = len(batches)
		batches = append(batches, slices.Clip(leases[i:i+1])) // clipped, so that an append does not overwrite the next lease
	}
	for _, batch := range batches {
		if len(batch) > 1 {
			lease.NewBatch(batch) // each lease keeps a pointer to the result
		}
	}
	return batches
}

func countLeases(batches [][]*lease.Lease) (n int) {
	for _, batch := range batches {
		n += len(batch)
	}
	return n
}
