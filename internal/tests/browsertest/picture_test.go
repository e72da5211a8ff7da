package browsertest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/memstore"
)

const billingPage = "group?stream=orders&group=billing"

// TestIncidentPicture checks the page that the README and the site show. With -screenshots, it saves their pictures.
func TestIncidentPicture(t *testing.T) {
	if *screenshots == "" {
		tier.Long(t)
	}
	t.Parallel()
	var page string
	synctest.Test(t, func(t *testing.T) { page = simulateIncident(t) })
	b := newTab(t, serveRecordedPage(t, page), lightDesktop)
	b.open(billingPage)
	b.see("billing is stuck behind 1 event", "unsupported currency", "rheo retry-now orders billing", "Unfinished events", "Live")
	if *screenshots == "" {
		return
	}
	const margin = 16
	for _, scheme := range []string{"light", "dark"} {
		b.saveTop("incident", screen{940, scheme}, "#charts", margin)
		b.saveTop("incident", screen{360, scheme}, ".needs", margin)
	}
}

// saveTop saves the page down to margin pixels below an element, at twice the resolution.
func (b *tab) saveTop(name string, s screen, lastElement string, margin int64) {
	b.Helper()
	b.setScreen(s)
	bottom := evaluate[float64](b, fmt.Sprintf("document.querySelector(%q).getBoundingClientRect().bottom", lastElement))
	b.do(chromedp.EmulateViewport(s.width, int64(bottom)+margin, chromedp.EmulateScale(2)))
	picture, err := chromedp.Run(b.ctx, chromedp.CaptureScreenshot())
	must(b.T, err)
	b.writePicture(name, picture)
}

// simulateIncident runs a shop for 45 simulated minutes, and returns the HTML of the billing group's page. After 25
// minutes, a customer places an order that the payment provider refuses, and their later orders queue up behind it.
func simulateIncident(t *testing.T) string {
	t.Helper()
	time.Sleep(14 * time.Hour) // simulated time starts at midnight
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	silent := slog.New(slog.DiscardHandler)
	client := rheo.New(memstore.New(nil), &rheo.Options{Logger: silent})
	orders, err := client.EnsureStream(ctx, "orders", nil)
	must(t, err)
	billing, err := orders.EnsureGroup(ctx, "billing", &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	must(t, err)
	running.Go(func() {
		if err := rheo.NewConsumer(billing, rheo.HandleJSON(chargeEuros), nil).Run(ctx); err != nil {
			t.Error(err)
		}
	})

	random := rand.New(rand.NewPCG(1, 1))
	placed := 0
	placeOrder := func(currency string) {
		time.Sleep(time.Duration(160+random.IntN(200)) * time.Millisecond)
		placed++
		_, err := orders.Append(ctx, newOrder(placed, currency))
		must(t, err)
	}
	began := time.Now()
	for time.Since(began) < 25*time.Minute {
		placeOrder("EUR")
	}
	placeOrder("CHF")
	for time.Since(began) < 45*time.Minute {
		placeOrder("EUR")
	}

	pages := dashboard.New(client, &dashboard.Options{Name: "shop", Logger: silent, User: func(*http.Request) string { return "admin" }})
	defer pages.Close()
	response := httptest.NewRecorder()
	pages.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "http://localhost/"+billingPage, http.NoBody))
	if response.Code != http.StatusOK {
		t.Fatalf("status %d: %s", response.Code, response.Body)
	}
	return response.Body.String()
}

func chargeEuros(_ context.Context, _ *rheo.Delivery, order struct{ Currency string }) error {
	time.Sleep(200*time.Millisecond + rand.N(300*time.Millisecond))
	if order.Currency != "EUR" {
		return errors.New("charge card: unsupported currency " + order.Currency)
	}
	return nil
}

// serveRecordedPage serves a group's page with the dashboard's styles and script, because a browser can't connect to a
// server that runs in simulated time. It returns the base URL.
func serveRecordedPage(t *testing.T, page string) string {
	t.Helper()
	assets := dashboard.New(rheo.New(memstore.New(nil), nil), nil)
	t.Cleanup(assets.Close)
	mux := http.NewServeMux()
	mux.Handle("/", assets)
	mux.HandleFunc("/group", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Accept") != "text/event-stream" {
			_, _ = io.WriteString(w, page)
			return
		}
		w.Header().Set("Content-Type", "text/event-stream")
		_, _ = io.WriteString(w, "data: "+strings.ReplaceAll(page, "\n", "\ndata: ")+"\n\n") // a page is live from its first update
		_ = http.NewResponseController(w).Flush()
		<-t.Context().Done()
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL + "/"
}
