package pgstore_test

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// A deferred trigger erases the first event at the commit of the leases, so before the fetch reads their events.
func TestFirstEventIsErasedDuringFetch(t *testing.T) {
	t.Parallel()
	e := newEffects(t, pgstore.Rows, 10)
	_, err := e.pool.Exec(t.Context(), `
		CREATE FUNCTION erase_first() RETURNS trigger LANGUAGE plpgsql AS $$
		BEGIN UPDATE rheo_events SET payload = NULL WHERE sequence = 1; RETURN NULL; END $$;
		CREATE CONSTRAINT TRIGGER erase_first AFTER INSERT ON rheo_in_flight INITIALLY DEFERRED
		FOR EACH ROW WHEN (NEW.sequence = 1) EXECUTE FUNCTION erase_first()`)
	failOn(t, err)
	_, report, err := e.store.Fetch(t.Context(), store.FetchRequest{Stream: "orders", Group: "g", Max: 10, LeaseDuration: time.Hour})
	if err != nil || report.Skipped == 0 {
		t.Errorf("the fetch does not ask for another one: %+v, %v", report, err)
	}
	e.mustFetch(t, "orders", "g", 9)
}
