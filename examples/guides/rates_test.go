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

func createCRMGroup(ctx context.Context, orders *rheo.Stream) (*rheo.Group, error) {
	return orders.EnsureGroup(ctx, "crm", &rheo.GroupConfig{
		Ordering:   rheo.OrderingNone, // a customer's events may run in parallel
		Rate:       rheo.Rate{Events: 10, Per: time.Second},
		RatePerKey: rheo.Rate{Events: 100, Per: time.Minute},
	})
}

type tooManyRequests struct{ retryAfter time.Duration } //nolint:errname // the guide reads better with this name

func (*tooManyRequests) Error() string { return "too many requests" }

// callCRM is busy in the first minute of the simulated time.
func callCRM(context.Context, string) error {
	if time.Now().UTC().Minute() == 0 {
		return &tooManyRequests{retryAfter: time.Minute}
	}
	return nil
}

func syncCustomer(ctx context.Context, d *rheo.Delivery) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	err := callCRM(ctx, d.Key)
	var busy *tooManyRequests
	if errors.As(err, &busy) {
		return rheo.Throttle(busy.retryAfter)
	}
	return err
}

func TestRateSpreadsEmails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		orders := newOrders(t, make([]int, 26)...)
		emails, err := orders.EnsureGroup(ctx, "emails", &rheo.GroupConfig{
			Rate: rheo.Rate{Events: 8, Per: time.Second},
		})
		must(t, err)
		must(t, rheo.NewConsumer(emails, finishEvent, nil).Run(endAfter(t, time.Second)))
		info, err := emails.Info(ctx)
		must(t, err)
		if sent := 26 - info.Unfinished; sent == 0 || sent > 10 {
			t.Errorf("%d emails were sent in the first second, want 1 to 10", sent)
		}
	})
}

func TestThrottleStopsTheKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		orders := newOrders(t)
		crm, err := createCRMGroup(t.Context(), orders)
		must(t, err)
		_, err = orders.Append(t.Context(), rheo.Event{Key: "acme"}, rheo.Event{Key: "acme"})
		must(t, err)
		expect(t, rheotest.Consume(t, crm, syncCustomer), "[throttle key for 1m0s acknowledge acknowledge]")
	})
}
