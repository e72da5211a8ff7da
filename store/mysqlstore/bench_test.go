package mysqlstore_test

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

// BenchmarkIdleGroups measures what 100 groups without events cost the server. One operation is one second. It needs Linux.
func BenchmarkIdleGroups(b *testing.B) {
	for _, streams := range []int{1, 100} {
		b.Run(fmt.Sprint("streams=", streams), func(b *testing.B) {
			p := newProcess(b, newDatabase(b), nil)
			var consumers sync.WaitGroup
			b.Cleanup(consumers.Wait)
			for i := range 100 {
				p.useStream(fmt.Sprint("s", i%streams), false)
				group, err := p.stream.EnsureGroup(b.Context(), fmt.Sprint("g", i), nil)
				noError(b, err)
				ignore := func(context.Context, *rheo.Delivery) error { return nil }
				consumers.Go(func() { _ = rheo.NewConsumer(group, ignore, nil).Run(b.Context()) })
			}
			<-time.After(2 * time.Second) // the watcher slows down
			const show = "SHOW GLOBAL STATUS LIKE 'Questions'"
			statements, cpu := sumStatus(b, p.db, show), readServerCPU(b, p.db)
			for b.Loop() {
				<-time.After(time.Second)
			}
			b.ReportMetric(float64(sumStatus(b, p.db, show)-statements)/b.Elapsed().Seconds(), "statements/s")
			b.ReportMetric(100*(readServerCPU(b, p.db)-cpu).Seconds()/b.Elapsed().Seconds(), "%core")
		})
	}
}

func readServerCPU(b *testing.B, db *sql.DB) time.Duration {
	b.Helper()
	pid, err := os.ReadFile(queryValue[string](b, db, "SELECT @@pid_file"))
	noError(b, err)
	stat, err := os.ReadFile("/proc/" + strings.TrimSpace(string(pid)) + "/stat")
	if err != nil {
		b.Skip("the system does not show the CPU time of the server:", err)
	}
	var user, system int64
	_, err = fmt.Sscan(strings.Join(strings.Fields(string(stat))[13:15], " "), &user, &system)
	noError(b, err)
	return time.Duration(user+system) * 10 * time.Millisecond
}

// BenchmarkIdleTransaction appends, fetches and settles one event, in turns with and without a transaction that has read and appended.
func BenchmarkIdleTransaction(b *testing.B) {
	p := newProcess(b, newDatabase(b), nil)
	for round := range 10 {
		b.Run(fmt.Sprint("open=", round%2 == 1), func(b *testing.B) {
			if round%2 == 1 {
				tx := p.appendInTx(rheo.Event{})
				defer func() { noError(b, tx.Rollback()) }()
			}
			var times []time.Duration
			for b.Loop() {
				began := time.Now()
				p.appendTo(0)
				p.ackLeases(p.fetchLeases(1))
				times = append(times, time.Since(began))
			}
			slices.Sort(times)
			b.ReportMetric(float64(times[len(times)*99/100].Microseconds()), "p99-µs")
		})
	}
}
