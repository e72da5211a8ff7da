package dashboard

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

// postKeyAction returns the page that follows the action.
func (b *testbed) postKeyAction(action, form string, want int) string {
	b.Helper()
	w := b.press(action+"&stream=orders&group=billing", form)
	if w.Code != want {
		b.Fatalf("%s %s: status %d: %s", action, form, w.Code, w.Body)
	}
	return w.Header().Get("Location")
}

func (b *testbed) startConsumer(group *rheo.Group, handler rheo.Handler) (stop func()) {
	ctx, cancel := context.WithCancel(b.Context())
	done := make(chan error)
	go func() { done <- rheo.NewConsumer(group, handler, nil).Run(ctx) }()
	return func() {
		cancel()
		if err := <-done; err != nil {
			b.Error(err)
		}
	}
}

func TestRatesAreShown(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		config := &rheo.GroupConfig{Rate: rheo.Rate{Events: 2, Per: time.Minute}, RatePerKey: rheo.Rate{Events: 1, Per: time.Hour}}
		group := b.createBilling(1, config, "ann", "ann", "bob", "cid", "dan", "eve", "fay", "gus")
		defer b.startConsumer(group, func(context.Context, *rheo.Delivery) error { return nil })()
		b.pass(70 * time.Second)
		b.see("", "billing</a> has reached its rate limit of 2/m, and is delaying the keys")
		b.see(billingPage, "Why events are waiting", "the whole group", "rate 1/h", "action=pause-key",
			"All processes together get at most 2/m. Each key gets at most 1/h.")
	})
}

func TestActionsOnOneKey(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		group := b.createBilling(1, &rheo.GroupConfig{MinRetryDelay: time.Hour}, "ann", "ann", "busy", "down", "down", "down")
		b.see("confirm?action=pause-key&stream=orders&group=billing", `<input name="key"`, "rheo group pause orders billing --key KEY<")
		b.postKeyAction("pause-key?", "", http.StatusBadRequest)
		b.see(b.postKeyAction("pause-key?", "key=ann&why=unpaid", http.StatusSeeOther), "You have paused the key.", "paused: unpaid (nadia)", "until someone resumes it")

		var isRepaired atomic.Bool
		defer b.startConsumer(group, func(_ context.Context, d *rheo.Delivery) error {
			switch {
			case d.Key == "down":
				return errors.New("no route")
			case d.Key == "busy" && !isRepaired.Load():
				return rheo.Throttle(time.Hour)
			}
			return nil
		})()
		b.pass(10 * time.Second)
		b.see("", "is delaying the key &#34;ann&#34; (paused)", "is delaying the key &#34;busy&#34; (throttled)")
		b.see(billingPage, "action=resume-key", "action=retry-key")
		if page := b.send(http.MethodGet, billingPage).Body.String(); strings.Contains(page, "action=resume-key") {
			b.Error("people who can only look get a button")
		}
		b.see("confirm?action=give-up-key&key=down&stream=orders&group=billing", "rheo give-up orders billing --key down ")
		b.see(b.postKeyAction("give-up-key?key=down", "", http.StatusSeeOther), "3 events given up.")
		isRepaired.Store(true)
		b.see(b.postKeyAction("retry-key?key=busy", "", http.StatusSeeOther), "1 event will be retried immediately.")
		b.see(b.postKeyAction("resume-key?key=ann", "", http.StatusSeeOther), "You have resumed the key.")
		b.pass(10 * time.Second)
		info := must(group.Info(b.Context()))
		if got := []int64{info.Unfinished, info.DeadLetters}; !slices.Equal(got, []int64{0, 3}) {
			b.Errorf("unfinished events and dead letters: %v", got)
		}
	})
}

func TestErasedKeyHasNoButtons(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		group := b.createBilling(1, nil, "ann")
		b.postKeyAction("pause-key?", "key=ann&why=unpaid", http.StatusSeeOther)
		if _, err := group.Stream().EraseKeys(b.Context(), "ann"); err != nil {
			b.Fatal(err)
		}
		b.pass(10 * time.Second)
		if page := b.see(billingPage, "(erased)", "until someone resumes it"); strings.Contains(page, "action=resume-key") {
			b.Error("the page has a button that cannot resume the key")
		}
	})
}

func TestGiveUpKeySaysWhatItLeaves(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		group := b.createBilling(1, nil, "acme", "ann", "acme")
		b.see("confirm?action=give-up-key&key=acme&stream=orders&group=billing",
			"No event of this key is waiting", "This leaves 2 matching events that the group has not reached yet. To purge them, pause the key")

		b.postKeyAction("pause-key?", "key=acme", http.StatusSeeOther)
		defer b.startConsumer(group, func(context.Context, *rheo.Delivery) error { return nil })()
		b.pass(10 * time.Second)
		b.see(b.postKeyAction("give-up-key?key=acme", "", http.StatusSeeOther), "2 events given up.</p>")
	})
}
