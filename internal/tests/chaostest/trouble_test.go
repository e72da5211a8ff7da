package chaostest_test

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

var measureFlag = flag.Duration("trouble", 0, "let each trouble last so long, use the default options, and print the seconds back to work")

func startPrimary(t *testing.T, kind string) *primary {
	t.Helper()
	switch kind {
	case postgresStore:
		return startPostgres(t)
	case mysqlStore:
		return startMariaDB(t)
	case redisStore:
		return startRedis(t)
	case mongoStore:
		return startMongo(t)
	}
	return startLocal(t, kind)
}

// TestTroublePasses puts each store into each situation that it can have. The consumer must log once, Health must fail with the
// reason, and work must go on afterwards.
func TestTroublePasses(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	var seconds sync.Map // the names of store and situation → time.Duration
	runSideBySide(t, durableStores, func(t *testing.T, kind string) {
		t.Helper()
		server := startPrimary(t, kind)
		for _, s := range situations {
			if _, has := server.troubles[s]; has || s == silentPeer && server.address != "" || s == nameMoves && server.demote != nil {
				t.Run(s.name, func(t *testing.T) { seconds.Store(kind+s.name, playSituation(t, kind, server, s)) })
			}
		}
	})
	if *measureFlag > 0 {
		printSeconds(&seconds)
	}
}

func printSeconds(seconds *sync.Map) {
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "seconds back to work\t"+strings.Join(durableStores, "\t"))
	for _, s := range situations {
		fmt.Fprint(table, s.name)
		for _, kind := range durableStores {
			if d, ok := seconds.Load(kind + s.name); ok {
				fmt.Fprintf(table, "\t%.1f", d.(time.Duration).Seconds())
			} else {
				fmt.Fprint(table, "\t-")
			}
		}
		fmt.Fprintln(table)
	}
	_ = table.Flush()
}

// playSituation returns the time from the end of the trouble until the service has appended a new event, and has handled it.
func playSituation(t *testing.T, kind string, server *primary, s *situation) time.Duration {
	t.Helper()
	var name *testservers.Proxy
	place := server.place("")
	if server.address != "" {
		name = testservers.NewProxy(t, server.address)
		place = server.place(name.Address())
	}
	app := startService(t, kind, place, strings.ReplaceAll(s.name, " ", "-"))
	trouble := findTrouble(server, name, s)
	app.publishAndWait("before")
	app.waitUntilIdle()
	if s.needsWork {
		app.publishAndWait(heldEvent)
	}
	trouble.begin()
	began, end := time.Now(), sync.OnceFunc(trouble.end)
	defer end() // for the next situation, if this one fails
	if trouble.forNewConns {
		name.Cut()
	}
	close(app.release)
	switch {
	case trouble.reason != "":
		reason := regexp.MustCompile(trouble.reason)
		app.waitUntil("Health fails with "+trouble.reason, func() bool { return reason.MatchString(fmt.Sprint(app.consumer.Health().Err)) })
	case s.needsWork:
		app.waitUntilIdle()
	default:
		app.publishAndWait("during")
	}
	<-time.After(*measureFlag - time.Since(began))
	end()
	ended := time.Now()
	app.publishAndWait("after")
	took := time.Since(ended)
	app.waitUntil("Health is fine", func() bool { return app.consumer.Health().Err == nil })
	if s == nameMoves {
		app.waitUntil("no connection leads to the former primary", func() bool { return name.CountConns(server.address) == 0 })
	}
	if log := app.log.String(); strings.Count(log, "\n") > 1 || trouble.reason != "" && log == "" {
		t.Errorf("want one warning, got:\n%s", log)
	}
	return took
}

// findTrouble also knows the situations that happen between the service and its server.
func findTrouble(server *primary, name *testservers.Proxy, s *situation) trouble {
	switch s {
	case silentPeer:
		return trouble{begin: name.Silence, end: name.EndSilence, reason: anyTimeout + "|" + anyNetwork}
	case nameMoves:
		next := server.startReplica(server.address)
		return trouble{
			begin:  func() { next.catchUp(); next.promote(); server.demote() },
			end:    func() { name.MoveTo(next.address) },
			reason: server.troubles[readOnly].reason,
		}
	}
	return server.troubles[s]
}

// heldEvent stays in its handler until the trouble has begun.
const heldEvent = "held"

// service appends events and handles them.
type service struct {
	t        *testing.T
	stream   *rheo.Stream
	consumer *rheo.Consumer
	log      lockedText // has the warnings and errors
	handled  sync.Map   // by ID
	release  chan struct{}
	ended    chan error // receives the result of Run
}

// openClient returns a client of a store that is closed with the test.
func openClient(t *testing.T, kind, place string, poll time.Duration, log *lockedText) *rheo.Client {
	t.Helper()
	s := mustConnect(t, address{kind: kind, place: place, poll: poll}).store
	noError(t, ensureSchema(t.Context(), s))
	return rheo.New(s, &rheo.Options{Logger: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))})
}

func startService(t *testing.T, kind, place, stream string) *service {
	t.Helper()
	s := &service{t: t, release: make(chan struct{}), ended: make(chan error, 1)}
	poll := 100 * time.Millisecond
	if *measureFlag > 0 {
		poll = 0
	}
	var err error
	s.stream, err = openClient(t, kind, place, poll, &s.log).EnsureStream(t.Context(), stream, nil)
	noError(t, err)
	group, err := s.stream.EnsureGroup(t.Context(), "billing", nil)
	noError(t, err)
	s.consumer = rheo.NewConsumer(group, s.handle, nil)
	var running sync.WaitGroup
	running.Go(func() { s.ended <- s.consumer.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return s
}

func (s *service) handle(ctx context.Context, d *rheo.Delivery) error {
	s.handled.Store(d.ID, true)
	if d.ID == heldEvent {
		select {
		case <-s.release:
		case <-ctx.Done():
		}
	}
	return nil
}

// publishAndWait appends an event as the guide advises, and waits until its handler was called.
func (s *service) publishAndWait(id string) {
	s.t.Helper()
	s.waitUntil("the event "+id+" is appended", func() bool {
		ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
		defer cancel()
		_, err := s.stream.Append(ctx, rheo.Event{ID: id})
		return err == nil
	})
	s.waitUntil("the event "+id+" is handled", func() bool { _, ok := s.handled.Load(id); return ok })
}

func (s *service) waitUntilIdle() {
	s.t.Helper()
	s.waitUntil("all events are finished", func() bool {
		info, err := s.stream.Group("billing").Info(s.t.Context())
		return err == nil && info.Unfinished == 0 && s.consumer.Health().InFlight == 0
	})
}

// waitUntil also fails if Run returns.
func (s *service) waitUntil(what string, isDone func() bool) {
	s.t.Helper()
	if !await.Poll(patience, func() bool { return len(s.ended) > 0 || isDone() }) {
		s.t.Fatalf("waited in vain until %s; Health: %v; the log:\n%s", what, s.consumer.Health().Err, s.log.String())
	}
	if len(s.ended) > 0 {
		s.t.Fatalf("Run has returned: %v", <-s.ended)
	}
}

// patience is how long a test waits for something that always happens, so only a failing test uses it up.
const patience = 90 * time.Second

// pause returns false if ctx is cancelled first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// lockedText is a log that a test can read while it is written.
type lockedText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lockedText) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *lockedText) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}
