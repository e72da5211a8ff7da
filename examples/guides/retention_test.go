package guides

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

func TestLimits(t *testing.T) {
	ctx, client := t.Context(), rheotest.New(t)
	orders, err := client.EnsureStream(ctx, "orders", &rheo.StreamConfig{
		MaxAge:         30 * 24 * time.Hour,
		MaxEvents:      10_000_000,
		AbandonedAfter: 90 * 24 * time.Hour,
	})
	must(t, err)
	must(t, appendPatiently(ctx, orders, rheo.Event{ID: "old", Timestamp: time.Now().AddDate(0, 0, -31)}, rheo.Event{ID: "new"}))
	_, err = orders.Trim(ctx)
	must(t, err)
	expect(t, listIDs(t, orders), "[new]")
}

func TestErase(t *testing.T) {
	ctx, orders := t.Context(), newOrders(t, 1, 2)
	must(t, publishOrder(ctx, orders, Order{ID: "other", Customer: "customer-8"}))
	n, err := orders.EraseKeys(ctx, "customer-7")
	must(t, err)
	expect(t, n, "2")
	expect(t, listIDs(t, orders), "[other/placed]")
}
