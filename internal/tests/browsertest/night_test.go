package browsertest

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/memstore"
)

func (s *shop) createOrders(count, customers int) *rheo.Stream {
	orders := s.createStream("orders", &rheo.StreamConfig{Partitions: 4})
	events := make([]rheo.Event, count)
	for n := range events {
		key := fmt.Sprint("cus_", n%customers)
		events[n] = rheo.Event{
			ID: fmt.Sprint("ord_", n), Type: "order.placed", Key: key,
			Payload: fmt.Appendf(nil, `{"customer":%q,"total":%d,"city":"Leipzig"}`, key, 12+n*37%190),
		}
	}
	for some := range slices.Chunk(events, 5000) {
		_, err := orders.Append(s.Context(), some...)
		must(s.T, err)
	}
	return orders
}

// TestLongNight finds the dead letters of one customer among 12,500, and redrives only them. With -screenshots, it has 50,000.
func TestLongNight(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	letters, customers := 12_500, 200
	if *screenshots != "" {
		letters, customers = 50_000, 800
	}
	number := customers - 1 // of a customer with 62 orders
	customer, panics := fmt.Sprint("cus_", number), fmt.Sprint("ord_", number+61*customers)
	format := func(n int) string { return fmt.Sprintf("%d,%03d dead letters", n/1000, n%1000) }
	s := startShop(t, openFiles(t))
	orders := s.createOrders(letters, customers)
	config := &rheo.GroupConfig{Ordering: rheo.OrderingNone, MaxAttempts: 1}
	billing := s.startGroup(orders, "billing", config, func(_ context.Context, d *rheo.Delivery) error {
		var discounts map[string]int
		switch {
		case s.isFixed.Load():
			return nil
		case d.Sequence%997 == 0 || d.ID == panics:
			discounts[d.Key]++ //nolint:staticcheck,govet // it is meant to panic
		}
		return rheo.Reject(fmt.Errorf("charge %s: status %d", d.ID, []int{401, 404, 429, 500}[d.Sequence/500%4]))
	})
	await.Within(t, patience, "the dead letters", func() bool { return s.readInfo(billing).DeadLetters == int64(letters) })
	s.isFixed.Store(true)

	b := newTab(t, s.url, lightDesktop)
	b.open("dead-letters")
	b.see(format(letters)+", at least ", "a sample of the latest 1,000", "charge …: status 404")
	b.checkPage("night")
	b.do(chromedp.SendKeys(chromedp.CSS("#key"), customer+kb.Enter))
	b.see("62 of " + format(letters))
	b.click("Next")
	b.see("51 to 62 of 62")
	b.do(chromedp.MouseClickXY(b.pointAt(`document.querySelector("[data-all]")`)))
	b.click("Redrive selected…")
	b.click("Redrive 12 events")
	b.see("12 events will be delivered again", "50 of "+format(letters-12))
	evaluate[bool](b, `[...document.querySelectorAll(".letters a")].find(e => e.innerText.includes("panicked")).click(); true`)
	b.waitFor(`location.hash == "#event"`)
	b.see("Where it panicked", "nil map (at night_test.go:")
	b.checkPage("letters")
	b.click("Redrive 50…")
	b.click("Redrive 50 events")
	b.see("No dead letter matches")

	await.Within(t, patience, "the customer's events", func() bool { return s.readInfo(billing).Unfinished == 0 })
	left, err := rheo.Collect(billing.DeadLetters(t.Context(), rheo.Filter{Keys: []string{customer}}))
	must(t, err)
	if dead := s.readInfo(billing).DeadLetters; int(dead) != letters-62 || len(left) > 0 {
		t.Errorf("%d dead letters are left, %d of them the customer's", dead, len(left))
	}
	if *screenshots != "" {
		b.open("stream?stream=orders&columns=total,city")
		b.checkPage("stream-fields")
	}
}

func TestCancelScheduled(t *testing.T) {
	t.Parallel()
	s := startShop(t, memstore.New(nil))
	orders := s.createStream("orders", nil, newOrder(0, "EUR"))
	for n := range 8 {
		_, err := orders.Schedule(t.Context(), rheo.ScheduledEvent{Event: newOrder(n+1, "EUR"), Name: "reminder", At: time.Now().AddDate(0, 0, n)})
		must(t, err)
	}
	b := newTab(t, s.url, darkPhone)
	b.open("stream?stream=orders")
	b.click("8 scheduled events")
	b.see("Soonest first")
	b.checkPage("scheduled")
	b.click("Cancel…")
	b.click("Cancel the event")
	b.see("1 scheduled event cancelled", "7 scheduled events")
}
