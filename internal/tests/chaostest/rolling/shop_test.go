package rolling

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
)

const (
	customers     = 600
	orderInterval = 40 * time.Millisecond // in each process
	mostBacklog   = 100                   // with more events that nobody has begun, orders pause
	reminderEvery = 3                     // each third order of a customer has a reminder

	// The first order of so many customers fails until the deploy is over. So enough events wait, however slow the machine is.
	failingCustomers = 220
	// Half of the other orders fail for so long.
	failureTime = 5 * time.Second

	orderedGroup   = "billing"
	unorderedGroup = "mail"

	orderType    = "order"
	reminderType = "reminder"
	tickType     = "tick"
)

var errUnpaid = errors.New("the payment has not arrived")

// The stores that the shop can use.
const (
	postgresStore = "postgres"
	mysqlStore    = "mysql"
	sqliteStore   = "sqlite"
	mongoStore    = "mongo"
	redisStore    = "redis"
)

// place says where the shop has its tables and its events.
type place struct {
	Store       string
	Driver, DSN string // MongoDB has no Driver
	Redis       string // the address of the store; empty if the events are beside the tables
}

// isPlainOrder reports whether a customer's order is published with Append although the store has transactions. The
// pattern has Append after AppendTx, AppendTx after Append, and AppendTx after AppendTx.
func isPlainOrder(number int64) bool { return number%3 == 2 }

// fact is the payload of an event. Handlers write it into the table effects.
type fact struct {
	Type     string
	Customer int
	Number   int64 // counts the orders of the customer; for a tick, its time in seconds
}

func (f fact) event() rheo.Event {
	return rheo.Event{ID: fmt.Sprint(f.Type, "/", f.Customer, "/", f.Number), Key: fmt.Sprint(f.Customer), Type: f.Type, Payload: rheo.JSON(f)}
}

// status describes a process and its groups. Each process prints it twice a second.
type status struct {
	Handled     int64         // by this process
	FailedTx    int64         // of its handlers
	LongestTx   time.Duration // in this process, also if it is still open
	TakesOrders bool
	// Failed is the largest number of failed events in one partition. It comes from the group in which that number is lower.
	Failed  int64
	Behind  int64            // events that wait behind their key
	Open    int64            // events that are scheduled or unfinished
	Backlog map[string]int64 // unfinished events that do not wait, by group
}

// customerTable counts each customer's orders. Its reads see only what has been committed.
type customerTable interface {
	readCustomer(ctx context.Context, id int) (customer, error)
	// readLatestCustomer returns the customer of the most recent order in any process.
	readLatestCustomer(ctx context.Context) (customer, error)
	// saveOrder counts the order and calls publish, in one transaction. It does nothing if another process has already
	// saved an order with that number.
	saveOrder(ctx context.Context, order fact, publish publishFunc) error
}

type publishFunc func(ctx context.Context, tx rheo.Tx) error

type customer struct {
	ID     int `bson:"_id"`
	Orders int64
}

// shop is one process of the service.
type shop struct {
	customers       customerTable
	store           rheo.Store
	hasTransactions bool // false if the events are in Redis
	handler         rheo.Handler
	orders          *rheo.Stream

	handled      atomic.Int64
	failedTx     atomic.Int64
	hasBacklog   atomic.Bool
	takesOrders  atomic.Bool
	transactions stopwatch
}

// placeVariable makes the test program a shop. Its value is a place as JSON.
const placeVariable = "RHEO_TEST_SHOP"

// shopMain runs the shop and returns its exit code.
func shopMain() int {
	var at place
	err := json.Unmarshal([]byte(os.Getenv(placeVariable)), &at)
	if err == nil {
		err = runShop(at)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "the shop failed:", err)
		return 1
	}
	return 0
}

// runShop takes orders until its input has a line, and handles events until its input ends. It returns at the first error.
func runShop(p place) error {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	s := new(shop)
	if err := s.open(ctx, p); err != nil {
		return err
	}
	ordering, stopOrders := context.WithCancel(ctx)
	defer stopOrders()
	s.takesOrders.Store(true)
	tasks := []func() error{
		func() error { return s.takeOrders(ordering) },
		func() error { return s.repeatTicks(ordering) },
		func() error { return s.consume(ctx, orderedGroup) },
		func() error { return s.consume(ctx, unorderedGroup) },
		func() error { return s.printStatus(ctx) },
		func() error {
			input := bufio.NewReader(os.Stdin)
			_, _ = input.ReadString('\n')
			stopOrders()
			_, err := io.Copy(io.Discard, input)
			stop()
			return err
		},
	}
	results := make(chan error, len(tasks))
	for _, task := range tasks {
		go func() { results <- task() }()
	}
	for range tasks {
		if err := <-results; err != nil {
			return err // the process ends
		}
	}
	return nil
}

// open does what a service does at each start.
func (s *shop) open(ctx context.Context, p place) error {
	if err := s.openStore(ctx, p); err != nil {
		return err
	}
	var err error
	s.orders, err = rheo.New(s.store, nil).EnsureStream(ctx, "orders", &rheo.StreamConfig{Partitions: 2})
	if err != nil {
		return err
	}
	for group, ordering := range map[string]rheo.Ordering{orderedGroup: rheo.OrderingKey, unorderedGroup: rheo.OrderingNone} {
		config := &rheo.GroupConfig{Ordering: ordering}
		applyVersion(config)
		if _, err := s.orders.EnsureGroup(ctx, group, config); err != nil {
			return err
		}
	}
	return nil
}

func (s *shop) openStore(ctx context.Context, p place) error {
	s.hasTransactions = p.Store != redisStore
	if p.Store == mongoStore {
		return s.openMongo(ctx, p)
	}
	return s.openSQL(ctx, p)
}

func (s *shop) takeOrders(ctx context.Context) error {
	defer s.takesOrders.Store(false)
	for pause(ctx, orderInterval) {
		if s.hasBacklog.Load() {
			continue
		}
		if err := s.takeOrder(context.WithoutCancel(ctx)); err != nil {
			return fmt.Errorf("an order has failed: %w", err)
		}
	}
	return nil
}

// takeOrder publishes a customer's next order only after it has read that the previous one is committed, so the groups
// must receive the orders in the sequence of their numbers.
func (s *shop) takeOrder(ctx context.Context) error {
	defer s.transactions.start()()
	c, err := s.chooseCustomer(ctx)
	if err != nil {
		return err
	}
	order := fact{orderType, c.ID, c.Orders + 1}
	if s.hasTransactions && !isPlainOrder(order.Number) {
		return s.placeInTx(ctx, order)
	}
	return s.placeWithoutTx(ctx, order)
}

// chooseCustomer often returns the latest customer, because an event is most easily overtaken right after its commit,
// by another process.
func (s *shop) chooseCustomer(ctx context.Context) (customer, error) {
	if rand.IntN(2) == 0 {
		return s.customers.readLatestCustomer(ctx)
	}
	return s.customers.readCustomer(ctx, rand.IntN(customers))
}

func (s *shop) placeInTx(ctx context.Context, order fact) error {
	return s.customers.saveOrder(ctx, order, func(ctx context.Context, tx rheo.Tx) error {
		if err := s.orders.AppendTx(ctx, tx, order.event()); err != nil {
			return err
		}
		return s.orders.ScheduleTx(ctx, tx, listReminders(order)...)
	})
}

// placeWithoutTx publishes the order before saving it. If another process is placing the same order, or this one is
// killed in between, the same events are published again, and the store must drop them as duplicates.
func (s *shop) placeWithoutTx(ctx context.Context, order fact) error {
	if _, err := s.orders.Append(ctx, order.event()); err != nil {
		return err
	}
	if _, err := s.orders.Schedule(ctx, listReminders(order)...); err != nil {
		return err
	}
	return s.customers.saveOrder(ctx, order, func(context.Context, rheo.Tx) error { return nil })
}

func listReminders(order fact) []rheo.ScheduledEvent {
	if order.Number%reminderEvery != 0 {
		return nil
	}
	reminder := fact{reminderType, order.Customer, order.Number}
	return []rheo.ScheduledEvent{{At: time.Now().Add(3 * time.Second), Event: reminder.event()}}
}

func (s *shop) repeatTicks(ctx context.Context) error {
	return s.orders.Repeat(ctx, "tick", rheo.Every(time.Second), rheo.Event{Type: tickType, Payload: rheo.JSON(fact{Type: tickType})})
}

func (s *shop) consume(ctx context.Context, group string) error {
	return rheo.NewConsumer(s.orders.Group(group), s.handle, &rheo.ConsumerOptions{Concurrency: 4, LeaseDuration: 5 * time.Second}).Run(ctx)
}

func (s *shop) handle(ctx context.Context, d *rheo.Delivery) error {
	if delay := s.findDelay(d); delay > 0 {
		return rheo.RetryAfter(delay, errUnpaid)
	}
	defer s.transactions.start()()
	if err := s.handler(ctx, d); err != nil {
		if s.hasTransactions { // an inbox rolls back on purpose, if a process was killed between the commit and the acknowledgement
			s.failedTx.Add(1)
		}
		return err
	}
	s.handled.Add(1)
	return nil
}

// findDelay returns how long an event must wait, if it is meant to fail now.
func (s *shop) findDelay(d *rheo.Delivery) time.Duration {
	var f fact
	if json.Unmarshal(d.Payload, &f) != nil || f.Type != orderType {
		return 0
	}
	switch {
	case f.Customer < failingCustomers && f.Number == 1 && s.takesOrders.Load():
		return 3 * failureTime
	case crc32.ChecksumIEEE([]byte(d.ID))%2 == 0:
		return failureTime - time.Since(d.Timestamp)
	}
	return 0
}

// withTickTime gives a tick its number, which the payload of a repeated event can't carry.
func (f fact) withTickTime(d *rheo.Delivery) fact {
	if f.Type == tickType {
		f.Number = d.Timestamp.Unix()
	}
	return f
}

func (s *shop) printStatus(ctx context.Context) error {
	for pause(ctx, 500*time.Millisecond) {
		now, err := s.readStatus(context.WithoutCancel(ctx))
		if err != nil {
			return err
		}
		s.hasBacklog.Store(max(now.Backlog[orderedGroup], now.Backlog[unorderedGroup]) > mostBacklog)
		if err := json.NewEncoder(os.Stdout).Encode(now); err != nil {
			return err
		}
	}
	return nil
}

func (s *shop) readStatus(ctx context.Context) (status, error) {
	now := status{
		Handled: s.handled.Load(), FailedTx: s.failedTx.Load(), LongestTx: s.transactions.readLongest(), TakesOrders: s.takesOrders.Load(),
	}
	scheduled, err := s.orders.ScheduleInfo(ctx)
	if err != nil {
		return now, err
	}
	groups, err := s.orders.Groups(ctx)
	now.Open = scheduled.Waiting
	now.Backlog = make(map[string]int64)
	for i, group := range groups {
		var failed int64
		for _, p := range group.Partitions {
			failed = max(failed, p.Retrying-p.Behind)
		}
		if i == 0 || failed < now.Failed {
			now.Failed = failed
		}
		now.Behind += group.Behind
		now.Open += group.Unfinished
		now.Backlog[group.Name] = group.Unfinished - group.Retrying
	}
	return now, err
}

// pause reports whether the time has passed before ctx has ended.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// stopwatch finds the longest of several things that happen at the same time.
type stopwatch struct {
	mu      sync.Mutex
	running map[*time.Time]bool // by their start
	longest time.Duration
}

func (w *stopwatch) start() (stop func()) {
	began := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.running == nil {
		w.running = make(map[*time.Time]bool)
	}
	w.running[&began] = true
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.running, &began)
		w.longest = max(w.longest, time.Since(began))
	}
}

func (w *stopwatch) readLongest() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	longest := w.longest
	for began := range w.running {
		longest = max(longest, time.Since(*began))
	}
	return longest
}
