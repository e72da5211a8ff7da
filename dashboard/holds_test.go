package dashboard

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

func (s *countingStore) SaveHolds(ctx context.Context, stream, group, consumer string, holds []rheo.Hold, keepFor time.Duration) error {
	return s.Store.(rheo.HoldKeeper).SaveHolds(ctx, stream, group, consumer, holds, keepFor)
}

// Client.Holds has no such hold, so the pages can only have it from the store.
func TestEverythingIsHeld(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		var keys []string
		for i := range 200 {
			keys = append(keys, strconv.Itoa(i))
		}
		group := b.createBilling(1, nil, keys...)
		ctx, stop := context.WithCancel(b.Context())
		defer stop()
		done := make(chan error)
		go func() {
			done <- rheo.NewConsumer(group, func(context.Context, *rheo.Delivery) error { return errors.New("no route") }, nil).Run(ctx)
		}()
		b.pass(20 * time.Second)
		b.see("", "billing</a> has an open circuit breaker for all events", "events have been failing since", "<code>no route</code>", "Fix the cause")
		page := b.see(billingPage, "billing has an open circuit breaker for all events", `<td>all events</td><td class="soft">Circuit breaker open since`, "Fix the cause")
		if strings.Contains(page, "Give up on") {
			b.Errorf("the page offers to give up the events of an outage:\n%s", page)
		}
		stop()
		if err := <-done; err != nil {
			b.Error(err)
		}
	})
}
