package jobstest_test

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

func TestProgressIsSavedWhileTheJobRuns(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		m := b.openMailer()
		m.configure("mail", &rheo.GroupConfig{MinRetryDelay: time.Millisecond})
		reports := make(chan string)
		m.start(m.route(func(ctx context.Context, _ *rheo.Delivery, _ string) error {
			for {
				select {
				case <-t.Context().Done():
					return nil
				case text := <-reports:
					jobs.SetProgress(ctx, text)
					if text == "failing" {
						return errBusy
					}
					if text == "done" {
						return nil
					}
				}
			}
		}, succeed), nil)
		awaitProgress := func(id, want string) {
			t.Helper()
			waitFor(t, want, func() string { return fmt.Sprint(m.job(id).Status, "/", m.job(id).Attempt, " ", m.job(id).Progress) })
		}
		id := m.add(Export.New("", ""))
		reports <- "1 of\x00 \xff2 ü" + strings.Repeat("!", 2000)
		awaitProgress(id, "running/1 1 of 2 ü"+strings.Repeat("!", 1024-11))
		reports <- "failing"
		awaitProgress(id, "running/2 ")
		reports <- "done"
		awaitProgress(id, "succeeded/2 done")

		id = m.add(Export.New("alice", ""))
		reports <- "alice's secret"
		awaitProgress(id, "running/1 alice's secret")
		_, err := m.EraseKeys(t.Context(), "alice")
		must(t, err)
		reports <- "done"
		awaitProgress(id, "succeeded/1 ")
	})
}

func TestProgressIsFreshAndCheap(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		b.exec(`CREATE TABLE writes (n integer); CREATE TRIGGER count_writes AFTER UPDATE ON rheo_jobs BEGIN INSERT INTO writes VALUES (1); END`)
		id := m.add(Export.New("", ""))
		m.drain(m.route(func(ctx context.Context, _ *rheo.Delivery, _ string) error {
			for i := range 5000 {
				jobs.SetProgress(ctx, fmt.Sprint(i))
				passTime(time.Millisecond)
				var shown int
				if _, _ = fmt.Sscan(m.job(id).Progress, &shown); i-shown > 1000 {
					return rheo.Reject(fmt.Errorf("the job shows %d at %d", shown, i))
				}
			}
			passTime(10 * time.Second) // without news
			return nil
		}, succeed), nil)
		expect(b.t, fmt.Sprint(m.job(id).Status, m.job(id).Error), "succeeded")
		expect(b.t, b.count("writes"), 10) // the start, eight reports and the save
	})
}

// A progress changes the row after the snapshot of the handler's transaction.
func TestProgressInATransactionWithASnapshot(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		m := b.openMailer()
		a := b.openApp()
		txs := rheo.NewTransactor(a.db, func(ctx context.Context, _ *sql.TxOptions) (*sql.Tx, error) {
			return a.db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
		}, nil)
		id := m.add(Export.New("", ""))
		result := m.drain(m.route(rheo.InTx(txs, func(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, _ string) error {
			var rows int
			must(b.t, tx.QueryRowContext(ctx, "SELECT count(*) FROM rheo_jobs").Scan(&rows))
			jobs.SetProgress(ctx, "half")
			waitFor(b.t, "half", func() string { return m.job(id).Progress })
			jobs.SetResult(ctx, "done")
			return m.CompleteTx(ctx, tx)
		}), succeed), nil)
		job := m.job(id)
		expect(b.t, fmt.Sprint(job.Status, "/", job.Attempt, " ", job.Result, result.LastError), "succeeded/1 done")
	})
}
