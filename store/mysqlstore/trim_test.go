package mysqlstore_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

func TestTripsOfTrimForManyPartitions(t *testing.T) {
	p, proxy := newProxiedProcess(t, newDatabase(t))
	countTrips := func(name string, partitions int) int64 {
		stream, err := p.client.EnsureStream(t.Context(), name, &rheo.StreamConfig{Partitions: partitions, MaxAge: time.Hour})
		noError(t, err)
		_, err = stream.Append(t.Context(), slices.Repeat([]rheo.Event{{Timestamp: time.Now().Add(-2 * time.Hour)}}, 200)...)
		noError(t, err)
		_, err = stream.EnsureGroup(t.Context(), "g", &rheo.GroupConfig{Start: rheo.End})
		noError(t, err)
		before := proxy.Trips()
		removed, err := stream.Trim(t.Context())
		noError(t, err)
		checkEqual(t, "removed events", removed, 200)
		return proxy.Trips() - before
	}
	few := countTrips("few", 4)
	many := countTrips("many", 64)
	if many > few+10 {
		t.Errorf("4 partitions need %d round trips, and 64 need %d", few, many)
	}
}
