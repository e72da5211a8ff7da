package pgstore_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/storetest"
)

// A call of one round trip cannot hold a lock across the network. That must also hold if another process has leased events just before.
func TestSharedPartitionTakesOneTripForEachCall(t *testing.T) {
	t.Parallel()
	clock := storetest.NewClock()
	far, proxy := newDatabaseBehindProxy(t, pgx.QueryExecModeCacheStatement, clock)
	other := openDatabase(t, far.directURL, pgstore.Options{WithoutNotify: true, Clock: clock}, nil)
	orders := other.createStream(t, "orders", 1, "g")
	if _, err := orders.Append(t.Context(), numberedEvents(200)...); err != nil {
		t.Fatal(err)
	}
	var deliveries []*rheo.Delivery
	calls := []struct {
		name string
		do   func() error
	}{
		{"fetch", func() (err error) {
			deliveries, err = far.fetch(t.Context(), "orders", "g", 5, time.Minute)
			return err
		}},
		{"renew", func() error { return far.renew(t.Context(), time.Minute, deliveries...) }},
		{"settle", func() error { return far.acknowledge(t.Context(), deliveries...) }},
	}
	const warmUp = 2 // rounds that prepare statements, and in which the process meets the other one
	for round := range 5 {
		for _, call := range calls {
			other.mustFetch(t, "orders", "g", 3)
			before := proxy.Trips()
			if err := call.do(); err != nil {
				t.Fatal(err)
			}
			if trips := proxy.Trips() - before; round >= warmUp && trips != 1 {
				t.Errorf("round %d: %s took %d round trips", round, call.name, trips)
			}
		}
	}
	info, err := orders.Group("g").Info(t.Context())
	if err != nil || info.InFlight != 5*3*3 {
		t.Errorf("%d events are in flight, %v; want the 45 of the other process", info.InFlight, err)
	}
}

// processModel makes the same calls on several stores of one database and on a model: one store whose group has a MaxPerKey that is
// never reached. So Go decides everything there.
type processModel struct {
	t         *testing.T
	random    *rand.Rand
	clock     *storetest.Clock
	stream    string
	processes []rheo.Store
	model     rheo.Store
	leases    []modelLease // expired leases, too
}

type modelLease struct {
	process     int
	real, model store.Lease
}

// What the database leases and merges equals what Go would do, whatever each process remembers.
func TestProcessesAgreeWithModel(t *testing.T) {
	t.Parallel()
	clock := storetest.NewClock()
	options := pgstore.Options{WithoutNotify: true, Clock: clock}
	d := newDatabase(t, options)
	model := newDatabase(t, options)
	for seed := range uint64(4) {
		m := &processModel{
			t: t, random: rand.New(rand.NewPCG(seed, 0)), clock: clock, stream: fmt.Sprint("seed-", seed),
			processes: []rheo.Store{d.store, newStore(t, d.pool, options), newStore(t, d.pool, options)},
			model:     model.store,
		}
		m.createGroup(d.store, nil)
		m.createGroup(m.model, &rheo.GroupConfig{MaxPerKey: 1000})
		for range 250 {
			m.takeStep()
		}
	}
}

func (m *processModel) check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatalf("%s: %v", m.stream, err)
	}
}

func (m *processModel) createGroup(s rheo.Store, config *rheo.GroupConfig) {
	stream, err := rheo.New(s, nil).EnsureStream(m.t.Context(), m.stream, nil)
	m.check(err)
	_, err = stream.EnsureGroup(m.t.Context(), "g", config)
	m.check(err)
	_, err = stream.Append(m.t.Context(), numberedEvents(400)...)
	m.check(err)
}

func (m *processModel) takeStep() {
	choice := m.random.IntN(20)
	switch {
	case choice < 6 || len(m.leases) == 0:
		m.fetch()
	case choice < 17:
		m.settle()
	case choice < 19:
		m.renew()
	default:
		m.clock.Advance(25 * time.Second)
	}
	m.compareGroups()
}

// fetch compares the events. A process may end a fetch after the due ones, so the model leases only as many as the process has got.
func (m *processModel) fetch() {
	process := m.random.IntN(len(m.processes))
	request := store.FetchRequest{Stream: m.stream, Group: "g", Consumer: fmt.Sprint("p", process), Max: 1 + m.random.IntN(4), LeaseDuration: time.Minute}
	got, _, err := m.processes[process].Fetch(m.t.Context(), request)
	m.check(err)
	request.Max = max(len(got), 1)
	want, _, err := m.model.Fetch(m.t.Context(), request)
	m.check(err)
	isSame := func(a, b *rheo.Delivery) bool { return a.Sequence == b.Sequence && a.Attempt == b.Attempt }
	if !slices.EqualFunc(got, want, isSame) {
		m.t.Fatalf("%s: fetched %v, want %v", m.stream, describeDeliveries(got), describeDeliveries(want))
	}
	for i := range got {
		m.leases = append(m.leases, modelLease{process, got[i].Lease, want[i].Lease})
	}
}

func describeDeliveries(deliveries []*rheo.Delivery) (texts []string) {
	for _, d := range deliveries {
		texts = append(texts, fmt.Sprintf("%d/%d", d.Sequence, d.Attempt))
	}
	return texts
}

func (m *processModel) settle() {
	i := m.random.IntN(len(m.leases))
	lease := m.leases[i]
	m.leases = slices.Delete(m.leases, i, i+1)
	outcomes := []store.Outcome{store.Acknowledge, store.Acknowledge, store.Acknowledge, store.Retry, store.Release, store.Reject}
	settlement := store.Settlement{Outcome: outcomes[m.random.IntN(len(outcomes))]}
	if settlement.Outcome == store.Retry {
		settlement.Delay = 10 * time.Second
	}
	call := func(s rheo.Store, l store.Lease) error {
		settlement.Lease = l
		return joinErrors(s.Settle(m.t.Context(), store.SettleRequest{Stream: m.stream, Group: "g", Settlements: []store.Settlement{settlement}}))
	}
	m.compareErrors(call(m.processes[lease.process], lease.real), call(m.model, lease.model))
}

func (m *processModel) renew() {
	lease := m.leases[m.random.IntN(len(m.leases))]
	call := func(s rheo.Store, l store.Lease) error {
		return joinErrors(s.Renew(m.t.Context(), store.RenewRequest{Stream: m.stream, Group: "g", Leases: []store.Lease{l}, LeaseDuration: time.Minute}))
	}
	m.compareErrors(call(m.processes[lease.process], lease.real), call(m.model, lease.model))
}

func (m *processModel) compareErrors(got, want error) {
	if (got == nil) != (want == nil) || errors.Is(got, rheo.ErrStaleLease) != errors.Is(want, rheo.ErrStaleLease) {
		m.t.Fatalf("%s: got the error %v, want %v", m.stream, got, want)
	}
}

func (m *processModel) compareGroups() {
	describe := func(s rheo.Store) string {
		info, err := rheo.New(s, nil).Stream(m.stream).Group("g").Info(m.t.Context())
		m.check(err)
		return fmt.Sprintf("lag %d, %d in flight, %d unfinished, frontier %d", info.Lag, info.InFlight, info.Unfinished, info.Partitions[0].Frontier)
	}
	got := describe(m.processes[0])
	want := describe(m.model)
	if got != want {
		m.t.Fatalf("%s: %s; want %s", m.stream, got, want)
	}
}

// A fetch tells the consumer that others compete, also in a replay, which does not move the cursor. And it tells when little is left.
func TestFetchReportsOtherProcesses(t *testing.T) {
	t.Parallel()
	options := pgstore.Options{WithoutNotify: true}
	d := newDatabase(t, options)
	orders := d.createStream(t, "orders", 1, "g")
	if _, err := orders.Append(t.Context(), numberedEvents(500)...); err != nil {
		t.Fatal(err)
	}
	if err := d.settle(t.Context(), store.Settlement{Outcome: store.Release}, d.mustFetch(t, "orders", "g", 500)...); err != nil {
		t.Fatal(err)
	}
	processes := map[string]rheo.Store{"a": d.store, "b": newStore(t, d.pool, options)}
	for i, step := range []struct {
		process             string
		isShared, isNearEnd bool
	}{{"a", false, false}, {"b", true, false}, {"a", true, false}, {"b", true, true}} {
		request := store.FetchRequest{Stream: "orders", Group: "g", Consumer: step.process, Max: 100, LeaseDuration: time.Hour}
		_, report, err := processes[step.process].Fetch(t.Context(), request)
		if err != nil || report.IsShared != step.isShared || report.IsNearEnd != step.isNearEnd {
			t.Errorf("fetch %d: shared %t, near the end %t, %v; want %+v", i+1, report.IsShared, report.IsNearEnd, err, step)
		}
	}
}
