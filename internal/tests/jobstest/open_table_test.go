package jobstest_test

import (
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// openWithTable opens the queue "mail" with a high priority, in a process of its own.
func (b *testbed) openWithTable(table string) (*jobs.Table[*sql.Tx], error) {
	client, txs := b.newClientOn(b.db)
	return jobs.Open(b.t.Context(), client, txs, "mail", &jobs.Options{Table: table, Priorities: []jobs.Priority{jobs.High}})
}

func (b *testbed) hasTable(name string) bool {
	_, err := b.db.ExecContext(b.t.Context(), "DELETE FROM "+name+" WHERE 1 = 0")
	return err == nil
}

func (b *testbed) listRecordedTables(stream string) string {
	b.t.Helper()
	info, err := b.Stream().Client().Stream(stream).Info(b.t.Context())
	must(b.t, err)
	var names []string
	for _, table := range info.JobTables {
		names = append(names, table.Name)
	}
	return fmt.Sprint(names)
}

func TestOpenRefusesAnotherTable(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		m := b.openMailer()
		_, err := b.openWithTable("other")
		expectError(b.t, err, rheo.ErrConflict, "has its jobs in the table rheo_jobs,")
		expect(b.t, b.hasTable("other"), false)
		expect(b.t, b.listRecordedTables("mail"), "[rheo_jobs]")
		_, err = m.client.Stream("mail:high").Info(b.t.Context())
		expectError(b.t, err, rheo.ErrNotFound, "")

		_, err = jobs.New(b.t.Context(), m.Stream().Group("auditors"), m.txs, &jobs.Options{Table: "other"})
		must(b.t, err)
		_, err = b.openWithTable("other") // which only another group uses
		expectError(b.t, err, rheo.ErrConflict, "has its jobs in the table rheo_jobs,")
	})
}

func TestOnlyOneTableWinsANewQueue(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		errs := make([]error, 6)
		var starts sync.WaitGroup
		for i := range errs {
			starts.Go(func() { _, errs[i] = b.openWithTable(fmt.Sprint("table", i%2)) })
		}
		starts.Wait()
		recorded := b.listRecordedTables("mail")
		expect(b.t, b.listRecordedTables("mail:high"), recorded)
		for i, err := range errs {
			if recorded == fmt.Sprintf("[table%d]", i%2) {
				must(b.t, err)
			} else {
				expectError(b.t, err, rheo.ErrConflict, "Options.Table")
			}
		}
		expect(b.t, errors.Is(errs[0], rheo.ErrConflict) != errors.Is(errs[1], rheo.ErrConflict), true)
	})
}

func TestUnusableTableDoesNotStickToTheQueue(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		b.exec("CREATE TABLE mine (id integer)")
		_, err := b.openWithTable("mine")
		expectError(b.t, err, rheo.ErrRefused, "choose another Options.Table")
		_, err = b.openWithTable("other")
		must(b.t, err)
	})
}

func TestQueueFollowsARenamedTableAfterNew(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		m := b.openMailer(jobs.High)
		id := m.add(jobs.WithPriority(Export.New("secret", ""), jobs.High))
		_, err := m.Stream().EraseKeys(ctx, "nobody") // from now on, the client doesn't look for new tables
		must(t, err)
		b.renameTable("rheo_jobs", "renamed")
		_, err = m.Stream().EraseKeys(ctx, "nobody")
		expectError(t, err, rheo.ErrRefused, "call jobs.New once")
		_, err = b.openWithTable("renamed")
		expectError(t, err, rheo.ErrConflict, "call jobs.New once")

		_, err = jobs.New(ctx, m.Stream().Group("workers"), m.txs, &jobs.Options{Table: "renamed"})
		must(t, err)
		m.Table, err = b.openWithTable("renamed")
		must(t, err)
		m.drain(m.route(succeed, succeed), nil)
		expect(t, m.job(id).Status, jobs.Succeeded)
		_, err = m.client.Stream("mail").EraseKeys(ctx, "secret")
		must(t, err)
		expect(t, b.count("renamed WHERE job_key = 'secret'"), 0)
	})
}

// The stream records a table outside the store's schema with that schema, which a missing table doesn't reveal.
func TestOpenKnowsItsTableByAnyName(t *testing.T) {
	onDatabases(t, []string{"postgres"}, func(b *testbed) {
		client := b.openClient("events.rheo_")
		open := func(table string) error {
			_, err := jobs.Open(b.t.Context(), client, rheo.NewTransactor(b.db, b.db.BeginTx, nil), "mail", &jobs.Options{Table: table})
			return err
		}
		must(b.t, open("work"))
		must(b.t, open("public.work"))
		expectError(b.t, open("events.work"), rheo.ErrConflict, "has its jobs in the table public.work,")
		expect(b.t, b.hasTable("events.work"), false)
		b.exec("DROP TABLE work")
		must(b.t, open("work"))
		expect(b.t, b.hasTable("public.work"), true)
	})
}

func TestOpenRefusesABadName(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		client, txs := b.newClientOn(b.db)
		for _, name := range []string{"", "a\x00b", "a\xffb"} {
			_, err := jobs.Open(b.t.Context(), client, txs, name, &jobs.Options{Table: "other"})
			expectError(b.t, err, rheo.ErrInvalid, "name")
		}
		expect(b.t, b.hasTable("other"), false)
	})
}
