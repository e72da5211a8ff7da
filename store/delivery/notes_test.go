package delivery_test

import (
	"context"
	"slices"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
)

// notingStorage keeps the acknowledgements of transactions as notes, and removes them with the write that applies them.
type notingStorage struct {
	swapper
	notes [partitions][]delivery.Note
}

func (n *notingStorage) Load(ctx context.Context, q *delivery.Query) (delivery.Snapshot, error) {
	s, err := n.swapper.Load(ctx, q)
	for i := range s.Rows {
		r := &s.Rows[i]
		for _, note := range n.notes[r.Partition] {
			if storeparts.InRanges(delivery.RangesIn(q.Notes, r.Partition), note.Sequence) {
				r.Notes = append(r.Notes, note)
			}
		}
	}
	return s, err
}

func (n *notingStorage) Swap(ctx context.Context, w *delivery.Write) error {
	err := n.swapper.Swap(ctx, w)
	for _, c := range w.Changes {
		n.notes[c.Partition] = slices.DeleteFunc(n.notes[c.Partition], func(note delivery.Note) bool {
			return c.Written && slices.Contains(c.Notes, note)
		})
	}
	return err
}

// newAcknowledgedInTx fetches two events of each partition one by one, and gives each a note.
func newAcknowledgedInTx(t *testing.T) (*notingStorage, process, []*rheo.Delivery) {
	t.Helper()
	d := newDatabase(rheo.GroupConfig{})
	n := &notingStorage{swapper: swapper{d}}
	p := newProcessOn(d, n, delivery.Options{})
	var deliveries []*rheo.Delivery
	for partition := range partitions {
		d.appendEvents(partition, "ab")
		for range 2 {
			fetched, _ := mustFetch(t, p, 1, 1)
			deliveries = append(deliveries, fetched...)
		}
	}
	for partition := range partitions {
		for run := range d.readLedger(t, partition).All() {
			n.notes[partition] = append(n.notes[partition], delivery.Note{Ref: ledger.Ref{Sequence: run.From, Claim: run.Claim}})
		}
	}
	return n, p, deliveries
}

func (n *notingStorage) checkApplied(t *testing.T) {
	t.Helper()
	for partition := range partitions {
		l := n.readLedger(t, partition)
		if l.Frontier() != 2 || len(n.notes[partition]) > 0 || n.dead > 0 {
			t.Errorf("partition %d has the runs %+v and the notes %v; %d dead letters", partition, slices.Collect(l.All()), n.notes[partition], n.dead)
		}
	}
}

// The consumer doesn't know that its handlers' transactions have committed.
func TestCommittedEventsAreNotSettledAgain(t *testing.T) {
	for _, outcome := range []store.Outcome{store.Retry, store.Reject, store.Release} {
		t.Run(string(outcome), func(t *testing.T) {
			n, p, deliveries := newAcknowledgedInTx(t)
			var r store.SettleRequest
			for _, d := range deliveries {
				r.Settlements = append(r.Settlements, store.Settlement{Lease: d.Lease, Outcome: outcome, InTx: true})
			}
			if _, err := p.Settle(t.Context(), r); err != nil {
				t.Fatal(err)
			}
			n.checkApplied(t)
		})
	}
}

func TestRepairAppliesTheNotesOfEachPartition(t *testing.T) {
	n, p, _ := newAcknowledgedInTx(t)
	if count, err := p.Repair(t.Context(), store.RepairRequest{Action: store.GiveUpInFlight}); err != nil || count != 0 {
		t.Errorf("%d events were given up, %v", count, err)
	}
	n.checkApplied(t)
}

// Event 1 of partition 0 and event 2 of partition 1 must not be taken for one range.
func TestFinishTxReachesEachPartition(t *testing.T) {
	n, p, d := newAcknowledgedInTx(t)
	for _, leases := range [][]store.Lease{{d[0].Lease, d[3].Lease}, {d[2].Lease, d[1].Lease}} {
		if err := p.FinishTx(t.Context(), "", "", leases); err != nil {
			t.Fatal(err)
		}
	}
	n.checkApplied(t)
}
