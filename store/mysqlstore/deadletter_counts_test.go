package mysqlstore_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/storetest"
)

// The statements of this test change dead letters as hand-written SQL would, which knows no saved counts.
func TestSavedCountOfDeadLetters(t *testing.T) {
	t.Parallel()
	clock := storetest.NewClock()
	p := newProcess(t, newDatabase(t), &mysqlstore.Options{Clock: clock})
	count := func() int64 {
		t.Helper()
		info, err := p.stream.Group("g").Info(t.Context())
		noError(t, err)
		return info.DeadLetters
	}
	const saved = "SELECT COALESCE(SUM(letters), 0) FROM rheo_rejected_counts"
	p.appendTo(slices.Repeat([]int{0}, 301)...)
	noError(t, p.settleIn(p.store, store.Reject, p.fetchLeases(300)))
	checkEqual(t, "saved count after the settle", queryValue[int64](t, p.db, saved), 300)

	p.ackLeases(p.fetchLeases(1))
	execSQL(t, p.db, "INSERT INTO rheo_rejected SELECT group_id, part, 301, attempts, reason, failed_at FROM rheo_rejected WHERE seq = 1")
	checkEqual(t, "count with a later dead letter", count(), 301)

	execSQL(t, p.db, "DELETE FROM rheo_rejected WHERE seq <= 10")
	checkEqual(t, "count without the first ones", count(), 291)
	checkEqual(t, "saved count without the first ones", queryValue[int64](t, p.db, saved), 291)

	execSQL(t, p.db, "DELETE FROM rheo_rejected WHERE seq = 100")
	checkEqual(t, "count that reads no old rows", count(), 291)
	clock.Advance(61 * time.Minute)
	checkEqual(t, "count an hour later", count(), 290)

	noError(t, p.stream.Group("g").Delete(t.Context()))
	checkEqual(t, "saved count of a deleted group", queryValue[int64](t, p.db, saved), 0)
}
