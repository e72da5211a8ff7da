//go:build unix

package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// shop is a service on a real store, in which a test causes trouble and then plays the operator. Healthy orders arrive
// all the time, and the test fails unless the service has handled every one of them in the end.
type shop struct {
	t      *testing.T
	url    string
	store  rheo.Store
	orders *rheo.Stream

	// A process that starts uses these settings.
	groupName string
	config    rheo.GroupConfig
	options   rheo.ConsumerOptions

	stops   map[string]func() // by process name
	started int

	mu      sync.Mutex
	fault   rheo.Handler   // runs before the handler, and may be nil
	handled []string       // the IDs of the successful calls, in order
	healthy []string       // the IDs of the healthy orders
	calls   map[string]int // by ID, whatever the result
}

const (
	placed   = "order.placed"
	reminder = "order.reminder"
	acme     = "acme" // the customer who has trouble
)

// shopStores keep a group's progress in three different ways: in a ledger, in rows, and in Redis's pending lists.
var shopStores = []string{"sqlite", "postgres", "redis"}

// playInShop creates the stream orders, calls play, and checks that no healthy order is left behind. PostgreSQL is left
// to the long tier, as in onEach.
func playInShop(t *testing.T, kind string, play func(*shop)) {
	t.Helper()
	switch kind {
	case "redis":
		tier.Ordinary(t)
	case "postgres":
		tier.Long(t)
	}
	s := &shop{t: t, url: newStores[kind](t), groupName: "billing", stops: map[string]func(){}, calls: map[string]int{}}
	s.options.StopTimeout = time.Millisecond
	s.rheo("stream", "create", "orders", "--partitions", "2")
	conn, err := (&app{stores: storeKinds, stderr: io.Discard}).connect(t.Context(), s.url, using)
	must(t, err)
	defer func() { must(t, conn.close()) }()
	s.store = conn.store
	s.orders = s.newClient("producer").Stream("orders")
	defer s.stopAll()

	done := make(chan struct{})
	var producer sync.WaitGroup
	stopProducer := sync.OnceFunc(func() {
		close(done)
		producer.Wait()
	})
	defer stopProducer()
	producer.Go(func() { s.produce(done) })
	play(s)
	stopProducer()
	s.awaitFlow()
	s.awaitHandled(s.healthy...)
}

func (s *shop) produce(done <-chan struct{}) {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			s.placeHealthy()
		case <-done:
			return
		}
	}
}

func (s *shop) placeHealthy() (id string) {
	s.mu.Lock()
	id = fmt.Sprint("healthy-", len(s.healthy))
	s.healthy = append(s.healthy, id)
	s.mu.Unlock()
	if _, err := s.orders.Append(s.t.Context(), rheo.Event{ID: id, Key: id, Type: placed}); err != nil {
		s.t.Error(err)
	}
	return id
}

// awaitFlow waits until the service has handled a new healthy order.
func (s *shop) awaitFlow() {
	s.t.Helper()
	s.awaitHandled(s.placeHealthy())
}

// add appends the events NAME-1 to NAME-n, and returns their IDs.
func (s *shop) add(name string, n int, key, eventType string) (ids []string) {
	s.t.Helper()
	events := make([]rheo.Event, n)
	for i := range events {
		events[i] = rheo.Event{ID: fmt.Sprint(name, "-", i+1), Key: key, Type: eventType}
		ids = append(ids, events[i].ID)
	}
	_, err := s.orders.Append(s.t.Context(), events...)
	must(s.t, err)
	return ids
}

// schedule schedules an event for tomorrow.
func (s *shop) schedule(id, key, eventType string) {
	s.t.Helper()
	event := rheo.Event{ID: id, Key: key, Type: eventType}
	_, err := s.orders.Schedule(s.t.Context(), rheo.ScheduledEvent{Event: event, At: time.Now().Add(day)})
	must(s.t, err)
}

func (s *shop) newClient(process string) *rheo.Client {
	return rheo.New(s.store, &rheo.Options{ProcessName: process, Logger: slog.New(slog.DiscardHandler)})
}

// ensureGroup does what a process does before it consumes.
func (s *shop) ensureGroup(process string) *rheo.Group {
	s.t.Helper()
	config := s.config
	config.Ordering = cmp.Or(config.Ordering, rheo.OrderingNone)
	group, err := s.newClient(process).Stream("orders").EnsureGroup(s.t.Context(), s.groupName, &config)
	must(s.t, err)
	return group
}

// start starts a process, and returns its name.
func (s *shop) start() string {
	s.t.Helper()
	return s.startWith(s.handle)
}

func (s *shop) startWith(handler rheo.Handler) (process string) {
	s.t.Helper()
	s.started++
	process = fmt.Sprint("worker-", s.started)
	consumer := rheo.NewConsumer(s.ensureGroup(process), handler, &s.options)
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := consumer.Run(ctx); err != nil {
			s.t.Errorf("%s: %v", process, err)
		}
	})
	s.stops[process] = func() {
		cancel()
		running.Wait()
	}
	return process
}

func (s *shop) stopAll() {
	for _, stop := range s.stops {
		stop()
	}
}

func (s *shop) restart() {
	s.t.Helper()
	s.stopAll()
	s.start()
}

func (s *shop) handle(ctx context.Context, d *rheo.Delivery) error {
	s.mu.Lock()
	fault := s.fault
	s.calls[d.ID]++
	s.mu.Unlock()
	if fault != nil {
		if err := fault(ctx, d); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handled = append(s.handled, d.ID)
	return nil
}

// setFault makes the handler call fault first, for the events whose IDs start with prefix.
func (s *shop) setFault(prefix string, fault rheo.Handler) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = func(ctx context.Context, d *rheo.Delivery) error {
		if !strings.HasPrefix(d.ID, prefix) {
			return nil
		}
		return fault(ctx, d)
	}
}

func (s *shop) fail(prefix string, err error) {
	s.setFault(prefix, func(context.Context, *rheo.Delivery) error { return err })
}

func (s *shop) fixHandler() { s.fail("", nil) }

// hang makes handlers wait until their context is cancelled, or until the result is called.
func (s *shop) hang(prefix string) (release func()) {
	released := make(chan struct{})
	s.setFault(prefix, func(ctx context.Context, _ *rheo.Delivery) error {
		select {
		case <-released:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	return sync.OnceFunc(func() { close(released) })
}

// startBusy starts a process whose handlers are all busy, so that the group reaches no further event until the result is
// called.
func (s *shop) startBusy() (release func()) {
	s.t.Helper()
	s.options.Concurrency = 1
	s.options.MaxInFlight = 1
	release = s.hang("")
	s.add("slow", 1, "slow", placed)
	s.start()
	s.await("the handler is busy", func() bool { return s.countCalls("") > 0 })
	s.options.Concurrency = 0
	s.options.MaxInFlight = 0
	return release
}

func (s *shop) countCalls(prefix string) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, calls := range s.calls {
		if strings.HasPrefix(id, prefix) {
			n += calls
		}
	}
	return n
}

func (s *shop) listHandled(prefix string) (ids []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range s.handled {
		if strings.HasPrefix(id, prefix) {
			ids = append(ids, id)
		}
	}
	return ids
}

func (s *shop) info() rheo.GroupInfo {
	s.t.Helper()
	info, err := s.orders.Group(s.groupName).Info(s.t.Context())
	must(s.t, err)
	return info
}

// shopPatience is long enough for a busy machine, and far shorter than the delays that the remedies must end.
const shopPatience = 2 * time.Minute

func (s *shop) await(description string, isTrue func() bool) {
	s.t.Helper()
	if !await.Poll(shopPatience, isTrue) {
		s.t.Fatalf("gave up waiting until %s\n%s", description, s.rheo("group", "info", "orders", s.groupName))
	}
}

func (s *shop) awaitHandled(ids ...string) {
	s.t.Helper()
	s.await(fmt.Sprintf("%d events are handled, from %s on", len(ids), ids[0]), func() bool {
		missing := make(map[string]bool)
		for _, id := range ids {
			missing[id] = true
		}
		for _, id := range s.listHandled("") {
			delete(missing, id)
		}
		return len(missing) == 0
	})
}

func (s *shop) awaitDeadLetters(n int64) {
	s.t.Helper()
	s.await(fmt.Sprintf("there are %d dead letters", n), func() bool { return s.info().DeadLetters == n })
}

// awaitRetries waits until the store has recorded a failure for n events.
func (s *shop) awaitRetries(n int) {
	s.t.Helper()
	s.await(fmt.Sprintf("%d events wait for a retry", n), func() bool {
		pending, err := rheo.Collect(s.orders.Group(s.groupName).Pending(s.t.Context()))
		must(s.t, err)
		failed := 0
		for i := range pending {
			if waitsForRetry(&pending[i]) {
				failed++
			}
		}
		return failed == n
	})
}

// checkNeverRun lets the group catch up, and checks that no handler was called for an event whose ID starts with prefix.
func (s *shop) checkNeverRun(prefix string) {
	s.t.Helper()
	s.rheo("wait", "orders", s.groupName)
	if n := s.countCalls(prefix); n > 0 {
		s.t.Errorf("the handler was called %d times for the events %s…", n, prefix)
	}
}

// rheo runs a command that must succeed, for an operator who answers yes. It returns stdout and stderr together.
func (s *shop) rheo(args ...string) string {
	s.t.Helper()
	return s.expectExit(exitDone, args...)
}

func (s *shop) expectExit(want int, args ...string) string {
	s.t.Helper()
	var output strings.Builder
	both := &sharedWriter{w: &output}
	a := &app{
		stdin: strings.NewReader("y\n"), canAsk: true, stdout: both, stderr: both, stores: maps.Clone(storeKinds), logLevel: slog.LevelWarn,
		sample: new(time.Duration), // don't spend seconds on measuring rates
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), shopPatience)
	defer cancel()
	code := a.run(ctx, append([]string{"--store", s.url}, args...))
	text := strings.ReplaceAll(output.String(), "--store "+quoteWord(a.hidePasswords(s.url))+" ", "")
	s.t.Logf("$ rheo %s\n%s", strings.Join(args, " "), text)
	if code != want && args[0] != "doctor" { // the doctor objects to the test servers' settings
		s.t.Fatalf("the command has exited with %d, want %d", code, want)
	}
	return text
}

// paste runs a command line, which bash splits into words.
func (s *shop) paste(line string) string {
	s.t.Helper()
	words, err := exec.CommandContext(s.t.Context(), "bash", "-c", `rheo() { printf '%s\0' "$@"; }; `+line).Output()
	must(s.t, err)
	return s.rheo(strings.Split(strings.TrimSuffix(string(words), "\x00"), "\x00")...)
}

// listAdvised returns the commands that an output suggests on lines of their own, and fails unless there are n.
func (s *shop) listAdvised(output string, n int) (lines []string) {
	s.t.Helper()
	for _, match := range regexp.MustCompile(`(?m)^ +(rheo .*)$`).FindAllStringSubmatch(output, -1) {
		lines = append(lines, match[1])
	}
	if len(lines) != n {
		s.t.Fatalf("the output suggests %q, want %d commands", lines, n)
	}
	return lines
}
