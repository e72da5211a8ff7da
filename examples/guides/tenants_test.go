package guides

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

func placedBy(tenant string, order Order) rheo.Event {
	key := tenant + "/" + order.ID
	placed := Placed.New(key, order)
	placed.ID = key + "/placed"
	placed.Metadata = map[string]string{"tenant": tenant}
	return placed.Inherit("tenant")
}

func TestTenantsWithTheSameOrderNumbers(t *testing.T) {
	orders := newOrders(t)
	must(t, appendPatiently(t.Context(), orders, placedBy("t-1", Order{ID: "o-1", Total: 1}), placedBy("t-2", Order{ID: "o-1", Total: 2})))
	expect(t, listIDs(t, orders), "[t-1/o-1/placed t-2/o-1/placed]")
}

func requestMail(mails *rheo.Stream) rheo.Handler {
	return func(ctx context.Context, d *rheo.Delivery) error {
		mail := rheo.Event{ID: d.ID + "/mail", Key: d.Metadata["tenant"], Payload: d.Payload}
		_, err := mails.Append(ctx, mail.CausedBy(d.Event))
		return err
	}
}

// newMails returns a stream with 100 mails of the tenant t-1, and then one of t-2.
func newMails(t *testing.T) *rheo.Stream {
	t.Helper()
	orders := newOrders(t)
	for i := range 100 {
		must(t, appendPatiently(t.Context(), orders, placedBy("t-1", Order{ID: fmt.Sprint("o-", i)})))
	}
	must(t, appendPatiently(t.Context(), orders, placedBy("t-2", Order{ID: "o-1"})))
	mails := rheotest.New(t, "mails").Stream("mails")
	consumeAndReplay(t, newGroup(t, orders, "requests"), requestMail(mails), func() { expect(t, len(listIDs(t, mails)), "101") })
	return mails
}

func TestASlowTenantLeavesHandlersFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, mails := t.Context(), newMails(t)
		mailer, err := mails.EnsureGroup(ctx, "mailer", &rheo.GroupConfig{MaxPerKey: 2})
		must(t, err)
		var slowCalls atomic.Int64
		defer startConsumer(t, mailer, func(ctx context.Context, d *rheo.Delivery) error {
			if d.Key == "t-1" {
				slowCalls.Add(1)
				<-ctx.Done()
			}
			return ctx.Err()
		})()
		must(t, mailer.Wait(endAfter(t, 10*time.Second), rheo.Event{Key: "t-2", ID: "t-2/o-1/placed/mail"}))
		synctest.Wait()
		expect(t, slowCalls.Load(), "2")
	})
}

func TestQuotaOfATenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, mails := t.Context(), newMails(t)
		mailer, err := mails.EnsureGroup(ctx, "mailer", &rheo.GroupConfig{
			Ordering:   rheo.OrderingNone,
			Rate:       rheo.Rate{Events: 10, Per: time.Second},  // what the mail service allows you
			RatePerKey: rheo.Rate{Events: 100, Per: time.Minute}, // what you allow each tenant
		})
		must(t, err)
		var calls atomic.Int64
		defer startConsumer(t, mailer, func(context.Context, *rheo.Delivery) error {
			calls.Add(1)
			return nil
		})()
		must(t, mailer.Wait(endAfter(t, 2*time.Second), rheo.Event{Key: "t-2", ID: "t-2/o-1/placed/mail"}))
		time.Sleep(30 * time.Second)
		if n := calls.Load(); n < 45 || n > 56 {
			t.Errorf("%d calls in half a minute, want about 50", n)
		}
	})
}

func eraseTenant(ctx context.Context, tenant string, streams ...*rheo.Stream) error {
	ofTenant := rheo.Filter{Where: []rheo.Condition{{Field: "metadata.tenant", Op: "=", Value: tenant}}}
	for _, stream := range streams {
		if _, err := stream.Erase(ctx, ofTenant); err != nil {
			return err
		}
	}
	return nil
}

func TestEraseATenant(t *testing.T) {
	ctx, orders, mails := t.Context(), newOrders(t), newMails(t)
	must(t, appendPatiently(ctx, orders, placedBy("t-1", Order{ID: "o-1"}), placedBy("t-2", Order{ID: "o-1"})))
	_, err := orders.Schedule(ctx, rheo.ScheduledEvent{At: time.Now().Add(time.Hour), Event: placedBy("t-1", Order{ID: "later"})})
	must(t, err)
	must(t, eraseTenant(ctx, "t-1", orders, mails))
	expect(t, append(listIDs(t, orders), listIDs(t, mails)...), "[t-2/o-1/placed t-2/o-1/placed/mail]")
	scheduled, err := rheo.Collect(orders.Scheduled(ctx, rheo.Filter{}))
	must(t, err)
	expect(t, len(scheduled), "0")
}

// The steps of the pipeline know nothing about tenants.
func TestErasureReachesDerivedEvents(t *testing.T) {
	orders := newOrders(t)
	invoices := rheotest.New(t, "invoices").Stream("invoices")
	must(t, appendPatiently(t.Context(), orders, placedBy("t-1", Order{ID: "o-1"}), placedBy("t-2", Order{ID: "o-1"})))
	rheotest.Consume(t, newGroup(t, orders, "billing"), publishInvoice(invoices))
	must(t, eraseTenant(t.Context(), "t-1", orders, invoices))
	expect(t, listIDs(t, invoices), "[t-2/o-1/placed/invoice]")
}
