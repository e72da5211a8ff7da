package consumer

import (
	"cmp"
	"slices"

	"github.com/rheo-go/rheo/internal/consumer/lease"
)

// A consumer preserves order by dividing each fetch into batches, each of which one worker handles from start to end.
// With OrderingKey, the events alice-1, bob-1 and alice-2 become two batches: [alice-1, alice-2] and [bob-1].
//
// The store does the rest, by leasing only one batch per key or ordered partition at a time. Events that share an order
// must therefore stay in one batch, in fetch order, and be linked with lease.NewBatch so that a failure blocks the
// later ones (TestKeysStayInOrder).

// divideLeases returns a fetch's batches, and any older leases that the fetch proves were lost.
func (r *Run) divideLeases(leases []*lease.Lease) (batches [][]*lease.Lease, lost []*lease.Lease) {
	switch r.config.Load().Ordering {
	case byKey:
		return divideByKey(leases), nil
	case byPartition:
		batches = divideByPartition(leases)
		return batches, r.lastBatches.replace(batches)
	}
	return slices.Collect(slices.Chunk(leases, 1)), nil // one batch per event
}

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

// lastBatches holds the newest batch of each ordered partition.
type lastBatches map[int]*lease.Batch

// replace links and stores each partition's new batch, and returns the leases of the previous batches. Any of those
// that aren't settled yet must be lost, or the store wouldn't have leased a new batch.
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
	var batchOf map[partitionKey]int // index in batches
	batches = make([][]*lease.Lease, 0, len(leases))
	for i, l := range leases {
		if l.Key != "" {
			key := partitionKey{l.Event.Partition, l.Key}
			if n, found := batchOf[key]; found {
				batches[n] = append(batches[n], l)
				continue
			}
			if batchOf == nil { // a fetch without keys needs no map
				batchOf = make(map[partitionKey]int, len(leases)-i)
			}
			batchOf[key] = len(batches)
		}
		batches = append(batches, slices.Clip(leases[i:i+1])) // clipped, so that append can't overwrite the next lease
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
