package browsertest

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/store/memstore"
)

// TestRedriveInOrderedGroup redrives five dead letters, of which later events have overtaken two.
func TestRedriveInOrderedGroup(t *testing.T) {
	t.Parallel()
	s := startShop(t, memstore.New(nil))
	var events []rheo.Event
	for _, key := range []string{"tea", "rice", "salt", "milk", "oats", "tea", "rice"} {
		events = append(events, rheo.Event{Type: "price.changed", Key: key})
	}
	config := &rheo.GroupConfig{Ordering: rheo.OrderingKey}
	index := s.startGroup(s.createStream("prices", nil, events...), "index", config, func(_ context.Context, d *rheo.Delivery) error {
		if d.Sequence <= 5 && !s.isFixed.Load() {
			return rheo.Reject(errors.New("the price is too low"))
		}
		return nil
	})
	await.Within(t, patience, "the dead letters", func() bool { return s.readInfo(index).Unfinished == 0 })
	s.isFixed.Store(true)

	b := newTab(t, s.url, lightDesktop)
	b.open("dead-letters")
	b.click("Redrive 5…")
	b.see("If a later event of the same key")
	b.checkPage("redrive-ordered")
	b.click("Redrive 5 events")
	b.see("3 events will be delivered again", "2 dead letters were not redriven", "rheo replay prices index --key tea --key rice")
	b.checkPage("overtaken")
	if faults := b.takeFaults(); len(faults) != 1 || !strings.Contains(faults[0], "status of 409") {
		t.Errorf("the browser has reported %q, want only the conflict", faults)
	}

	b.click("Back to the dead letters")
	b.click("Redrive 2…")
	b.do(chromedp.MouseClickXY(b.pointAt(`document.querySelector("dialog [value=yes]")`)))
	b.see("--out-of-order")
	b.checkPage("redrive-out-of-order")
	b.click("Redrive 2 events")
	b.see("2 events will be delivered again", "No dead letters")
}
