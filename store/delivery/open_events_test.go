package delivery_test

import (
	"context"
	"errors"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
)

// In these tests the database changes or fails behind the engine's back, and no open event may be lost.

// The log loses its last events, but the ledger keeps their leases. The events that are left must come again, and new
// events must not be taken for the lost ones.
func TestShorterLogKeepsItsLastEvent(t *testing.T) {
	for lost := 1; lost <= 3; lost++ {
		forEachKind(t, rheo.GroupConfig{}, func(t *testing.T, d *database, p, other process) {
			t.Helper()
			d.appendEvents(0, "abcd")
			deliveries, _ := mustFetch(t, p, 4, 4)
			mustSettle(t, p, store.Release, deliveries)
			d.log[0] = d.log[0][:4-lost]
			d.ends[0].Store(int64(4 - lost))
			deliveries, _ = mustFetch(t, other, 4, 4-lost)
			mustSettle(t, other, store.Acknowledge, deliveries)
			d.appendEvents(0, "e")
			mustFetch(t, other, 4, 1)
		})
	}
}

// A seek that could not read the waiting rows would drop the trimmed events that wait in them.
func TestSeekFailsIfItCannotReadTheRows(t *testing.T) {
	t.Parallel()
	d := newManyRows(t)
	p := newProcessOn(d, trimmedSwapper{swapper{d}}, delivery.Options{})
	d.faultAt, d.fault = d.calls+2, faults["fails"] // the first call reads the ledgers
	if err := p.Seek(t.Context(), "", "", []int64{0, 0}); !errors.Is(err, errBefore) {
		t.Errorf("got %v", err)
	}
	if frontier := d.readLedger(t, 0).Frontier(); frontier != 0 {
		t.Errorf("the frontier is %d", frontier)
	}
}

// trimmedSwapper says that each log begins with event 10.
type trimmedSwapper struct{ swapper }

func (s trimmedSwapper) Load(ctx context.Context, q *delivery.Query) (delivery.Snapshot, error) {
	snapshot, err := s.swapper.Load(ctx, q)
	for i := range snapshot.Rows {
		snapshot.Rows[i].First = 10
	}
	return snapshot, err
}
