package guides

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

func findLargeOrders(ctx context.Context, orders *rheo.Stream) ([]rheo.Event, error) {
	large := rheo.Filter{
		Types: []string{"order.placed"},
		Since: time.Now().Add(-24 * time.Hour),
		Where: []rheo.Condition{{Field: "payload.total", Op: ">", Value: 100}},
	}
	newest := &rheo.QueryOptions{ByTime: true, Descending: true, Limit: 20}
	return rheo.Collect(orders.Query(ctx, large, newest))
}

func TestSearch(t *testing.T) {
	found, err := findLargeOrders(t.Context(), newOrders(t, 100, 101, 7))
	if err != nil || len(found) != 1 || found[0].ID != "o-2/placed" {
		t.Errorf("found %v, error %v", found, err)
	}
}

func TestReplayDay(t *testing.T) {
	ctx, billing := t.Context(), newGroup(t, newOrders(t), "billing")
	for _, day := range []int{13, 14, 15} {
		must(t, appendPatiently(ctx, billing.Stream(), rheo.Event{Timestamp: time.Date(2026, time.March, day, 0, 0, 0, 0, time.UTC)}))
	}
	rheotest.Consume(t, billing, finishEvent)
	day := time.Date(2026, time.March, 14, 0, 0, 0, 0, time.UTC)
	n, err := billing.Replay(ctx, rheo.Filter{Since: day, Before: day.AddDate(0, 0, 1)})
	must(t, err)
	expect(t, n, "1")
	expect(t, rheotest.Consume(t, billing, finishEvent)[0].Event.Sequence, "2")
}

func followOrders(ctx context.Context, orders *rheo.Stream, show func(rheo.Event)) error {
	at := rheo.End // Tail advances this position; save it to resume later
	for event, err := range orders.Tail(ctx, rheo.Filter{}, &at) {
		if err != nil {
			return err
		}
		show(event)
	}
	return nil
}

func TestFollow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		orders := newOrders(t, 1)
		time.AfterFunc(time.Second, func() { expect(t, publishOrder(t.Context(), orders, Order{ID: "new"}), "<nil>") })
		var shown []string
		err := followOrders(endAfter(t, time.Minute), orders, func(e rheo.Event) { shown = append(shown, e.ID) })
		expect(t, errors.Is(err, context.DeadlineExceeded), "true")
		expect(t, shown, "[new/placed]")
	})
}
