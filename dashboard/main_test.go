package dashboard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testbed is a dashboard in a bubble of testing/synctest, in which nobody waits for the clock.
type testbed struct {
	*testing.T
	store     *countingStore
	client    *rheo.Client
	dashboard *Dashboard
	log       strings.Builder
}

// withDashboard runs a test with an empty store. The person who sends the requests is the value of the header User.
func withDashboard(t *testing.T, test func(b *testbed)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		memory := memstore.New(nil)
		b := &testbed{T: t, store: &countingStore{Store: memory, LimitKeeper: memory, HeartbeatKeeper: memory, HistoryKeeper: memory, KeptCounter: memory}}
		logger := slog.New(slog.NewTextHandler(&b.log, nil))
		b.client = rheo.New(b.store, &rheo.Options{Logger: slog.New(slog.DiscardHandler), ProcessName: "worker-1"})
		b.dashboard = New(b.client, &Options{
			User: func(r *http.Request) string { return r.Header.Get("User") }, Hosts: []string{"admin.example.com"}, Logger: logger,
		})
		defer b.dashboard.Close()
		synctest.Wait()
		test(b)
	})
}

// countingStore counts the calls that pages make. It fails while err is set.
type countingStore struct {
	rheo.Store
	store.LimitKeeper
	store.HeartbeatKeeper
	store.HistoryKeeper
	store.KeptCounter
	calls  atomic.Int64
	isDown atomic.Bool
}

func (s *countingStore) count() error {
	s.calls.Add(1)
	if s.isDown.Load() {
		return fmt.Errorf("%w: connection refused", rheo.ErrUnavailable)
	}
	return nil
}

func (s *countingStore) Streams(ctx context.Context, names ...string) ([]rheo.StreamInfo, error) {
	if err := s.count(); err != nil {
		return nil, err
	}
	return s.Store.Streams(ctx, names...)
}

func (s *countingStore) Groups(ctx context.Context, stream string, names ...string) ([]rheo.GroupInfo, error) {
	if err := s.count(); err != nil {
		return nil, err
	}
	return s.Store.Groups(ctx, stream, names...)
}

func (s *countingStore) Query(ctx context.Context, r store.QueryRequest) ([]rheo.Event, bool, error) {
	if err := s.count(); err != nil {
		return nil, false, err
	}
	return s.Store.Query(ctx, r)
}

func (s *countingStore) Pending(ctx context.Context, r store.PendingRequest) ([]store.PendingEvent, error) {
	if err := s.count(); err != nil {
		return nil, err
	}
	return s.Store.Pending(ctx, r)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// fill creates the stream orders. Its group billing has finished events, dead letters, and an event that waits for a retry. Its group
// reports has no consumer.
func (b *testbed) fill() {
	b.Helper()
	ctx := b.Context()
	orders := must(b.client.EnsureStream(ctx, "orders", &rheo.StreamConfig{Partitions: 2}))
	billing := must(orders.EnsureGroup(ctx, "billing", &rheo.GroupConfig{Ordering: rheo.OrderingNone, MinRetryDelay: time.Hour}))
	must(orders.EnsureGroup(ctx, "reports", &rheo.GroupConfig{Ordering: rheo.OrderingNone}))
	for i := range 20 {
		must(orders.Append(ctx, rheo.Event{
			ID: fmt.Sprintf("o-%d", i), Type: "OrderPlaced", Key: fmt.Sprintf("customer-%d", i), Payload: rheo.JSON(map[string]int{"total": i}),
		}))
	}
	b.consume(billing, func(_ context.Context, d *rheo.Delivery) error {
		switch d.ID {
		case "o-3", "o-4", "o-5", "o-6", "o-7":
			return rheo.Reject(fmt.Errorf("no address for %s", d.ID))
		case "o-8":
			return errors.New("card service is down")
		}
		return nil
	})
}

// consume handles all events of a group that are due.
func (b *testbed) consume(group *rheo.Group, handler rheo.Handler) {
	b.Helper()
	ctx, stop := context.WithCancel(b.Context())
	done := make(chan error)
	go func() { done <- rheo.NewConsumer(group, handler, nil).Run(ctx) }()
	time.Sleep(time.Minute)
	stop()
	if err := <-done; err != nil {
		b.Fatal(err)
	}
}

// pass lets time pass. It takes none, because the test runs in a bubble.
func (b *testbed) pass(d time.Duration) { time.Sleep(d) }

// send sends a request to the dashboard, with pairs of header names and values.
func (b *testbed) send(method, path string, header ...string) *httptest.ResponseRecorder {
	b.Helper()
	r := httptest.NewRequestWithContext(b.Context(), method, "http://localhost/rheo/"+path, http.NoBody)
	r.RemoteAddr = "127.0.0.1:50000"
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
		if header[i] == "Host" {
			r.Host = header[i+1]
		}
	}
	w := httptest.NewRecorder()
	b.dashboard.ServeHTTP(w, r)
	return w
}

// see returns a page, and fails if it is not the text that it should be.
func (b *testbed) see(path string, want ...string) string {
	b.Helper()
	w := b.send(http.MethodGet, path, "User", "nadia")
	html := w.Body.String()
	if w.Code != http.StatusOK {
		b.Errorf("%q: status %d:\n%s", path, w.Code, html)
	}
	for _, text := range want {
		if !strings.Contains(html, text) {
			_, main, _ := strings.Cut(html, "<main")
			b.Errorf("%q has no %q:\n<main%s", path, text, main)
		}
	}
	return html
}

func (b *testbed) countDeadLetters() int64 {
	b.Helper()
	return must(b.client.Stream("orders").Group("billing").Info(b.Context())).DeadLetters
}

func rejectAll(_ context.Context, d *rheo.Delivery) error {
	return rheo.Reject(fmt.Errorf("cannot handle %s: %s", d.Type, d.Payload))
}

// post sends a form as nadia.
func (b *testbed) post(path, form string) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(b.Context(), http.MethodPost, "http://localhost/rheo/"+path, strings.NewReader(form))
	r.Header = http.Header{"User": {"nadia"}, "Content-Type": {"application/x-www-form-urlencoded"}, "Sec-Fetch-Site": {"same-origin"}}
	w := httptest.NewRecorder()
	b.dashboard.ServeHTTP(w, r)
	return w
}

// submit sends a page's first POST form with its hidden fields and the typed ones.
func (b *testbed) submit(page, typed string) *httptest.ResponseRecorder {
	b.Helper()
	_, form, hasForm := strings.Cut(page, `method="post"`)
	if !hasForm {
		b.Fatalf("the page has no form:\n%s", page)
	}
	form, _, _ = strings.Cut(form, "</form>")
	fields := must(url.ParseQuery(typed))
	values := findAll(`type="hidden" name="[^"]*" value="([^"]*)"`, form)
	for i, name := range findAll(`type="hidden" name="([^"]*)"`, form) {
		fields.Add(name, values[i])
	}
	return b.post(findAll(`action="([^"]*)"`, form)[0], fields.Encode())
}

// ask returns the confirmation for an action's address, such as "discard?stream=orders&group=billing&all=yes".
func (b *testbed) ask(path string) string {
	b.Helper()
	action, query, _ := strings.Cut(path, "?")
	if action == replay {
		return b.see(path)
	}
	return b.see("confirm?action=" + action + "&" + query)
}

func (b *testbed) press(path, typed string) *httptest.ResponseRecorder {
	b.Helper()
	return b.submit(b.ask(path), typed)
}

// forge posts to an address that no confirmation has, with a valid form that has counted the first events of billing.
func (b *testbed) forge(path string) *httptest.ResponseRecorder {
	g := must(b.client.Stream("orders").Group("billing").Info(b.Context()))
	var counted []position
	for i := range 100 {
		counted = append(counted, position{i % 2, int64(i / 2)})
	}
	fields := newFields(&g, counted)
	fields.Set(stateField, identifyReplaySettings(&g))
	fields.Set(numberField, "100")
	return b.post(path, fields.Encode())
}
