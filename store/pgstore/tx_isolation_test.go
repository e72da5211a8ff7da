package pgstore_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/rowstest"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

var isolationLevels = []pgx.TxIsoLevel{pgx.ReadCommitted, pgx.RepeatableRead, pgx.Serializable}

// atEachLevel runs a test for each isolation level.
func atEachLevel(t *testing.T, run func(t *testing.T, level pgx.TxIsoLevel)) {
	t.Helper()
	for _, level := range isolationLevels {
		t.Run(string(level), func(t *testing.T) {
			t.Parallel()
			run(t, level)
		})
	}
}

// beginEffect begins a transaction that has an effect, and so a snapshot.
func (e effects) beginEffect(level pgx.TxIsoLevel, sequence int64) pgx.Tx {
	e.t.Helper()
	tx, err := e.pool.BeginTx(e.t.Context(), pgx.TxOptions{IsoLevel: level})
	e.must(err)
	e.t.Cleanup(func() { _ = tx.Rollback(context.Background()) })
	_, err = tx.Exec(e.t.Context(), "INSERT INTO effects VALUES ($1)", sequence)
	e.must(err)
	return tx
}

func (e effects) must(err error) {
	e.t.Helper()
	if err != nil {
		e.t.Fatal(err)
	}
}

// parkEvents lets the next events wait for an hour.
func (e effects) parkEvents() {
	e.t.Helper()
	e.must(e.settle(e.t.Context(), store.Settlement{Outcome: store.Retry, Delay: time.Hour}, e.mustFetch(e.t, "orders", "g", rowstest.Events)...))
}

// openHandler is a transaction of a handler in [TestCommitsFollowTheirLeases].
type openHandler struct {
	tx       pgx.Tx
	delivery *rheo.Delivery
	hasAcked bool
}

// leaseModel knows which leases are valid, and which transactions are open.
type leaseModel struct {
	effects
	random  *rand.Rand
	valid   []*rheo.Delivery
	open    []*openHandler
	commits int
	refused int
}

// A transaction commits if and only if its lease is valid. Other calls come between its first statement, its AckTx and its commit. Several
// transactions can have the same lease, at different levels.
func TestCommitsFollowTheirLeases(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, isCrowded := range []bool{false, true} {
		t.Run(fmt.Sprint("crowded ", isCrowded), func(t *testing.T) {
			t.Parallel()
			m := &leaseModel{effects: newEffects(t, 1000), random: rand.New(rand.NewPCG(1, 2))}
			if isCrowded {
				m.parkEvents()
			}
			steps := []func(){m.fetchTwo, m.beginHandler, m.beginHandler, m.advanceHandler, m.advanceHandler, m.advanceHandler, m.renewAll, m.takeLease, m.describe}
			for range 500 {
				steps[m.random.IntN(len(steps))]()
			}
			rows := m.queryNumber(t, "SELECT count(*) FROM rheo_queued WHERE due > 0")
			if isCrowded != (rows > 0) {
				t.Errorf("%d events wait in rows", rows)
			}
			if m.commits < 10 || m.refused < 10 {
				t.Errorf("only %d transactions have committed, and %d were refused", m.commits, m.refused)
			}
		})
	}
}

func (m *leaseModel) fetchTwo() {
	if len(m.valid) < 4 {
		m.valid = append(m.valid, m.mustFetch(m.t, "orders", "g", 2)...)
	}
}

func (m *leaseModel) beginHandler() {
	if len(m.valid) == 0 || len(m.open) >= 6 {
		return
	}
	d := m.valid[m.random.IntN(len(m.valid))]
	level := isolationLevels[m.random.IntN(len(isolationLevels))]
	m.open = append(m.open, &openHandler{tx: m.beginEffect(level, d.Sequence), delivery: d})
}

// advanceHandler calls AckTx in a transaction, or else commits it.
func (m *leaseModel) advanceHandler() {
	if len(m.open) == 0 {
		return
	}
	ctx := m.t.Context()
	h := m.open[m.random.IntN(len(m.open))]
	isValid := slices.Contains(m.valid, h.delivery)
	var err error
	if h.hasAcked {
		err = h.tx.Commit(ctx)
	} else {
		if slices.ContainsFunc(m.open, func(other *openHandler) bool { return other.delivery == h.delivery && other.hasAcked }) {
			return // it would wait for the other transaction
		}
		err = m.ackTx(ctx, h.tx, h.delivery)
	}
	var server *pgconn.PgError
	isLost := errors.As(err, &server) && (server.ConstraintName == "rheo_lease_held" || server.Routine == "ExecDelete")
	isRefused := errors.Is(err, rheo.ErrStaleLease) || h.hasAcked && isLost
	if isValid && err != nil || !isValid && !isRefused {
		m.t.Fatalf("event %d, valid lease %v, commit %v: got %v", h.delivery.Sequence, isValid, h.hasAcked, err)
	}
	switch {
	case isRefused:
		m.refused++
		_ = h.tx.Rollback(ctx)
	case h.hasAcked:
		m.commits++
		m.endLease(h.delivery)
	default:
		h.hasAcked = true
		return
	}
	m.open = slices.DeleteFunc(m.open, func(other *openHandler) bool { return other == h })
}

func (m *leaseModel) endLease(d *rheo.Delivery) {
	m.valid = slices.DeleteFunc(m.valid, func(other *rheo.Delivery) bool { return other == d })
}

func (m *leaseModel) renewAll() {
	if len(m.valid) > 0 {
		m.must(m.renew(m.t.Context(), time.Hour, m.valid...))
	}
}

// describe reads the group, which must disturb no transaction.
func (m *leaseModel) describe() {
	m.must(errorOf(m.lag(m.t.Context(), "orders", "g")))
}

// takeLease takes one lease away, and leaves the others.
func (m *leaseModel) takeLease() {
	if len(m.valid) == 0 {
		return
	}
	ctx := m.t.Context()
	d := m.valid[m.random.IntN(len(m.valid))]
	m.endLease(d)
	orders, filter := m.Stream("orders"), rheo.Filter{IDs: []string{d.ID}}
	switch m.random.IntN(4) {
	case 0:
		m.must(errorOf(orders.Group("g").Replay(ctx, filter)))
	case 1:
		m.must(errorOf(orders.Erase(ctx, filter)))
	case 2: // its handler has failed, and the consumer has not got the first answer
		failure := store.Settlement{Outcome: store.Reject, InTx: true}
		m.must(m.settle(ctx, failure, d))
		checkError(m.t, "a repeated settlement", m.settle(ctx, failure, d), rheo.ErrStaleLease)
	case 3: // it expires
		m.must(m.renew(ctx, time.Microsecond, d))
		for isTaken := false; !isTaken; {
			next := m.mustFetch(m.t, "orders", "g", 1)[0]
			m.must(m.acknowledge(ctx, next))
			isTaken = next.Sequence == d.Sequence
		}
	}
}

// All transactions are open at the same time, while the store fetches, renews and finishes other events.
func TestBatchesCommitAtEachLevel(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	atEachLevel(t, func(t *testing.T, level pgx.TxIsoLevel) {
		t.Helper()
		const batches, each = 8, 3
		ctx := t.Context()
		e := newEffects(t, batches*each+1)
		receiver := rheo.NewReceiver(e.Stream("orders").Group("g"), nil)
		defer func() { _ = receiver.Close() }()
		var open []pgx.Tx
		var held []*rheo.Delivery
		for range batches {
			batch, err := receiver.Receive(ctx, each)
			e.must(err)
			held = append(held, batch...)
			open = append(open, e.beginEffect(level, batch[0].Sequence))
		}
		e.must(e.renew(ctx, time.Hour, held...))
		for i, tx := range open {
			e.must(rheo.AckTx(ctx, pgstore.PgxTx(tx), held[i*each:(i+1)*each]...))
			e.must(e.Stream("orders").AppendTx(ctx, pgstore.PgxTx(tx), rheo.Event{}))
		}
		e.must(e.settle(ctx, store.Settlement{Outcome: store.Reject, InTx: true}, e.mustFetch(t, "orders", "g", 1)...))
		for _, tx := range open {
			commit(t, tx)
		}
		if lag, err := e.lag(ctx, "orders", "g"); lag != batches || err != nil {
			t.Errorf("lag %d, %v; want only the %d new events", lag, err, batches)
		}
	})
}

// Each step happens while the handler runs, after its first statement.
func TestTransactorAtEachLevel(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	atEachLevel(t, func(t *testing.T, level pgx.TxIsoLevel) {
		t.Helper()
		ctx := t.Context()
		e := newEffects(t, rowstest.Events+10)
		e.parkEvents()
		orders := e.Stream("orders")
		pool := newPool(t, e.url, func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["default_transaction_isolation"] = string(level) })
		handleDuring := func(step func(d *rheo.Delivery) error) error {
			return handleInTx(pool, func(ctx context.Context, tx pgx.Tx, d *rheo.Delivery, _ any) error {
				_, err := tx.Exec(ctx, "INSERT INTO effects VALUES ($1)", d.Sequence)
				e.must(errors.Join(err, step(d)))
				return nil
			})(ctx, e.receiveOne())
		}
		replay := func(d *rheo.Delivery) error {
			return errorOf(orders.Group("g").Replay(ctx, rheo.Filter{IDs: []string{d.ID}}))
		}
		e.must(handleDuring(func(d *rheo.Delivery) error { return e.renew(ctx, time.Hour, d) }))
		e.must(handleDuring(func(*rheo.Delivery) error { return replay(e.mustFetch(t, "orders", "g", 1)[0]) }))
		checkError(t, "replay", handleDuring(replay), rheo.ErrStaleLease)
		checkError(t, "seek", handleDuring(func(*rheo.Delivery) error { return e.store.Seek(ctx, "orders", "g", []int64{0}) }), rheo.ErrStaleLease)
		checkError(t, "deletion", handleDuring(func(*rheo.Delivery) error { return orders.Group("g").Delete(ctx) }), rheo.ErrStaleLease)
		if got := queryValue[string](t, e.pool, "SELECT concat_ws(' ', count(*), (SELECT count(*) FROM rheo_in_flight)) FROM effects"); got != "2 0" {
			t.Errorf("the numbers of effects and leases are %s, want 2 0", got)
		}
	})
}

// One call revokes the leases of several partitions, while a transaction is open for each of them.
func TestSeekStopsCommitsInEachPartition(t *testing.T) {
	t.Parallel()
	const partitions = 3
	ctx := t.Context()
	e := effects{newDatabase(t, pgstore.Options{}), t}
	runSQL(t, e.url, "CREATE TABLE effects (sequence bigint)")
	orders := e.createStream(t, "orders", partitions, "g")
	for partition := range partitions {
		failOn(t, errorOf(orders.AppendTo(ctx, partition, rheo.Event{})))
	}
	var open []pgx.Tx
	for _, delivery := range e.mustFetch(t, "orders", "g", partitions) {
		open = append(open, e.mustHandle(t, delivery))
	}
	failOn(t, orders.Group("g").Seek(ctx, rheo.Beginning))
	for _, tx := range open {
		checkLost(t, tx.Commit(ctx))
	}
}
