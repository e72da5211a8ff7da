package programtest_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

var customers = []string{"alice", "bob"}

// shop is one case: a program on a database, with its own streams and orders.
type shop struct {
	*database
	t       *testing.T
	id      string // starts the names of the case's streams, orders and items
	program program
	tenant  *database // a second database with invoices, or nil

	// A trouble sets these fields before it starts a process.
	timeout        time.Duration // for each deadline that a program sets
	processOptions rheo.ConsumerOptions
	onCharge       func(ctx context.Context) error
	onReserve      func(ctx context.Context, exec execFunc) error
	forbidsWarning bool

	background sync.WaitGroup // for goroutines that outlive their handler
	views      sync.Map       // the IDs of the carts whose views have been handled
	log        logBuffer
	processes  []*process
	placed     []order
}

func newName() string { return strings.ToLower(rand.Text()[:12]) }

// newShop chooses limits that a slow machine cannot reach, so that only a trouble can make an attempt fail.
func newShop(t *testing.T, d *database, p program) *shop {
	t.Helper()
	s := &shop{
		database: d, t: t, id: newName(), program: p,
		timeout:        time.Hour,
		processOptions: rheo.ConsumerOptions{Concurrency: 2, LeaseDuration: time.Minute},
		onCharge:       func(context.Context) error { return nil },
		onReserve:      func(context.Context, execFunc) error { return nil },
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("Rheo's log:\n%s", s.log.String())
		}
	})
	if p.setUp != nil {
		p.setUp(s)
	}
	return s
}

// charge calls the payment service, which is where most troubles strike.
func (s *shop) charge(ctx context.Context) error {
	const latency = 5 * time.Millisecond
	if err := pause(ctx, latency); err != nil {
		return err
	}
	return s.onCharge(ctx)
}

// start starts a process of the given version of the program.
func (s *shop) start(version int) *process {
	s.t.Helper()
	p := s.prepare(version)
	p.consume()
	return p
}

// prepare returns a process that can place orders, but doesn't consume yet. Only version 2 handles viewed carts.
func (s *shop) prepare(version int) *process {
	t := s.t
	t.Helper()
	p := &process{shop: s, name: fmt.Sprint(s.id, "-", len(s.processes)+1), options: s.processOptions, version: version}
	store := s.newStore()
	t.Cleanup(func() { must(t, store.Close()) })
	logger := slog.New(slog.NewTextHandler(&s.log, nil)).With("version", version)
	client := rheo.New(store, &rheo.Options{Logger: logger, ProcessName: p.name, Build: fmt.Sprint("v", version)})
	var err error
	p.orders, err = client.EnsureStream(t.Context(), s.id+"-orders", nil)
	must(t, err)
	p.notices, err = client.EnsureStream(t.Context(), s.id+"-notices", nil)
	must(t, err)
	p.group, err = p.orders.EnsureGroup(t.Context(), "billing", p.groupConfig(version))
	must(t, err)
	p.stop = func() {}
	t.Cleanup(s.stopAll)
	s.processes = append(s.processes, p)
	return p
}

func (s *shop) stopAll() {
	for _, p := range s.processes {
		p.stop()
	}
	s.background.Wait()
}

func (s *shop) newestProcess() *process { return s.processes[len(s.processes)-1] }

// placeOrders places the given number of orders for each customer.
func (s *shop) placeOrders(each int) {
	s.t.Helper()
	for range each {
		for _, customer := range customers {
			o := order{ID: fmt.Sprint(s.id, "-", len(s.placed)+1), Customer: customer, Total: 12}
			must(s.t, s.newestProcess().place(s.t.Context(), o))
			s.placed = append(s.placed, o)
		}
	}
}

func (s *shop) readGroup() rheo.GroupInfo {
	s.t.Helper()
	info, err := s.newestProcess().group.Info(s.t.Context())
	must(s.t, err)
	return info
}

// countInvoices returns the number of invoices by order ID.
func (s *shop) countInvoices() map[string]int {
	s.t.Helper()
	invoices, err := s.readInvoices(s.t.Context(), s.id)
	must(s.t, err)
	if s.tenant != nil {
		more, err := s.tenant.readInvoices(s.t.Context(), s.id)
		must(s.t, err)
		invoices = append(invoices, more...)
	}
	counts := make(map[string]int)
	for _, invoice := range invoices {
		counts[invoice.ID]++
	}
	return counts
}

// countNotices returns the number of notices by order ID.
func (s *shop) countNotices() map[string]int {
	s.t.Helper()
	counts := make(map[string]int)
	for e, err := range s.newestProcess().notices.Query(s.t.Context(), rheo.Filter{Types: []string{noticeType}}, nil) {
		must(s.t, err)
		counts[e.Key]++
	}
	return counts
}

// awaitIdle ends the test unless every order gets an invoice, and every event is finished without a dead letter.
func (s *shop) awaitIdle() {
	s.t.Helper()
	var billed int
	var info rheo.GroupInfo
	isIdle := poll(s.t, func() bool {
		billed = len(s.countInvoices())
		info = s.readGroup()
		return info.DeadLetters > 0 || billed == len(s.placed) && info.Unfinished == 0
	})
	for letter, err := range s.newestProcess().group.DeadLetters(s.t.Context(), rheo.Filter{}) {
		must(s.t, err)
		s.t.Fatalf("an event of type %s has become a dead letter: %s", letter.Type, letter.Reason)
	}
	if !isIdle || info.DeadLetters > 0 {
		s.t.Fatalf("%d of %d orders are billed, and %d events are unfinished; the group's filter has the types %v",
			billed, len(s.placed), info.Unfinished, info.Config.Filter.Types)
	}
}

// check is the same for every program and every trouble.
func (s *shop) check() {
	s.t.Helper()
	s.awaitIdle()
	s.stopAll()
	s.checkEffect("invoice", s.countInvoices(), cmp.Or(s.program.invoices, exactlyOnce))
	s.checkEffect("notice", s.countNotices(), cmp.Or(s.program.notices, never))
	log := s.log.String()
	if s.forbidsWarning && (strings.Contains(log, "level=WARN") || strings.Contains(log, "level=ERROR")) {
		s.t.Error("Rheo logged a warning although there was no trouble")
	}
}

func (s *shop) checkEffect(effect string, counts map[string]int, want guarantee) {
	s.t.Helper()
	for _, o := range s.placed {
		if !want.allows(counts[o.ID]) {
			s.t.Errorf("the %s of order %s was stored %d times, want %s", effect, o.ID, counts[o.ID], want)
		}
	}
}

// logBuffer collects the logs of a shop's processes.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(line []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(line)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}
