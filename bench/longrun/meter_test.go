package longrun

import (
	_ "embed"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo/bench/internal/cputime"
)

var (
	//go:embed sql/totals.sql
	totalsSQL string
	//go:embed sql/statements.sql
	statementsSQL string
)

// latencies collects the latencies of one interval.
type latencies struct {
	mu           sync.Mutex
	milliseconds []float64
}

func (l *latencies) add(since time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.milliseconds = append(l.milliseconds, time.Since(since).Seconds()*1000)
}

// take summarizes the interval, and starts the next one.
func (l *latencies) take() (perSecond, p50, p99 float64) {
	l.mu.Lock()
	all := l.milliseconds
	l.milliseconds = nil
	l.mu.Unlock()
	if len(all) == 0 {
		return 0, 0, 0
	}
	slices.Sort(all)
	return float64(len(all)) / interval.Seconds(), all[len(all)/2], all[len(all)*99/100]
}

type totals struct {
	pages, walBytes, tableBytes float64
	cpu                         time.Duration
}

// meter measures the shop and its database server.
type meter struct {
	*shop
	admin     *pgxpool.Pool
	serverPID int
	previous  totals
}

func newMeter(s *shop, admin *pgxpool.Pool, serverPID int) *meter {
	if *isProfiled {
		_, err := admin.Exec(s.b.Context(), "CREATE EXTENSION pg_stat_statements")
		s.check(err)
	}
	m := &meter{shop: s, admin: admin, serverPID: serverPID}
	m.previous = m.readTotals()
	return m
}

func (m *meter) readTotals() totals {
	t := totals{cpu: cputime.Measure(m.serverPID)}
	m.check(m.admin.QueryRow(m.b.Context(), totalsSQL).Scan(&t.pages, &t.walBytes, &t.tableBytes))
	return t
}

func (m *meter) takeSample() (s sample) {
	s.Placed, _, _ = m.placed.take()
	s.Billed, s.P50, s.P99 = m.billed.take()
	s.Mailed, _, _ = m.mailed.take()
	_, _, s.VisitP99 = m.visited.take()
	now := m.readTotals()
	orders := max(1, s.Placed*interval.Seconds())
	s.Pages = (now.pages - m.previous.pages) / orders
	s.WAL = (now.walBytes - m.previous.walBytes) / 1000 / orders
	s.CPU = 100 * (now.cpu - m.previous.cpu).Seconds() / interval.Seconds()
	s.Megabytes = now.tableBytes / 1e6
	m.previous = now
	return s
}

// printStatements prints what the most expensive statements have cost per order since the last call.
func (m *meter) printStatements(orders float64) {
	rows, _ := m.admin.Query(m.b.Context(), statementsSQL) // ForEachRow returns the error
	var calls, pages, milliseconds float64
	var text string
	_, err := pgx.ForEachRow(rows, []any{&calls, &pages, &milliseconds, &text}, func() error {
		fmt.Printf("  %6.3f calls %7.1f pages %5.2f ms  %s\n", calls/orders, pages/orders, milliseconds/orders, text)
		return nil
	})
	m.check(err)
	_, err = m.admin.Exec(m.b.Context(), "SELECT pg_stat_statements_reset()")
	m.check(err)
}
