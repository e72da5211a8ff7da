package guides

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

func TestChangeRetryPolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, orders := t.Context(), newOrders(t, 12)
		handlers := []rheo.TypeHandler{
			Placed.Handle(func(context.Context, *rheo.Delivery, Order) error { return errors.New("down") }),
		}
		_, err := orders.EnsureGroup(ctx, "billing", &rheo.GroupConfig{Ordering: rheo.OrderingKey, Revision: 1})
		must(t, err)

		billing, err := orders.EnsureGroup(ctx, "billing", &rheo.GroupConfig{
			Ordering:      rheo.OrderingKey,
			Filter:        rheo.FilterFor(handlers...),
			MaxAttempts:   10,
			MinRetryDelay: 5 * time.Second,
			MaxRetryDelay: 10 * time.Minute,
			Revision:      2, // was 1
		})
		must(t, err)

		start := time.Now()
		expect(t, len(rheotest.Consume(t, billing, rheo.Route(handlers...))), "10")
		expect(t, time.Since(start).Round(30*time.Minute), "30m0s")
		expectProgress(t, billing, "0 unfinished, 1 dead")
	})
}

func TestOutcomes(t *testing.T) {
	errNoCustomer, errTooManyRequests := errors.New("no such customer"), errors.New("too many requests")
	for want, answer := range map[string]error{
		"acknowledge":                         nil,
		"retry: down":                         errors.New("down"),
		"reject: no such customer":            errNoCustomer,
		"retry after 1m0s: too many requests": errTooManyRequests,
	} {
		chargeCard := func(context.Context, Order) error { return answer }
		handler := rheo.HandleJSON(func(ctx context.Context, _ *rheo.Delivery, order Order) error {
			ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
			defer cancel()
			err := chargeCard(ctx, order)
			switch {
			case errors.Is(err, errNoCustomer):
				return rheo.Reject(err) // a retry cannot help
			case errors.Is(err, errTooManyRequests):
				return rheo.RetryAfter(time.Minute, err)
			}
			return err
		})
		expect(t, rheotest.Handle(t, handler, rheo.Event{}), want)
	}
}

func redriveByReason(ctx context.Context, group *rheo.Group, reason string) (int, error) {
	var selected []rheo.DeadLetter
	for letter, err := range group.DeadLetters(ctx, rheo.Filter{}) {
		if err != nil {
			return 0, err
		}
		if strings.Contains(letter.Reason, reason) {
			selected = append(selected, letter)
		}
	}
	return group.Redrive(ctx, selected...)
}

func TestRedrive(t *testing.T) {
	billing := newGroup(t, newOrders(t, 1, 2, 3), "billing")
	rheotest.Consume(t, billing, func(_ context.Context, d *rheo.Delivery) error { return rheo.Reject(errors.New(d.ID)) })
	_, err := redriveByReason(t.Context(), billing, "o-2")
	must(t, err)
	expectProgress(t, billing, "1 unfinished, 2 dead")
}
