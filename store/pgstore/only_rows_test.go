package pgstore_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/storetest"
)

// These tests cover the migration 0034_only_rows. They write ledgers as the releases before it did.

const lastWithLedgers = 33

var withLedgers = testservers.PostgresTemplate{Prepare: func(tb testing.TB, url string) {
	tb.Helper()
	runMigrations(tb, url, 1, lastWithLedgers)
}}

// oldDatabase has the last schema with ledgers, and a store that hasn't migrated it yet.
type oldDatabase struct {
	*database
	t     *testing.T
	clock *storetest.Clock
	log   *sharedLog
}

// newOldDatabase creates the stream "orders" with one partition. Event n has the key n % keys, or none if that is 0.
func newOldDatabase(t *testing.T, events, keys int) oldDatabase {
	t.Helper()
	tier.Ordinary(t)
	o := oldDatabase{database: &database{url: withLedgers.Database(t)}, t: t, clock: storetest.NewClock(), log: new(sharedLog)}
	o.pool = newPool(t, o.url, nil)
	o.store = newStore(t, o.pool, pgstore.Options{Clock: o.clock, Logger: o.log.logger(), WithoutNotify: true})
	o.Client = rheo.New(o.store, nil)
	o.addStream(events, keys)
	return o
}

func (o oldDatabase) exec(statement string, args ...any) {
	o.t.Helper()
	failOn(o.t, errorOf(o.pool.Exec(o.t.Context(), statement, args...)))
}

func (o oldDatabase) addStream(events, keys int) {
	o.t.Helper()
	o.exec("INSERT INTO rheo_streams (name, partitions, created_at) VALUES ('orders', 1, 'epoch')")
	o.exec("INSERT INTO rheo_partitions (stream_id, partition, high) VALUES (1, 0, $1)", events)
	o.exec(`INSERT INTO rheo_events (stream_id, partition, sequence, ts, id, key, type, payload)
		SELECT 1, 0, n, now(), n, coalesce(nullif(n % $2, 0)::text, ''), '', '1' FROM generate_series(1, $1) n`, events, keys)
}

// addGroup stores a group with the ledger, and returns its ID.
func (o oldDatabase) addGroup(name string, ordering rheo.Ordering, l *ledger.Ledger) int64 {
	o.t.Helper()
	encoded, err := l.MarshalBinary()
	failOn(o.t, err)
	failOn(o.t, ledger.New(0).UnmarshalBinary(encoded)) // a release could have written it
	return queryValue[int64](o.t, o.pool, `WITH created AS (
			INSERT INTO rheo_groups (stream_id, name, created_at, config) VALUES (1, $1, now(), jsonb_build_object('ordering', $2::text)) RETURNING id)
		INSERT INTO rheo_ledgers (group_id, partition, cursor, frontier, ledger) SELECT id, 0, $3, $4, $5 FROM created RETURNING group_id`,
		name, ordering, l.Cursor(), l.Frontier(), encoded)
}

func (o oldDatabase) migrate() {
	o.t.Helper()
	failOn(o.t, o.store.EnsureSchema(o.t.Context()))
}

func (o oldDatabase) microsIn(d time.Duration) int64 { return o.clock.Now().Add(d).UnixMicro() }

// leaseRun returns events that are in their first attempt, for a minute.
func (o oldDatabase) leaseRun(from, to int64) ledger.Run {
	return ledger.Run{From: from, To: to, State: ledger.Leased, Attempt: 1, At: o.microsIn(time.Minute), Claim: oldClaim, Consumer: "old"}
}

const oldClaim = 0x1122334455667788

func oldDelivery(sequence int64) *rheo.Delivery {
	receipt := fmt.Sprint("0-", sequence)
	lease := store.Lease{ID: fmt.Sprintf("%016x-%s", oldClaim, receipt), Receipt: receipt, Sequence: sequence}
	return &rheo.Delivery{Event: rheo.Event{Stream: "orders"}, Group: "g", Lease: lease}
}

func newLedger(cursor int64, runs ...ledger.Run) *ledger.Ledger {
	l := ledger.New(cursor)
	l.Load(runs)
	return l
}

// drain acknowledges all events that are due, and returns each as "sequence/attempt".
func (o oldDatabase) drain() (got []string) {
	o.t.Helper()
	for {
		deliveries, err := o.fetch(o.t.Context(), "orders", "g", 100, time.Minute)
		failOn(o.t, err)
		if len(deliveries) == 0 {
			return got
		}
		for _, d := range deliveries {
			got = append(got, fmt.Sprint(d.Sequence, "/", d.Attempt))
		}
		failOn(o.t, o.acknowledge(o.t.Context(), deliveries...))
	}
}

// newRandomRun returns a run in any state. 20 leases are more than a ledger can refer back to, and strings repeat.
func newRandomRun(random *rand.Rand, from int64, hasStrikes bool) ledger.Run {
	const now, woken = 1_800_000_000_000_000, 999_979
	run := ledger.Run{From: from, To: from + random.Int64N(3), State: ledger.Available, Attempt: random.IntN(3)}
	run.Reason = []string{"", "no stock", "zoë's card"}[random.IntN(3)]
	if hasStrikes {
		run.Strikes = []int{0, 0, 1, 6, 15}[random.IntN(5)]
	}
	if random.IntN(2) == 0 {
		at := now + random.Int64N(1e9)
		run.At = []int64{0, 1, woken, ledger.DueAt(at, false), ledger.DueAt(at, true)}[random.IntN(5)]
		return run
	}
	fetch := random.Int64N(20)
	run.State = ledger.Leased
	run.Attempt++
	run.Alone = run.Strikes > 0 && random.IntN(2) == 0
	run.At = now + fetch*7919%20*1000
	run.Claim = uint64(fetch+1) * 0x9e3779b97f4a7c15
	run.Consumer = []string{"", "a", "b"}[fetch%3]
	return run
}

// describeRows returns what listRows must find for the run.
func describeRows(run *ledger.Run) (rows []string) {
	strikes := run.Strikes
	claim := run.Claim
	if run.IsGivenUp() {
		strikes = 0
		claim = ^claim
	}
	isWoken := run.At == 999_979
	isHeld := isWoken || ledger.DueAt(run.At, false) != run.At
	state := fmt.Sprint(run.Attempt, " queued ", isHeld, isWoken)
	if run.State == ledger.Leased {
		state = fmt.Sprintf("%d leased %d %s %t", run.Attempt-1, int64(claim), run.Consumer, run.Alone)
	}
	for sequence := run.From; sequence <= run.To; sequence++ {
		rows = append(rows, fmt.Sprintf("%d %d %d %t %s %s", sequence, run.At, strikes, run.IsGivenUp(), run.Reason, state))
	}
	return rows
}

// listRows leaves out a row whose lane doesn't match its event's key.
const listRows = `SELECT ARRAY(
	SELECT o.sequence || ' ' || o.state FROM (
		SELECT group_id, sequence, lane,
		       concat_ws(' ', due, strikes, is_given_up::text, reason, attempts, 'queued', is_held::text, is_woken::text) AS state
		FROM rheo_queued
		UNION ALL
		SELECT group_id, sequence, lane, concat_ws(' ', expires, strikes, is_given_up::text, reason, attempts, 'leased', claim, consumer, is_alone::text)
		FROM rheo_in_flight
	) o
	JOIN (SELECT sequence, key FROM rheo_events UNION ALL SELECT sequence, key FROM rheo_kept) e USING (sequence)
	WHERE o.group_id = $1 AND o.lane = rheo_lane_of($1, 0, e.key) ORDER BY o.sequence)`

const listSummaries = `SELECT concat_ws(E'\n', (SELECT string_agg(c::text, E'\n' ORDER BY c) FROM rheo_cursors c),
	(SELECT string_agg(q::text, E'\n' ORDER BY q) FROM rheo_queues q))`

// rebuildSummaries queues all events again with the functions of a fetch, and recomputes the marks for leases.
const rebuildSummaries = `DO $$
DECLARE
	progress rheo_cursors;
	events   rheo_queued[];
BEGIN
	FOR progress IN DELETE FROM rheo_cursors RETURNING * LOOP
		events := ARRAY(SELECT q FROM rheo_queued q WHERE q.group_id = progress.group_id);
		DELETE FROM rheo_queued WHERE group_id = progress.group_id;
		DELETE FROM rheo_queues WHERE group_id = progress.group_id;
		INSERT INTO rheo_cursors (group_id, partition, cursor, missed, has_key_order, expiry_floor, sweep_at)
		SELECT g.id, 0, progress.cursor, progress.missed, g.config ->> 'ordering' = 'key', 0, 0 FROM rheo_groups g WHERE g.id = progress.group_id
		RETURNING * INTO progress;
		PERFORM rheo_save_cursor(rheo_sweep_leases(rheo_change_queued(progress, 1, NULL, events)));
	END LOOP;
END $$`

// The groups have every version of the encoding, with and without order per key. The first events have been trimmed.
func TestMigrationConvertsEveryState(t *testing.T) {
	t.Parallel()
	const inLedger, inWaiting, set = 600, 200, 77
	o := newOldDatabase(t, 1000, 40)
	o.exec(`WITH trimmed AS (DELETE FROM rheo_events WHERE sequence <= 50 RETURNING *)
		INSERT INTO rheo_kept SELECT stream_id, sequence, ts, partition, id, key, type, metadata, payload FROM trimmed;
		UPDATE rheo_partitions SET first = 51`)
	random := rand.New(rand.NewPCG(tier.Seed(t), 34))
	wanted := make(map[int64][]string)
	for i := range int64(8) {
		version := i/2 + 1
		l := ledger.New(900 + i)
		var rows []string
		for from := int64(1); from < inLedger; from += 3 + random.Int64N(2) {
			run := newRandomRun(random, from, version > 1)
			l.Load([]ledger.Run{run})
			rows = append(rows, describeRows(&run)...)
		}
		if version > 2 {
			l.AddMissed(i)
		}
		if version == 4 {
			l.SetRows(ledger.Rows{Set: set + i, Stamp: 1, Count: inWaiting, Failed: inWaiting, Floor: 701, Due: 5})
		}
		group := o.addGroup(fmt.Sprint("g", i), []rheo.Ordering{rheo.OrderingNone, rheo.OrderingKey}[i%2], l)
		// Unless the ledger refers to these rows, a seek has left them behind.
		o.exec("INSERT INTO rheo_waiting SELECT $1, $2, n, n + 1, 0, 0, 0, n % 3 * 5, 0, 2, 'later' FROM generate_series(701, 900, 2) n", set+i, group)
		for from := int64(701); version == 4 && from < 900; from += 2 {
			rows = append(rows, describeRows(&ledger.Run{From: from, To: from + 1, State: ledger.Available, Attempt: 2, At: from % 3 * 5, Reason: "later"})...)
		}
		wanted[group] = rows
	}
	o.migrate()

	for group, want := range wanted {
		checkIDs(t, fmt.Sprint("group ", group), queryValue[[]string](t, o.pool, listRows, group), want...)
	}
	cursors := queryValue[[]string](t, o.pool, "SELECT ARRAY(SELECT cursor || '/' || missed FROM rheo_cursors ORDER BY group_id)")
	checkIDs(t, "cursors and missed events", cursors, "900/0", "901/0", "902/0", "903/0", "904/4", "905/5", "906/6", "907/7")
	converted := queryValue[string](t, o.pool, listSummaries)
	o.exec(rebuildSummaries)
	if rebuilt := queryValue[string](t, o.pool, listSummaries); converted != rebuilt {
		t.Errorf("the migration has written the cursors and queues\n%s\nwant\n%s", converted, rebuilt)
	}
	if n := o.queryNumber(t, "SELECT count(DISTINCT token) FROM rheo_ledgers"); n != 8 {
		t.Errorf("8 groups have %d different tokens", n)
	}
}

// Events 1 to 5 are leased and have different keys, and events 7 to 11 have the same keys. A transaction has
// acknowledged event 1, and an operator has given up 2 and 3. The note of event 5 belongs to an earlier lease.
func TestMigrationKeepsLeases(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	o := newOldDatabase(t, 11, 6)
	l := newLedger(6, o.leaseRun(1, 5))
	l.GiveUpLeases([]ledger.Range{{From: 2, To: 3}}, o.microsIn(0))
	group := o.addGroup("g", rheo.OrderingKey, l)
	o.exec("SELECT rheo_ack_event($1, 0, 1, $2), rheo_ack_event($1, 0, 5, 42)", group, oldClaim)
	o.migrate()

	checkIDs(t, "beside the leases", o.drain(), "7/1")
	checkError(t, "the acknowledgement of a given-up event", o.acknowledge(ctx, oldDelivery(2)), store.ErrGivenUp)
	failOn(t, o.settle(ctx, store.Settlement{Outcome: store.Release}, oldDelivery(2)))
	failOn(t, o.acknowledge(ctx, oldDelivery(4)))
	checkIDs(t, "after two leases have been settled", o.drain(), "8/1", "10/1")
	o.clock.Advance(time.Minute)
	got := o.drain()
	checkIDs(t, "event 11's key", slices.DeleteFunc(slices.Clone(got), func(d string) bool { return d == "9/1" }), "5/1", "11/1")
	checkIDs(t, "after the others have expired", slices.Sorted(slices.Values(got)), "11/1", "5/1", "9/1")
	letters := queryValue[[]string](t, o.pool, "SELECT ARRAY(SELECT sequence || ' ' || reason FROM rheo_rejected ORDER BY sequence)")
	checkIDs(t, "dead letters", letters, "2 given up by hand", "3 given up by hand")
}

// Only the long tier has the full million. Half of the events are in one run, as after a replay.
func TestMigrationConvertsAMillionWaitingEvents(t *testing.T) {
	t.Parallel()
	events := tier.Size[int64](10_000, 1_000_000)
	half := events / 2
	o := newOldDatabase(t, int(events), int(events/10))
	l := newLedger(events, ledger.Run{From: 1, To: half, State: ledger.Available})
	l.SetRows(ledger.Rows{Set: 1, Stamp: 1, Count: half, Failed: half, Floor: half + 1, Due: o.microsIn(time.Hour)})
	group := o.addGroup("g", rheo.OrderingKey, l)
	o.exec("INSERT INTO rheo_waiting SELECT 1, $1, n, n, n, 0, 0, $2::bigint + n, 0, 1, 'later' FROM generate_series($3::bigint + 1, $4) n",
		group, o.microsIn(time.Hour), half, events)

	tx := begin(t, o.pool)
	defer func() { _ = tx.Rollback(t.Context()) }()
	began := time.Now()
	execInTx(t, tx, onlyRows())
	t.Logf("converted %d events in %v", events, time.Since(began))
	read := queryValue[int64](t, tx, "SELECT sum(seq_tup_read + idx_tup_fetch) FROM pg_stat_xact_user_tables WHERE relname IN ('rheo_events', 'rheo_queued')")
	if read > events {
		t.Errorf("the migration has read %d rows for %d events", read, events)
	}
	commit(t, tx)
	info, err := o.Stream("orders").Group("g").Info(t.Context())
	failOn(t, err)
	if info.Unfinished != events || info.Behind != half || o.queryNumber(t, "SELECT count(*) FROM rheo_queued") != events {
		t.Errorf("the group has %+v, want %d unfinished events", info, events)
	}
	o.mustFetch(t, "orders", "g", 100)
}

// onlyRows returns the migration, for a tool that runs it in one transaction.
func onlyRows() string { return maps.Collect(pgstore.Migrations(nil))["0034_only_rows"] }

// handleAsOldProcess fetches and handles an event with the locks of an earlier release. A fetch reads the group before
// it locks the ledger, while a settlement does the opposite.
func (o oldDatabase) handleAsOldProcess(ctx context.Context, group int64, next func() int64) error {
	var isPaused bool
	err := pgx.BeginFunc(ctx, o.pool, func(tx pgx.Tx) error {
		err := tx.QueryRow(ctx, "SELECT config ? 'paused' FROM rheo_groups WHERE NOT in_rows").Scan(&isPaused)
		if err != nil || isPaused {
			return err
		}
		return errorOf(tx.Exec(ctx, "SELECT FROM rheo_ledgers FOR UPDATE"))
	})
	if err != nil || isPaused {
		return err
	}
	const handle = "INSERT INTO effects SELECT $2 WHERE rheo_ack_event($1, 0, $2, $3) IS NOT NULL"
	if _, err := o.pool.Exec(ctx, handle, group, next(), oldClaim); err != nil {
		return err
	}
	return errorOf(o.pool.Exec(ctx, "SELECT FROM rheo_ledgers FOR UPDATE; SELECT FROM rheo_groups"))
}

// Old processes work until the migration stops them, and one transaction commits only when the migration is waiting for
// it. Afterwards, each event must either have had its effect or still be open.
func TestMigrationBesideABusyFleet(t *testing.T) {
	t.Parallel()
	const events = 5000
	o := newOldDatabase(t, events, 100)
	group := o.addGroup("g", rheo.OrderingNone, newLedger(events, o.leaseRun(1, events)))
	o.exec("CREATE TABLE effects (sequence bigint)")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	var fleet sync.WaitGroup
	defer fleet.Wait()
	defer cancel()
	slow := begin(t, o.pool)
	defer func() { _ = slow.Rollback(t.Context()) }()
	execInTx(t, slow, "INSERT INTO effects SELECT 1 WHERE rheo_ack_event($1, 0, 1, $2) IS NOT NULL", group, oldClaim)
	var handled atomic.Int64
	next := func() int64 { return 2 + handled.Add(1)%(events/2) }
	for range 8 {
		fleet.Go(func() {
			for ctx.Err() == nil {
				err := o.handleAsOldProcess(ctx, group, next)
				if strings.Contains(fmt.Sprint(err), `"in_rows" does not exist`) {
					return
				}
			}
		})
	}
	await.Until(t, "the fleet works", func() bool { return handled.Load() > 50 })
	result := make(chan error, 1)
	go func() { result <- o.store.EnsureSchema(ctx) }()
	await.Until(t, "the migration waits", func() bool { return strings.Contains(o.log.String(), "waiting for a lock") })
	commit(t, slow)
	failOn(t, <-result)
	fleet.Wait()

	counts := queryValue[string](t, o.pool, `SELECT count(*) || ' ' || count(DISTINCT sequence)
		FROM (SELECT sequence FROM effects UNION ALL SELECT sequence FROM rheo_in_flight) e`)
	if want := fmt.Sprint(events, events); counts != want {
		t.Errorf("the total and distinct counts of the handled and open events are %s, want %s", counts, want)
	}
	if info, err := o.Stream("orders").Group("g").Info(ctx); err != nil || info.Paused != "" {
		t.Errorf("the pause is %q, %v", info.Paused, err)
	}
}

// A migration tool may use a default isolation level at which the snapshot is older than the migration's locks.
func TestMigrationNoticesChangesAfterItsSnapshot(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]string{
		"nothing":         "",
		"a commit":        fmt.Sprintf("SELECT rheo_ack_event(1, 0, 1, %d)", oldClaim),
		"a ledger":        "UPDATE rheo_ledgers SET version = 1",
		"a further group": "INSERT INTO rheo_groups (stream_id, name, created_at, config) VALUES (1, 'h', now(), '{}')",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newOldDatabase(t, 1, 1)
			o.addGroup("g", rheo.OrderingNone, newLedger(1, o.leaseRun(1, 1)))
			err := pgx.BeginTxFunc(t.Context(), o.pool, pgx.TxOptions{IsoLevel: pgx.RepeatableRead}, func(tx pgx.Tx) error {
				execInTx(t, tx, "SELECT 1")
				o.exec(change)
				return errorOf(tx.Exec(t.Context(), onlyRows()))
			})
			if change == "" {
				failOn(t, err)
			} else {
				checkContains(t, "the error", fmt.Sprint(err), "SQLSTATE 40001")
			}
		})
	}
}

func TestMigrationRefusesADamagedLedger(t *testing.T) {
	t.Parallel()
	o := newOldDatabase(t, 9, 1)
	o.addGroup("g", rheo.OrderingNone, newLedger(5, o.leaseRun(1, 5)))
	o.exec("UPDATE rheo_ledgers SET ledger = set_byte(ledger, 1, 9)") // the cursor
	checkError(t, "the migration", o.store.EnsureSchema(t.Context()), rheo.ErrRefused, `group "g" of stream "orders" is damaged`)
	o.exec("UPDATE rheo_ledgers SET ledger = ''")
	o.migrate()
	checkIDs(t, "after the repair", o.drain(), "6/1", "7/1", "8/1", "9/1")
}

// Until EnsureSchema has repaired them, the older functions still refer to the schema's former name.
func TestMigrationInARenamedSchema(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	url := testservers.Postgres(t).Database(t)
	applyMigrations(t, url, pgstore.Options{Prefix: "live.rheo_"}, lastWithLedgers)
	o := oldDatabase{database: &database{pool: newPool(t, url, useSearchPath("live"))}, t: t}
	o.addStream(2, 1)
	o.addGroup("g", rheo.OrderingNone, newLedger(2, ledger.Run{From: 2, To: 2, State: ledger.Available, Attempt: 1, Reason: "no stock"}))
	o.exec("ALTER SCHEMA live RENAME TO copy")
	o.database = openDatabase(t, url, pgstore.Options{Prefix: "copy.rheo_", Logger: new(sharedLog).logger()}, nil)
	checkIDs(t, "the copy", o.drain(), "2/2")
}

// The program calls neither EnsureSchema nor Ping.
func TestOldSchemaIsRefused(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	o := newOldDatabase(t, 3, 1)
	o.addGroup("g", rheo.OrderingNone, newLedger(3, o.leaseRun(1, 3)))
	orders := o.Stream("orders")
	inTx := func(call func(rheo.Tx) error) error {
		return pgx.BeginFunc(ctx, o.pool, func(tx pgx.Tx) error { return call(pgstore.PgxTx(tx)) })
	}
	trim := store.TrimRequest{Stream: "orders", Through: []int64{3}, Limit: 10}
	for name, err := range map[string]error{
		"EnsureStream": errorOf(o.EnsureStream(ctx, "other", nil)),
		"Streams":      errorOf(o.Streams(ctx)),
		"GroupsOf":     errorOf(o.store.GroupsOf(ctx)),
		"Append":       errorOf(orders.Append(ctx, rheo.Event{})),
		"AppendTx":     inTx(func(tx rheo.Tx) error { return orders.AppendTx(ctx, tx, rheo.Event{}) }),
		"Fetch":        errorOf(o.fetch(ctx, "orders", "g", 1, time.Minute)),
		"Trim":         errorOf(o.store.Trim(ctx, trim)),
		"Delete":       orders.Delete(ctx),
	} {
		checkError(t, name, err, rheo.ErrRefused, "rheo migrate")
	}

	o.migrate()
	failOn(t, errorOf(orders.Group("g").Info(ctx)))
	o.exec("DROP SCHEMA public CASCADE; CREATE SCHEMA public")
	runMigrations(t, o.url, 1, lastWithLedgers)
	o.addStream(3, 1)
	o.addGroup("g", rheo.OrderingNone, newLedger(3, o.leaseRun(1, 3)))
	checkError(t, "Trim after the restore of an old backup", errorOf(o.store.Trim(ctx, trim)), rheo.ErrRefused, "rheo migrate")
	if n := o.queryNumber(t, "SELECT count(*) FROM rheo_events"); n != 3 {
		t.Errorf("%d events are left, want 3", n)
	}
}
