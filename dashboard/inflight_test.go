package dashboard

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

func TestGiveUpInFlight(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		ctx := b.Context()
		orders := must(b.client.EnsureStream(ctx, "orders", nil))
		billing := must(orders.EnsureGroup(ctx, "billing", nil))
		must(orders.Append(ctx, rheo.Event{ID: "export-1"}))
		receiver := rheo.NewReceiver(billing, nil)
		defer receiver.Close()
		if err := receiver.Settle(ctx, rheo.Continue("page <7>"), must(receiver.Receive(ctx, 1))...); err != nil {
			b.Fatal(err)
		}
		d := must(receiver.Receive(ctx, 1))[0]
		handling := receiver.Context(ctx, d)
		b.pass(10 * time.Second)

		const group, event = "group?stream=orders&group=billing", "stream=orders&group=billing&event=0-1"
		const button = "confirm?action=give-up-in-flight&amp;event=0-1"
		b.see(group, "export-1", "page &lt;7&gt;", button)
		b.see("stream?stream=orders&event=0-1", button)
		b.see("confirm?action=give-up-in-flight&"+event, "Give up on 1 event in flight?", "rheo give-up orders billing --id export-1 --sequence 0:1 --in-flight")
		if strings.Contains(b.send(http.MethodGet, group).Body.String(), button) {
			b.Error("a person who can only look has the button")
		}
		for _, tt := range []struct {
			got  *httptest.ResponseRecorder
			want int
		}{
			{b.send(http.MethodPost, "give-up-in-flight?"+event), http.StatusForbidden},
			{b.forge("give-up-in-flight?stream=orders&group=billing&all=yes"), http.StatusBadRequest},
			{b.press("give-up-in-flight?"+event, ""), http.StatusSeeOther},
		} {
			if tt.got.Code != tt.want {
				b.Errorf("status %d, want %d: %s", tt.got.Code, tt.want, tt.got.Body)
			}
		}
		b.pass(5 * time.Second)
		if cause := context.Cause(handling); !errors.Is(cause, rheo.ErrGivenUp) {
			b.Errorf("cause %v", cause)
		}
		b.see(group, "given up, still running")
	})
}
