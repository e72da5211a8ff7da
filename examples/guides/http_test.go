package guides

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"github.com/cloudevents/sdk-go/v2/binding"
	"github.com/cloudevents/sdk-go/v2/event"
	"github.com/cloudevents/sdk-go/v2/protocol"
	cehttp "github.com/cloudevents/sdk-go/v2/protocol/http"
	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheohttp"
	"github.com/rheo-go/rheo/rheotest"
)

func postEvents(ctx context.Context, billing *rheo.Group, url string) error {
	webhook, err := rheohttp.NewWebhook(url, os.Getenv("RHEO_WEBHOOK_SECRET"), nil)
	if err != nil {
		return err
	}
	return rheo.NewConsumer(billing, webhook, nil).Run(ctx)
}

// The library of the Standard Webhooks project verifies the requests, with the old secret and with the new one.
func TestWebhook(t *testing.T) {
	const (
		oldSecret   = "whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIz"
		newSecret   = "whsec_++++////MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMQ=="
		otherSecret = "whsec_OTk5MzQ1Njc4OTAxMjM0NTY3ODkwMTIz"
	)
	t.Setenv("RHEO_WEBHOOK_SECRET", oldSecret+" "+newSecret)
	orders := newOrders(t)
	must(t, publishOrder(t.Context(), orders, Order{ID: "o.1", Customer: "Zoë <&>\n", Total: 12}))
	billing := newGroup(t, orders, "billing")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	service := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		defer stop()
		body, _ := io.ReadAll(r.Body)
		for secret, isValid := range map[string]bool{oldSecret: true, newSecret: true, otherSecret: false} {
			verifier, err := standardwebhooks.NewWebhook(secret)
			if err == nil {
				err = verifier.Verify(body, r.Header)
			}
			if (err == nil) != isValid {
				t.Errorf("with %s: %v", secret, err)
			}
		}
		var got struct {
			Type, ID, Key string
			Data          Order
		}
		expect(t, json.Unmarshal(body, &got), "<nil>")
		expect(t, got, "{order.placed o.1/placed Zoë <&>\n {o.1 Zoë <&>\n 12}}")
	}))
	defer service.Close()
	must(t, postEvents(ctx, billing, service.URL))
	expectProgress(t, billing, "0 unfinished, 0 dead")
}

// The SDK of CloudEvents sends each event twice in both modes.
func TestCloudEvents(t *testing.T) {
	orders, mux := newOrders(t), http.NewServeMux()
	requireLogin := func(next http.Handler) http.Handler { return next }

	mux.Handle("/orders", requireLogin(rheohttp.NewCloudEventsHandler(orders, nil)))

	server := httptest.NewServer(mux)
	defer server.Close()
	sender, err := cehttp.New(cehttp.WithTarget(server.URL+"/orders"), cehttp.WithClient(*server.Client()))
	must(t, err)
	for _, tt := range []struct {
		contentType string
		data        any
		want        string
	}{
		{event.ApplicationJSON, map[string]int{"total": 12}, `{"total":12}`},
		{event.TextPlain, "twelve", `"twelve"`},
		{"application/octet-stream", []byte{0, 255}, `"AP8="`},
	} {
		for i, mode := range []func(context.Context) context.Context{binding.WithForceBinary, binding.WithForceStructured} {
			e := event.New()
			e.SetID(fmt.Sprint(tt.contentType, i))
			e.SetSource("https://shop.example")
			e.SetType("order.placed")
			e.SetTime(time.Date(2026, 1, 31, 18, 0, 0, 0, time.UTC))
			e.SetExtension("partitionkey", "Zoë 100%")
			e.SetExtension("priority", 3)
			must(t, e.SetData(tt.contentType, tt.data))
			for range 2 {
				if result := sender.Send(mode(t.Context()), binding.ToMessage(&e)); !protocol.IsACK(result) {
					t.Fatal(result)
				}
			}
			stored := rheotest.RequireAppended(t, orders, rheo.Filter{IDs: []string{"https://shop.example#" + e.ID()}})
			expect(t, []string{stored.Type, stored.Key, stored.Timestamp.Format(time.DateTime), stored.Metadata["ce_priority"], string(stored.Payload)},
				"[order.placed Zoë 100% 2026-01-31 18:00:00 3 "+tt.want+"]")
		}
	}
	expect(t, len(listIDs(t, orders)), "6")
}
