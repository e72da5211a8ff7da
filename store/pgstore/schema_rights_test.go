package pgstore_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// openAsNewRole creates a role, and runs grants in which @ stands for it.
func openAsNewRole(t *testing.T, url, grants string) *database {
	t.Helper()
	role := fmt.Sprint("Role-", prefixes.Add(1))
	runSQL(t, url, strings.ReplaceAll("CREATE ROLE @ LOGIN; "+grants, "@", `"`+role+`"`))
	d := &database{url: strings.Replace(url, "postgres@", role+"@", 1)}
	d.pool = newPool(t, d.url, nil)
	d.store = newStore(t, d.pool, pgstore.Options{WithoutNotify: true})
	d.Client = rheo.New(d.store, nil)
	return d
}

// listCalls has a call of each function and the name of each view. The calls have the real IDs, which are no secret.
const listCalls = `SELECT ARRAY(
	SELECT format('%s(%s)', p.proname, (
		SELECT string_agg(format('%L::%s', CASE
			WHEN name = 'of_group' THEN (SELECT id::text FROM rheo_groups)
			WHEN name = 'of_stream' THEN (SELECT id::text FROM rheo_streams)
			WHEN name = 'stream' THEN 'orders'
			WHEN name = 'max_events' THEN '10'
			WHEN type = 'rheo_cursors'::regtype THEN (SELECT c::text FROM rheo_cursors c)
			WHEN type IN ('integer'::regtype, 'bigint'::regtype) THEN '0' END, type::regtype), ', ' ORDER BY n)
		FROM unnest(p.proargtypes::oid[], p.proargnames) WITH ORDINALITY AS a(type, name, n) WHERE type IS NOT NULL))
	FROM pg_proc p WHERE starts_with(p.proname, 'rheo_') AND p.prokind = 'f'
	UNION ALL
	SELECT viewname::text FROM pg_views WHERE starts_with(viewname, 'rheo_'))`

// A role learns nothing if each answer is the same with and without the data.
func TestRoleWithoutRightsReadsNothing(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	d := newDatabase(t, pgstore.Options{WithoutNotify: true})
	failOn(t, errorOf(d.createStream(t, "orders", 1, "g").Append(ctx, numberedEvents(3)...)))
	deliveries := d.mustFetch(t, "orders", "g", 3)
	failOn(t, d.settle(ctx, store.Settlement{Outcome: store.Retry, Delay: time.Hour, Reason: "declined"}, deliveries[0]))
	failOn(t, d.settle(ctx, store.Settlement{Outcome: store.Reject, Reason: "declined"}, deliveries[1]))

	const report = "SELECT retrying || ' ' || last_error FROM rheo_lag, rheo_leases WHERE state = 'retrying'"
	for grants, query := range map[string]string{
		"GRANT SELECT ON rheo_lag, rheo_leases TO @":                  report,
		"CREATE VIEW own AS " + report + "; GRANT SELECT ON own TO @": "TABLE own",
	} {
		if got := queryValue[string](t, openAsNewRole(t, d.url, grants).pool, query); got != "1 declined" {
			t.Errorf("after %s, the role reads %q", grants, got)
		}
	}
	const asOwner = "SELECT string_agg(proname, ' ' ORDER BY proname) FROM pg_proc WHERE prosecdef"
	if got := queryValue[string](t, d.pool, asOwner); got != "rheo_append rheo_cancel rheo_count_for_view" {
		t.Errorf("these functions run as their owner: %s; a new one must check its caller, or be revoked from PUBLIC", got)
	}

	stranger := openAsNewRole(t, d.url, "")
	ask := func(call string) string {
		var answer string
		err := stranger.pool.QueryRow(ctx, "SELECT coalesce(string_agg(r::text, ' '), '') FROM "+call+" r").Scan(&answer)
		if strings.Contains(fmt.Sprint(err), "permission denied for table") {
			return "permission denied" // the plan decides which of several tables the error names
		}
		return fmt.Sprint(answer, err)
	}
	answers := make(map[string]string)
	for _, call := range queryValue[[]string](t, d.pool, listCalls) {
		answers[call] = ask(call)
	}
	checkContains(t, "the answer of a view", answers["rheo_leases"], "permission denied")
	runSQL(t, d.url, queryValue[string](t, d.pool, "SELECT 'TRUNCATE ' || string_agg(tablename, ', ') FROM pg_tables WHERE schemaname = 'public'"))
	for call, answer := range answers {
		withoutData := ask(call)
		if withoutData != answer {
			t.Errorf("a role without rights reads %s from %s, and without the data %s", answer, call, withoutData)
		}
	}
}

const (
	hardenDefaults = "ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC"
	grantTables    = "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO @;"
	grantFunctions = "GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO @;"
)

// runMigrations applies the migrations from first to last, each in one transaction.
func runMigrations(tb testing.TB, url string, first, last int) {
	tb.Helper()
	pool := newPool(tb, url, nil)
	defer pool.Close()
	version := 0
	for _, sql := range pgstore.Migrations(nil) {
		version++
		if first <= version && version <= last {
			failOn(tb, errorOf(pool.Exec(tb.Context(), sql)))
		}
	}
}

// appendAndConsume does the work of a service.
func (d *database) appendAndConsume(t *testing.T) {
	t.Helper()
	failOn(t, d.store.Ping(t.Context()))
	orders := d.createStream(t, "orders", 1, "g")
	failOn(t, errorOf(orders.Append(t.Context(), rheo.Event{Key: "a"})))
	handler := handleInTx(d.pool, func(context.Context, pgx.Tx, *rheo.Delivery, json.RawMessage) error { return nil })
	failOn(t, errorOf(rheo.NewConsumer(orders.Group("g"), handler, nil).Drain(t.Context())))
	failOn(t, errorOf(orders.EraseKeys(t.Context(), "a")))
}

func TestUpgradeKeepsRights(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, c := range []struct {
		version             int
		usesTool, wasPublic bool
	}{{version: 23}, {version: 26, usesTool: true}, {version: 23, usesTool: true, wasPublic: true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			url := testservers.Postgres(t).Database(t)
			execute := ""
			if !c.wasPublic {
				runSQL(t, url, hardenDefaults)
				execute = grantFunctions
			}
			runMigrations(t, url, 1, c.version)
			runSQL(t, url, hardenDefaults+"; INSERT INTO rheo_streams (name, partitions, created_at) VALUES ('earlier', 1, now())")
			service := openAsNewRole(t, url, grantTables+execute)
			operator := openAsNewRole(t, url, grantTables+execute+"REVOKE UPDATE ON rheo_groups FROM @")
			reader := openAsNewRole(t, url, execute+`GRANT SELECT ON rheo_streams, rheo_partitions, rheo_events, rheo_kept, rheo_pending,
				rheo_moved, rheo_groups, rheo_ledgers, rheo_acked, rheo_rejected, rheo_rejected_counts TO @`)
			watcher := openAsNewRole(t, url, execute+"CREATE VIEW own AS SELECT unfinished FROM rheo_lag; GRANT SELECT ON own TO @")
			publisher := openAsNewRole(t, url, "GRANT EXECUTE ON FUNCTION rheo_append TO @")
			if c.usesTool {
				runMigrations(t, url, c.version+1, 9999)
			} else {
				openDatabase(t, url, pgstore.Options{}, nil)
			}

			service.appendAndConsume(t)
			failOn(t, errorOf(reader.store.Groups(ctx, "orders")))
			failOn(t, errorOf(watcher.pool.Exec(ctx, "TABLE own")))
			failOn(t, errorOf(publisher.pool.Exec(ctx, "SELECT rheo_append('orders')")))
			if c.version == 23 {
				failOn(t, operator.Stream("orders").Group("g").Seek(ctx, rheo.End))
			}
			if got := queryValue[bool](t, publisher.pool, "SELECT has_function_privilege('rheo_count_for_view'::regproc, 'EXECUTE')"); got != c.wasPublic {
				t.Errorf("a new function is public: %v, want %v", got, c.wasPublic)
			}
			if c.wasPublic && queryValue[bool](t, reader.pool, "SELECT has_function_privilege('rheo_append'::regproc, 'EXECUTE')") {
				t.Error("the upgrade lets a reader append")
			}
		})
	}
}

func TestPingNeedsTheFunctions(t *testing.T) {
	t.Parallel()
	d := newClosedDatabase(t)
	runSQL(t, d.url, "REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA public FROM PUBLIC")
	service := openAsNewRole(t, d.url, grantTables)
	narrower := openAsNewRole(t, d.url, "GRANT SELECT ON ALL TABLES IN SCHEMA public TO @; GRANT INSERT ON rheo_pending TO @")
	checkError(t, "Ping", service.store.Ping(t.Context()), rheo.ErrRefused, "GRANT EXECUTE")
	failOn(t, narrower.store.Ping(t.Context()))
	defects, err := d.store.Inspect(t.Context())
	if err != nil || len(defects) != 1 {
		t.Fatalf("the owner finds %v, %v; want one defect", defects, err)
	}
	runSQL(t, d.url, defects[0].Command)
	service.appendAndConsume(t)
}
