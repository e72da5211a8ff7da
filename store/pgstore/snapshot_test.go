package pgstore_test

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

//go:embed testdata/old_versions.sql
var addOldVersions string

// A call that visits the old versions of any row reads at least 80 more pages. Package costtest covers fetches and
// settlements.
func TestCallsSkipOldRowVersions(t *testing.T) {
	t.Parallel()
	options := pgstore.Options{WithoutNotify: true}
	other := newDatabase(t, options)
	d := openDatabase(t, other.url, options, func(c *pgxpool.Config) { c.MaxConns = 1 })
	runSQL(t, d.url, `DO $$ DECLARE name text; BEGIN
		FOR name IN SELECT relname FROM pg_stat_user_tables LOOP
			EXECUTE format('ALTER TABLE %I SET (autovacuum_enabled = false)', name); -- its reads would be counted too
		END LOOP;
	END $$`)
	snapshot, err := other.pool.BeginTx(t.Context(), pgx.TxOptions{IsoLevel: pgx.RepeatableRead})
	failOn(t, err)
	defer func() { _ = snapshot.Rollback(t.Context()) }()
	queryValue[int](t, snapshot, "SELECT 1")

	calls := listFrequentCalls(t, d)
	before := make([]int, len(calls))
	for i, call := range calls {
		before[i] = d.countPages(t, call)
	}
	runSQL(t, d.url, addOldVersions)
	for i, call := range calls {
		const slack = 40 // the indexes have become deeper
		after := d.countPages(t, call)
		t.Logf("%s: %d pages, then %d", call.name, before[i], after)
		if before[i] == 0 || after > before[i]+slack {
			t.Errorf("%s reads the old row versions", call.name)
		}
	}
}

type frequentCall struct {
	name string
	run  func() error
}

// countPages returns the median of several calls, because a row sometimes moves to a new page, and PostgreSQL then
// checks its key against all old versions. The pool must have a single connection.
func (d *database) countPages(t *testing.T, call frequentCall) int {
	t.Helper()
	readTotal := func() int {
		failOn(t, errorOf(d.pool.Exec(t.Context(), "SELECT pg_stat_force_next_flush()")))
		return queryValue[int](t, d.pool, "SELECT sum(pg_stat_get_blocks_fetched(oid))::bigint FROM pg_class WHERE starts_with(relname, 'rheo_')")
	}
	pages := make([]int, 9)
	for i := range pages {
		before := readTotal()
		if err := call.run(); err != nil {
			t.Fatalf("%s: %v", call.name, err)
		}
		pages[i] = readTotal() - before
	}
	slices.Sort(pages)
	return pages[len(pages)/2]
}

func listFrequentCalls(t *testing.T, d *database) []frequentCall {
	t.Helper()
	ctx := t.Context()
	orders := d.createStream(t, "orders", 2, "billing")
	failOn(t, errorOf(orders.Schedule(ctx, rheo.ScheduledEvent{At: time.Now().Add(48 * time.Hour)})))
	log, err := d.store.OpenLog(ctx, "orders")
	failOn(t, err)
	var version int64
	swapLimit := func(replaces int64) error {
		swap := store.LimitSwap{LimitRecord: store.LimitRecord{Version: version + 1}, Replaces: replaces}
		stored, err := d.store.SwapLimits(ctx, store.LimitGroup{Stream: "orders", Group: "billing"}, []store.LimitSwap{swap})
		if err != nil {
			return err
		}
		if stored[0] != (replaces == version) {
			return fmt.Errorf("replacing version %d of a record with version %d returned %v", replaces, version, stored)
		}
		if stored[0] {
			version++
		}
		return nil
	}
	return []frequentCall{
		{"Append of one event", func() error { return errorOf(orders.AppendTo(ctx, 0, rheo.Event{})) }},
		{"Append to one partition", func() error { return errorOf(orders.AppendTo(ctx, 0, numberedEvents(2)...)) }},
		{"Append to both partitions", func() error {
			return errorOf(orders.Append(ctx, rheo.Event{Key: "a"}, rheo.Event{Key: "b"}, rheo.Event{Key: "c"}, rheo.Event{Key: "d"}))
		}},
		{"a conditional append", func() error {
			infos, err := d.store.Streams(ctx, "orders")
			if err != nil {
				return err
			}
			last := infos[0].Last[0]
			event := rheo.Event{ID: fmt.Sprint("after-", last), Timestamp: time.Unix(1, 0), Payload: rheo.JSON(last)}
			_, _, err = d.store.Append(ctx, store.AppendRequest{Stream: "orders", Partitions: 2, Expected: map[int]int64{0: last}}, []rheo.Event{event})
			return err
		}},
		{"AppendTx", func() error {
			d.commitEvents(t, orders, rheo.Event{Key: "a"})
			return errorOf(d.store.Streams(ctx, "orders")) // moves the event into the log
		}},
		{"a poll for due events", func() error { return errorOf(orders.AppendDue(ctx)) }},
		{"a poll of many streams", func() error {
			_, _, err := d.store.PollScheduled(ctx, strings.Fields("orders a b c d e f g h i j k"), time.Second)
			return err
		}},
		{"a due event", func() error {
			if _, err := orders.Schedule(ctx, rheo.ScheduledEvent{At: time.Unix(1, 0)}); err != nil {
				return err
			}
			return errorOf(orders.AppendDue(ctx))
		}},
		{"a swap of a limit", func() error { return swapLimit(version) }},
		{"a lost swap", func() error { return swapLimit(version - 1) }},
		{"Group.Info", func() error { return errorOf(orders.Group("billing").Info(ctx)) }},
		{"a time mark", func() error {
			marks, err := log.MeasureMarks(ctx, []store.Block{{First: 1, Last: 4}})
			if err != nil {
				return err
			}
			return log.SaveMarks(ctx, marks)
		}},
		{"Trim", func() error {
			return errorOf(d.store.Trim(ctx, store.TrimRequest{Stream: "orders", Through: []int64{0, 0}, Limit: 1}))
		}},
	}
}
