package dashboard

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

func TestScheduledEvents(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		must(b.client.EnsureStream(b.Context(), "orders", nil))
		b.see("scheduled?stream=orders", "No scheduled events") // the store that counts calls cannot keep any
		b.pass(time.Hour)
		b.dashboard.Close()
		b.client = rheo.New(b.store.Store, nil)
		options := b.dashboard.options
		options.ShowPayload = func(e rheo.Event) []byte { return bytes.ReplaceAll(e.Payload, []byte("secret"), []byte("***")) }
		b.dashboard = New(b.client, &options)
		defer b.dashboard.Close()
		orders := b.client.Stream("orders")
		for i := range maxRows + 5 {
			must(orders.Schedule(b.Context(), rheo.ScheduledEvent{
				Name: "reminder", At: time.Now().Add(time.Duration(i+1) * time.Hour),
				Event: rheo.Event{Key: fmt.Sprint("c-", i), Payload: []byte(`{"note":"secret"}`)},
			}))
		}
		first := b.see(findLink(b.see("stream?stream=orders", "the next due in 1 h"), "45 scheduled events"), "c-0<", "c-39<", "***")
		if second := b.see(findLink(first, "Next"), "41 to 45", "c-44<"); strings.Contains(second, "c-39<") || strings.Contains(first, "secret") {
			t.Error("the pages show too much")
		}
		b.see("scheduled?stream=orders&field=payload.note&op=%3D&value=secret", "No scheduled event matches")

		question := findLink(b.see("scheduled?stream=orders&key=c-7"), "Cancel…")
		asked := b.see(question)
		if page := b.confirm(question, "rheo cancel orders reminder --key c-7 --if-version "); !strings.Contains(page, "1 scheduled event cancelled") {
			t.Error("the page does not report the cancellation")
		}
		if page := b.submit(asked, "").Body.String(); !strings.Contains(page, "Nothing was cancelled") {
			t.Errorf("an outdated form: %s", page)
		}
		if w := b.send(http.MethodPost, "cancel?stream=orders&key=c-8&name=", "User", "nadia"); w.Code != http.StatusBadRequest {
			t.Errorf("without a name: status %d", w.Code)
		}
		left := must(rheo.Collect(orders.Scheduled(b.Context(), rheo.Filter{})))
		if len(left) != maxRows+4 || left[7].Key != "c-8" {
			t.Errorf("%d events are left", len(left))
		}
		b.pass(70 * time.Minute)
		b.see("stream?stream=orders", "has been due for 10 min")
	})
}
