package dashboard

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

const annIsPaused = "The key &#34;ann&#34; is paused"

func (b *testbed) expectNone(page string, texts ...string) {
	b.Helper()
	for _, text := range texts {
		if strings.Contains(page, text) {
			b.Errorf("the page has %q:\n%s", text, page)
		}
	}
}

func TestPausedFailureIsPromisedNoRetry(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		config := &rheo.GroupConfig{Ordering: rheo.OrderingKey, StrictOrder: true, MinRetryDelay: time.Hour}
		group := b.createBilling(1, config, "ann", "ann", "ann", "ann", "ann")
		b.consume(group, func(context.Context, *rheo.Delivery) error { return errors.New("down") })
		b.see(billingPage, "by themselves", "rheo retry-now", "Retry now…", "Retry 1 now…")
		promises := []string{"by themselves", "rheo retry-now", "Retry now…", "Retry 1 now…", "immediately"}

		b.press("pause?"+ofBilling, "")
		b.expectNone(b.see(billingPage, "The group is paused, so it gets nothing"), promises...)
		b.press("pause-key?"+ofBilling, "key=ann")
		b.see(b.press("resume?"+ofBilling, "").Header().Get("Location"), "You have resumed the group. "+annIsPaused)
		b.expectNone(b.see(billingPage, annIsPaused, "rheo group resume orders billing --key ann"), promises...)
		b.expectNone(b.ask("retry-key?key=ann&"+ofBilling), "immediately")
		b.see(b.press("retry-key?key=ann&"+ofBilling, "").Header().Get("Location"), "The backoff of 1 event was skipped. "+annIsPaused)
	})
}

func TestReplayNamesPausedKeys(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		group := b.createBilling(1, nil, "ann", "bob")
		b.consume(group, func(context.Context, *rheo.Delivery) error { return nil })
		b.press("pause-key?"+ofBilling, "key=ann")
		b.expectNone(b.see("replay?key=bob&"+ofBilling), "is paused")
		page := b.see("replay?since=1h&"+ofBilling, annIsPaused)
		b.see(b.submit(page, "").Header().Get("Location"), "2 events will be delivered again. "+annIsPaused)
	})
}

func TestPurgeAdviceKnowsPauses(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.createBilling(1, nil, "ann")
		b.press("pause-key?"+ofBilling, "key=ann")
		b.press("pause?"+ofBilling, "")
		b.see("confirm?action=give-up-key&key=ann&"+ofBilling, "keep the key paused", "The group is paused")
	})
}
