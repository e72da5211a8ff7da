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
	"github.com/rheo-go/rheo/internal/tests/testservers"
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
			<-time.After(5 * time.Second) // the watcher slows down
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

// BenchmarkBinaryLog measures how much an event with a payload of 200 bytes adds to the binary log, with its delivery, in batches of 100.
func BenchmarkBinaryLog(b *testing.B) {
	b.Run("defaults", func(b *testing.B) { measureBinaryLog(b) })
	b.Run("rows", func(b *testing.B) { measureBinaryLog(b, "--binlog-format=ROW") })
	b.Run("only rows", func(b *testing.B) {
		measureBinaryLog(b, "--binlog-format=ROW", "--loose-binlog-annotate-row-events=OFF")
	})
}

func measureBinaryLog(b *testing.B, settings ...string) {
	b.Helper()
	server := testservers.OwnMySQL(b, append(settings, "--log-bin=binlog", "--server-id=1")...)
	p := newProcess(b, server.DSN(server.CreateDatabase(b)), nil)
	logFile := queryValue[string](b, p.db, "SELECT @@log_bin_basename") + ".000001"
	readSize := func() float64 {
		file, err := os.Stat(logFile)
		noError(b, err)
		return float64(file.Size())
	}
	batch := slices.Repeat([]rheo.Event{{Key: "order-00001", Type: "order.placed", Payload: rheo.JSON(strings.Repeat("x", 198))}}, 100)
	before := readSize()
	for b.Loop() {
		_, err := p.stream.Append(b.Context(), batch...)
		noError(b, err)
		p.ackLeases(p.fetchLeases(len(batch)))
	}
	b.ReportMetric((readSize()-before)/float64(b.N*len(batch)), "B/event")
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
