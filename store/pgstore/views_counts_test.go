package pgstore_test

import (
	"testing"

	"github.com/rheo-go/rheo/internal/tests/incidents"
	"github.com/rheo-go/rheo/store/pgstore"
)

func TestLagViewHasTheCountsOfInfo(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	incidents.CheckView(t, d.store, func(stream string) string {
		return queryValue[string](t, d.pool, "SELECT "+incidents.ViewColumns+" FROM rheo_lag WHERE stream = '"+stream+"'")
	})
	// Each of these events has a key of its own.
	if ready := queryValue[int64](t, d.pool, "SELECT ready FROM rheo_lag WHERE stream = 'many-keys'"); ready != 399 {
		t.Errorf("%d events are ready, want 399", ready)
	}
}
