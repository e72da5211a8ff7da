package chaostest_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// The campaigns check that everything is right in the end, so they miss a healthy party that stands still while another one
// is in trouble. TestBystanders keeps each disturbance in place until every bystander has completed its work. The trouble is
// always in partition 0 of the group billing.

// bystander is a party that has nothing to do with the trouble.
type bystander struct {
	name string
	work func(*shop, context.Context) error
}

var (
	otherKey       = &bystander{"another key", (*shop).useOtherKey}
	otherPartition = &bystander{"another partition", (*shop).useOtherPartition}
	otherGroup     = &bystander{"another group", (*shop).useOtherGroup}
	otherStream    = &bystander{"another stream", (*shop).useOtherStream}
	otherStore     = &bystander{"another store", (*shop).useTwins}
	newProcess     = &bystander{"a starting process", (*shop).startProcess}
	ownWrites      = &bystander{"the application's writes", (*shop).writeOwnData}

	bystanders = []*bystander{otherKey, otherPartition, otherGroup, otherStream, otherStore, newProcess, ownWrites}
)

// waits lists, by store, the bystanders that have to wait. The store's guide must mention each of them.
type waits map[string][]*bystander

var (
	sharedStores = []string{postgresStore, mysqlStore, redisStore, mongoStore, sqliteStore}
	txStores     = []string{postgresStore, mysqlStore, mongoStore, sqliteStore}
	// SQLite has a single writer, so everybody waits for an open transaction.
	txServers = []string{postgresStore, mysqlStore, mongoStore}

	byKey       = rheo.GroupConfig{Ordering: rheo.OrderingKey}
	onlyHealthy = rheo.GroupConfig{Ordering: rheo.OrderingNone, Filter: rheo.Filter{Types: []string{healthy}}}
	twoPerKey   = rheo.GroupConfig{MaxPerKey: 2}
	oneAtOnce   = rheo.GroupConfig{MaxConcurrent: 1}
	lowRate     = rheo.GroupConfig{Rate: rheo.Rate{Events: 10, Per: time.Second}}
)

var disturbances = []struct {
	name    string
	begin   func(*shop) // starts billing's consumer, and returns once the trouble is in place
	billing rheo.GroupConfig
	stores  []string
	except  waits
}{
	{"a master is down", killMaster, byKey, []string{redisCluster}, waits{redisCluster: {otherKey, newProcess}}},
	{"stores with the same names are busy", keepTwinsBusy, onlyHealthy, sharedStores, nil},
	{"a process is broken", breakProcess, byKey, sharedStores, nil},
	{"a process is broken under a rate", breakProcess, lowRate, sharedStores, nil},
	{"a process is broken under MaxConcurrent", breakProcess, oneAtOnce, sharedStores, nil},
	{"tenants import under MaxPerKey", importTenants, twoPerKey, durableStores, nil},
	{"tenants import in order", importTenants, byKey, durableStores, nil},
	{"transactions work through a backlog", importInTransactions, byKey, txStores, nil},
	{"a transaction hangs after AppendTx", hangAfterAppend, byKey, txServers, nil},
	{"a transaction hangs after AckTx", hangAfterAck, byKey, txServers, nil},
	{"a commit is lost after AckTx", loseCommit, byKey, txServers, nil},
	{"a repair is slow", delayRepair, byKey, txServers, waits{mysqlStore: {otherKey, otherPartition}}},
}

func TestBystanders(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	tier.NoRerun(t)
	runSideBySide(t, append([]string{redisCluster}, durableStores...), func(t *testing.T, name string) {
		t.Helper()
		server := newSharedServer(t, name)
		for number, d := range disturbances {
			if !slices.Contains(d.stores, name) {
				continue
			}
			t.Run(d.name, func(t *testing.T) {
				// Outside the long tier, each disturbance strikes one store, and an open transaction strikes every store.
				if name != d.stores[number%len(d.stores)] && !strings.HasPrefix(d.name, "a transaction hangs") {
					tier.Long(t)
				}
				s := openShop(t, server, number, d.billing)
				d.begin(s)
				s.checkBystanders(slices.Concat(d.except[name], server.lacks))
			})
		}
	})
}

func (s *shop) checkBystanders(except []*bystander) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*patience) // in case a ping hangs
	defer cancel()
	control := mustConnect(s.t, s.server.address)
	s.start(func(context.Context) {
		waitInRoundTrips(ctx, control.store)
		cancel()
	})
	var working sync.WaitGroup
	for _, b := range bystanders {
		if slices.Contains(except, b) {
			continue
		}
		working.Go(func() {
			for round := range s.rounds {
				if err := b.work(s, ctx); err != nil {
					s.t.Errorf("%s completed %d of %d rounds: %v", b.name, round, s.rounds, err)
					return
				}
			}
		})
	}
	working.Wait()
}

// waitInRoundTrips waits for patience, or for the time of 9,000 pings if that is longer. Twenty starts of a process make up
// to 1,600 round trips in a row, so a fixed deadline would take a busy machine for a bystander that has to wait.
func waitInRoundTrips(ctx context.Context, s rheo.Store) {
	const (
		interval         = 100 * time.Millisecond
		pingsPerInterval = 10
	)
	for range patience / interval {
		start := time.Now()
		if server, ok := s.(interface{ Ping(context.Context) error }); ok {
			_ = server.Ping(ctx) // a failed ping counts too
		}
		ping := time.Since(start)
		if !pause(ctx, max(interval, pingsPerInterval*ping)-ping) {
			return
		}
	}
}

// killMaster makes partition 0 unreachable while one of its events is in flight.
func killMaster(s *shop) {
	killed := make(chan struct{})
	s.startTrouble(1, 1, func(context.Context, *rheo.Delivery) error {
		<-killed
		return nil
	})
	defer close(killed)
	for _, master := range s.server.masters {
		if redisAdmin(s.t, master)("KEYS *{"+s.invoices.Name()+":0}*") != "[]" {
			master.Kill(s.t)
		}
	}
	if _, err := s.invoices.AppendTo(s.t.Context(), 0, rheo.Event{}); err == nil {
		s.t.Fatal("partition 0 is still reachable")
	}
	s.nearest = 1
}

// keepTwinsBusy publishes steadily in all stores, because processes share the work on a busy stream through notifications.
// The groups filter these events out, so that no backlog builds up on a slow machine.
func keepTwinsBusy(s *shop) {
	s.rounds = 20 // any gap in the traffic lets a starved store catch up once
	s.serveBilling(s.invoices.handle)
	var published atomic.Int64
	for _, f := range append([]*feed{s.invoices}, s.twins...) {
		key := s.findKey("steady", 0)
		s.repeat(func(ctx context.Context) {
			if f.publish(ctx, rheo.Event{Key: key, Type: troubleType}) == nil {
				published.Add(1)
			}
		})
	}
	await.Within(s.t, patience, "the streams are busy", func() bool { return published.Load() > 30*int64(1+len(s.twins)) })
}

// breakProcess gives a head start to a process whose calls all fail.
func breakProcess(s *shop) {
	var failures atomic.Int64
	s.appendTrouble(5, 1)
	s.consume(s.openFeed(mustConnect(s.t, s.server.address), s.invoices.Name()), billing, func(context.Context, *rheo.Delivery) error {
		failures.Add(1)
		return errors.New("no route to the card service")
	})
	await.Within(s.t, patience, "the process has failed repeatedly", func() bool { return failures.Load() >= 5 })
	s.serveBilling(s.invoices.handle)
}

// The handlers of both imports are slow enough for their backlogs to outlast the bystanders' patience on any machine.

// importTenants has more tenants than handlers, so that only round-robin fetches reach another key. A consumer makes them
// if it handles at most four events in the time of one fetch. The ten handlers manage two, however slow the store is.
func importTenants(s *shop) {
	s.startTrouble(12, 1000, func(ctx context.Context, _ *rheo.Delivery) error {
		pause(ctx, max(100*time.Millisecond, 5*s.fetches.average()))
		return nil
	})
}

func importInTransactions(s *shop) {
	s.startTrouble(2, 2000, s.invoices.conn.handleInTx(func(ctx context.Context, tx transaction, _ *rheo.Delivery) error {
		err := tx.write(ctx, effect{})
		pause(ctx, 50*time.Millisecond)
		return err
	}))
}

// startTrouble appends the events of a disturbance, and waits until billing is handling them.
func (s *shop) startTrouble(keys, eventsPerKey int, handle rheo.Handler) {
	s.appendTrouble(keys, eventsPerKey)
	var calls atomic.Int64
	s.serveBilling(func(ctx context.Context, d *rheo.Delivery) error {
		calls.Add(1)
		return handle(ctx, d)
	})
	await.Within(s.t, patience, "the handlers have started", func() bool { return calls.Load() >= int64(keys) })
}

func hangAfterAppend(s *shop) {
	s.serveBilling(s.invoices.handle)
	event := rheo.Event{Key: s.findKey(troubleType, 0)}
	noError(s.t, s.leaveOpen(func(ctx context.Context, tx rheo.Tx) error { return s.invoices.AppendTx(ctx, tx, event) }))
}

// hangAfterAck keeps the handler running, so that the consumer renews the locked lease.
func hangAfterAck(s *shop) {
	s.abandonAck(func() { <-s.t.Context().Done() })
}

// loseCommit fails the handler while the server keeps its transaction open, so that the consumer retries the locked lease.
func loseCommit(s *shop) { s.abandonAck(func() {}) }

// abandonAck acknowledges an event in a transaction that never commits, and returns when the original lease is over.
func (s *shop) abandonAck(beforeFailing func()) {
	s.rounds = 20 // a call that waits for the lock lets others through whenever it times out
	var expiresAt atomic.Pointer[time.Time]
	s.startTrouble(1, 1, func(ctx context.Context, d *rheo.Delivery) error {
		if expiresAt.Load() != nil {
			return s.invoices.handle(ctx, d)
		}
		if err := s.leaveOpen(func(ctx context.Context, tx rheo.Tx) error { return rheo.AckTx(ctx, tx, d) }); err != nil {
			return err
		}
		expiresAt.Store(new(d.Lease.ExpiresAt))
		beforeFailing()
		return errors.New("connection reset by peer")
	})
	await.Within(s.t, patience, "the lease is over", func() bool { return expiresAt.Load() != nil && time.Now().After(*expiresAt.Load()) })
}

// delayRepair keeps replaying an event whose transaction hangs. On MySQL, the first replay waits for that transaction.
func delayRepair(s *shop) {
	hangAfterAck(s)
	operator := mustConnect(s.t, s.server.address)
	group := rheo.New(operator.store, nil).Stream(s.invoices.Name()).Group(billing)
	var hasReplayed atomic.Bool
	s.repeat(func(ctx context.Context) {
		if errorOf(group.Replay(ctx, rheo.Filter{Types: []string{troubleType}})) == nil {
			hasReplayed.Store(true)
		}
	})
	await.Within(s.t, patience, "the replay is done or waiting for a lock", func() bool {
		var engine, name, status string
		if operator.kind == mysqlStore {
			noError(s.t, operator.db.QueryRow("SHOW ENGINE INNODB STATUS").Scan(&engine, &name, &status))
		}
		return hasReplayed.Load() || strings.Contains(status, "TRX HAS BEEN WAITING")
	})
}
