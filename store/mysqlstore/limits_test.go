package mysqlstore_test

import (
	"testing"

	"github.com/rheo-go/rheo/store"
)

// A swap that has won must say so, also if another process replaces the record at once. Otherwise its place in the rate is lost.
func TestSwapKnowsThatItHasWon(t *testing.T) {
	forEachForm(t, oneTripForms, func(t *testing.T, dsn string) {
		t.Helper()
		direct := newProcess(t, dsn, nil)
		p, proxy := newProxiedProcess(t, dsn)
		swap := func(p *process, replaces, version int64) bool {
			swaps := []store.LimitSwap{{LimitRecord: store.LimitRecord{Version: version, Value: "{}"}, Replaces: replaces}}
			stored, err := p.store.SwapLimits(t.Context(), store.LimitGroup{Stream: "orders", Group: "g"}, swaps)
			if err != nil {
				t.Error(err)
				return false
			}
			return stored[0]
		}
		checkEqual(t, "a new record is stored", swap(p, 0, 1), true)
		proxy.BetweenTrips(func() { swap(direct, 2, 3) }, func() {
			checkEqual(t, "the next version is stored", swap(p, 1, 2), true)
		})
		checkEqual(t, "a late swap is stored", swap(p, 1, 4), false)
	})
}
