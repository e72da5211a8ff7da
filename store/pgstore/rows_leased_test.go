package pgstore_test

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/pgstore"
)

// The trigger ends a lease between the two transactions of its fetch, as a replay or an erasure can.
const endSecondLease = `
	CREATE FUNCTION end_lease() RETURNS trigger LANGUAGE plpgsql AS $$
	BEGIN
		DELETE FROM rheo_in_flight WHERE sequence = 2;
		RETURN NULL;
	END $$;
	CREATE CONSTRAINT TRIGGER end_lease AFTER INSERT ON rheo_in_flight INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION end_lease()`

// The fetch takes over an expired lease, and leases a run of two new events. Then that run loses its first lease.
func TestFetchLosesALeaseBeforeItReads(t *testing.T) {
	t.Parallel()
	for ordering, fetches := range map[rheo.Ordering][][]string{
		rheo.OrderingNone: {{"expired"}, {"hidden"}, {}},
		rheo.OrderingKey:  {{}, {"expired", "hidden"}, {}},
	} {
		t.Run(string(ordering), func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			d := newDatabase(t, pgstore.Options{})
			orders := d.createStream(t, "orders", 1)
			failOn(t, errorOf(orders.EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: ordering})))
			failOn(t, errorOf(orders.Append(ctx, eventsWithIDs("expired", "ended", "hidden")...)))
			failOn(t, errorOf(d.fetch(ctx, "orders", "g", 1, time.Microsecond)))
			failOn(t, errorOf(d.pool.Exec(ctx, endSecondLease)))
			for _, want := range fetches {
				deliveries, err := d.fetch(ctx, "orders", "g", 10, time.Hour)
				failOn(t, err)
				var ids []string
				for _, delivery := range deliveries {
					ids = append(ids, delivery.ID)
				}
				checkIDs(t, "a fetch", ids, want...)
			}
		})
	}
}
