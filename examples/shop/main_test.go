package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/examples/internal/demotest"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/pgstore/pgstoretest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(testservers.Main(m)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expect(t *testing.T, got any, want string) {
	t.Helper()
	if fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

// testDatabase has the tables of one test. Several shops can use it.
type testDatabase struct {
	client *rheo.Client
	pool   *pgxpool.Pool
	sent   chan OrderName // receipts
}

func newDatabase(t *testing.T) *testDatabase {
	t.Helper()
	client, pool := pgstoretest.New(t, testservers.Postgres(t).Database(t))
	return &testDatabase{client: client, pool: pool, sent: make(chan OrderName, 100)}
}

// newShop returns a shop whose consumers do not run.
func (d *testDatabase) newShop(t *testing.T, lists ...string) *shop {
	t.Helper()
	s, err := newShop(t.Context(), d.client, d.pool, config{
		lists:        lists,
		patience:     5 * time.Minute,
		quota:        rheo.Rate{Events: 1, Per: 24 * time.Hour},
		allowAddress: netip.Addr.IsLoopback,
		sendReceipt: func(_ context.Context, _ *rheo.Delivery, order OrderName) error {
			d.sent <- order
			return nil
		},
	})
	must(t, err)
	must(t, s.addGroups(t.Context()))
	return s
}

// start runs the consumers of a shop until stop is called, or the test ends.
func start(t *testing.T, s *shop) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { expect(t, s.consume(ctx), "<nil>") })
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// drain lets each of the groups handle what is due, one after the other.
func drain(t *testing.T, s *shop, groups ...string) {
	t.Helper()
	for _, group := range groups {
		result, err := s.consumers[group].Drain(t.Context())
		must(t, err)
		expect(t, result.DeadLetters, "0")
	}
}

// request returns the status and the body of the answer.
func request(t *testing.T, s *shop, method, path, body string) string {
	t.Helper()
	answer := httptest.NewRecorder()
	s.routes().ServeHTTP(answer, httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body)))
	return strings.TrimSpace(fmt.Sprint(answer.Code, " ", answer.Body))
}

// listOrders returns the list of a tenant, such as [o-1 1250 open].
func listOrders(t *testing.T, s *shop, tenant string) []string {
	t.Helper()
	var orders []struct {
		Order
		State string
	}
	must(t, json.Unmarshal([]byte(strings.TrimPrefix(request(t, s, "GET", "/"+tenant+"/orders", ""), "200 ")), &orders))
	var texts []string
	for _, order := range orders {
		texts = append(texts, fmt.Sprint(order.ID, " ", order.Cents, " ", order.State))
	}
	return texts
}

func TestTheListShowsAnOrderAtOnce(t *testing.T) {
	t.Parallel()
	s := newDatabase(t).newShop(t, "v1")
	start(t, s)
	for i := range 8 { // events of another tenant fail
		_, err := s.orders.Append(t.Context(), rheo.Event{Type: Placed.Name(), Key: fmt.Sprint("broken/", i), Payload: rheo.JSON("no order")})
		must(t, err)
	}
	for range 2 { // the customer has not got the first answer
		expect(t, request(t, s, "PUT", "/acme/orders/o-1", `{"cents": 1250}`), "201")
		expect(t, listOrders(t, s, "acme"), "[o-1 1250 open]")
	}
	expect(t, request(t, s, "PUT", "/globex/orders/o-1", `{"cents": 7}`), "201")
	expect(t, listOrders(t, s, "globex"), "[o-1 7 open]")
	expect(t, request(t, s, "PUT", "/acme/orders/o-1/payment", ""), "200 paid")

	expect(t, request(t, s, "PUT", "/acme/orders/o-1", `{"cents": 1}`), "409 another order has this ID")
	expect(t, request(t, s, "PUT", "/acme/orders/o-2/payment", ""), "404 there is no such order")
	expect(t, request(t, s, "PUT", "/acme/orders/o%2F2", `{"cents": 1}`)[:3], "400")
	expect(t, request(t, s, "PUT", "/acme/orders/o-2", `{"cents": -1}`)[:3], "400")
}

func TestTimeoutWithGroupsThatAreBehind(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	s := d.newShop(t, "v1")
	s.patience = 0 // no consumer runs
	for _, id := range []string{"in-time", "late", "never"} {
		expect(t, request(t, s, "PUT", "/acme/orders/"+id, `{"cents": 1}`), "202")
	}
	expect(t, request(t, s, "PUT", "/acme/orders/in-time/payment", ""), "202")
	rheotest.Advance(t, d.client, paymentTime)
	expect(t, request(t, s, "PUT", "/acme/orders/late/payment", ""), "202")

	for range 2 { // the second time is a replay
		for _, group := range []*rheo.Group{s.checkout, s.list} {
			must(t, group.Seek(t.Context(), rheo.Beginning))
			drain(t, s, group.Name())
		}
		expect(t, listOrders(t, s, "acme"), "[in-time 1 paid late 1 needs refund never 1 expired]")
		expect(t, rheotest.Payloads(t, s.receipts, ReceiptDue), "[{acme in-time}]")
	}
}

func TestATenantThatHasUsedItsQuotaDelaysNoOther(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	s := d.newShop(t, "v1")
	stop := start(t, s)
	buy := func(path string) {
		expect(t, request(t, s, "PUT", path, `{"cents": 1}`), "201")
		expect(t, request(t, s, "PUT", path+"/payment", ""), "200 paid")
	}
	for i := range 4 {
		buy(fmt.Sprint("/acme/orders/o-", i))
	}
	expect(t, (<-d.sent).Tenant, "acme")
	buy("/globex/orders/o-1")
	expect(t, (<-d.sent).Tenant, "globex")
	stop()
	info, err := s.receipts.Group("mailer").Info(t.Context())
	must(t, err)
	expect(t, fmt.Sprint(len(d.sent), " more sent, ", info.Unfinished, " waiting"), "0 more sent, 3 waiting")
}

func TestRebuildTheList(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	old := d.newShop(t, "v1")
	stop := start(t, old)
	_, err := old.orders.Append(t.Context(), PlacedV1.New("acme/o-0", OrderV1{OrderName: OrderName{Tenant: "acme", ID: "o-0"}, Euros: 12}))
	must(t, err)
	expect(t, request(t, old, "PUT", "/acme/orders/o-1", `{"cents": 1}`), "201")
	expect(t, request(t, old, "PUT", "/acme/orders/o-1/payment", ""), "200 paid")
	must(t, checkStoredOrders(t.Context(), old.orders, io.Discard))
	stop()

	both := d.newShop(t, "v1", "v2") // step 1
	stop = start(t, both)
	expect(t, request(t, both, "PUT", "/acme/orders/o-2", `{"cents": 2}`), "201")
	must(t, both.orders.Group("list-v2").WaitFor(t.Context(), rheo.End)) // step 2
	stop()

	rebuilt := d.newShop(t, "v2") // step 3
	expect(t, listOrders(t, rebuilt, "acme"), "[o-0 1200 open o-1 1 paid o-2 2 open]")
	start(t, rebuilt)
	must(t, old.list.Delete(t.Context())) // step 4
	expect(t, request(t, rebuilt, "PUT", "/acme/orders/o-3", `{"cents": 3}`), "201")
	expect(t, strings.Count(request(t, rebuilt, "GET", "/acme/orders", ""), "placed_at"), "4")
	expect(t, len(rheotest.Events(t, rebuilt.receipts, rheo.Filter{})), "1")
}

func TestProgram(t *testing.T) {
	t.Parallel()
	url := testservers.Postgres(t).Database(t)
	out, stop := demotest.Start(t, run, "--database", url, "--listen", "127.0.0.1:0")
	defer stop()
	out.Await(t, "listening on", 1)
	order := regexp.MustCompile(`http://\S+`).FindString(out.String()) + "/acme/orders/o-1"
	for _, target := range []string{order, order + "/payment"} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPut, target, strings.NewReader(`{"cents": 1250}`))
		must(t, err)
		r.Close = true
		answer, err := http.DefaultClient.Do(r)
		must(t, err)
		must(t, answer.Body.Close())
		expect(t, answer.StatusCode/100, "2")
	}
	out.Await(t, "receipt for order o-1 of acme", 1)

	var report strings.Builder
	must(t, run(t.Context(), []string{"--database", url, "--cron"}, &report))
	must(t, run(t.Context(), []string{"--database", url, "--check"}, &report))
	expect(t, report.String(), "invoices: 1 written, 0 failed for good, 0 waiting\nevents checked: 1, no problems\n")
}
