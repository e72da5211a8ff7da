package jobstest_test

import (
	"context"
	"database/sql"
	"net/url"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/jobs"
)

// listSQLModes returns all the modes that the server knows, and all but ORACLE, which has a parser of its own.
func (b *testbed) listSQLModes() []string {
	b.t.Helper()
	var version, all string
	must(b.t, b.db.QueryRowContext(b.t.Context(), "SELECT version()").Scan(&version))
	if !strings.Contains(version, "MariaDB") { // MySQL doesn't list its modes
		return []string{"ANSI,TRADITIONAL,ALLOW_INVALID_DATES,HIGH_NOT_PRECEDENCE,NO_AUTO_VALUE_ON_ZERO,NO_BACKSLASH_ESCAPES,NO_DIR_IN_CREATE," +
			"NO_UNSIGNED_SUBTRACTION,PAD_CHAR_TO_FULL_LENGTH,TIME_TRUNCATE_FRACTIONAL"}
	}
	const query = "SELECT enum_value_list FROM information_schema.system_variables WHERE variable_name = 'sql_mode'"
	must(b.t, b.db.QueryRowContext(b.t.Context(), query).Scan(&all))
	return []string{all, strings.Replace(all, "ORACLE,", "", 1)}
}

// inEachSQLMode passes a testbed with a new database, which all of its connections use in that mode.
func inEachSQLMode(t *testing.T, test func(*testbed)) {
	t.Helper()
	onDatabases(t, []string{"mysql"}, func(b *testbed) {
		for _, mode := range b.listSQLModes() {
			b.t.Log(mode)
			other := *b
			server := testservers.MySQL(b.t)
			other.url = server.DSN(server.CreateDatabase(b.t))
			other.app = b.keep(openSQL(b.t.Context(), other.url, "?sql_mode="+url.QueryEscape("'"+mode+"'"), nil))
			test(&other)
		}
	})
}

func TestEverySQLMode(t *testing.T) {
	inEachSQLMode(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		b.migrate(&jobs.Options{Table: "scripted"})
		b.tryEverything()

		// The store passes every value as a parameter to a transaction that isn't a plain *sql.Tx.
		type wrappedTx struct{ *sql.Tx }
		begin := func(ctx context.Context, options *sql.TxOptions) (wrappedTx, error) {
			tx, err := b.db.BeginTx(ctx, options)
			return wrappedTx{tx}, err
		}
		txs := rheo.NewTransactor(b.db, begin, nil)
		queue, err := jobs.Open(ctx, b.group.Stream().Client(), txs, "mail", &jobs.Options{Priorities: []jobs.Priority{jobs.Low}})
		must(t, err)
		members := []jobs.Request{{Event: Export.New("", "")}, {Event: jobs.WithPriority(Export.New("member", ""), jobs.Low)}}
		must(t, txs.Run(ctx, func(tx wrappedTx) error {
			_, _, err := queue.InsertBatchTx(ctx, tx, members, Export.New("last", ""))
			return err
		}))
		work := rheo.InTx(txs, func(context.Context, wrappedTx, *rheo.Delivery, string) error { return nil })
		_, err = queue.NewConsumer(rheo.Route(Export.Handle(work)), nil).Drain(ctx)
		must(t, err)
		counts, err := b.admin().Count(ctx, jobs.Filter{Streams: []string{"mail"}}, 0)
		must(t, err)
		expect(t, counts[jobs.Succeeded], 3)
	})
}

func TestUpgradeInEverySQLMode(t *testing.T) {
	inEachSQLMode(t, func(b *testbed) {
		options := &jobs.Options{Table: "earlier"}
		b.createOldTable(options.Table)
		group := b.ensureWorkers(b.group.Stream().Client(), newName())
		old := &oldQueue{b, options.Table, group.Stream()}
		queued := old.add("queued", "queued", false, "logged")
		old.add("succeeded", "succeeded", false, "gone")
		old.add("cancelled", "cancelled", true, "logged")

		b.withGroup(group, options).expectKeyTaken("queued", queued)
		expect(b.t, b.count("earlier WHERE unique_key IS NOT NULL OR LENGTH(stopping_key) > 0"), 1)
	})
}
