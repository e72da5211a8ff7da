// Package guides has the code of the pages in docs/guides, and runs it. If you change code here, change
// it on the page, too: internal/tests/archtest compares them.
package guides

import (
	"context"
	"fmt"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/rheotest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(testservers.Main(m)) }

type Order struct {
	ID       string `json:"id"`
	Customer string `json:"customer"`
	Total    int    `json:"total"`
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// expect compares a value with a text, as fmt prints it.
func expect(t *testing.T, got any, want string) {
	t.Helper()
	if fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

// newOrders returns a stream in memory, with an order of customer-7 for each total. The orders are o-1, o-2 and so on.
func newOrders(t *testing.T, totals ...int) *rheo.Stream {
	t.Helper()
	orders := rheotest.New(t, "orders").Stream("orders")
	for i, total := range totals {
		must(t, publishOrder(t.Context(), orders, Order{ID: fmt.Sprint("o-", i+1), Customer: "customer-7", Total: total}))
	}
	return orders
}

func newGroup(t *testing.T, stream *rheo.Stream, name string) *rheo.Group {
	t.Helper()
	group, err := stream.EnsureGroup(t.Context(), name, nil)
	must(t, err)
	return group
}

func listIDs(t *testing.T, stream *rheo.Stream) []string {
	t.Helper()
	var ids []string
	for _, event := range rheotest.Events(t, stream, rheo.Filter{}) {
		ids = append(ids, event.ID)
	}
	return ids
}

func expectProgress(t *testing.T, group *rheo.Group, want string) {
	t.Helper()
	info, err := group.Info(t.Context())
	must(t, err)
	expect(t, fmt.Sprintf("%d unfinished, %d dead", info.Unfinished, info.DeadLetters), want)
}

// endAfter returns a context for code that runs until it is stopped. Use it inside synctest.Test.
func endAfter(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func finishEvent(context.Context, *rheo.Delivery) error { return nil }
