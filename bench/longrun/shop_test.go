package longrun

import (
	"context"
	_ "embed"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

const (
	processes       = 3 // simulated, each with its own pool and client
	customers       = 1000
	visitsPerSecond = 50
	requestWorkers  = 8 // for orders, and as many again for visits
	mailTime        = 20 * time.Millisecond
)

var (
	//go:embed sql/schema.sql
	schemaSQL string
	//go:embed sql/visit.sql
	visitSQL string
)

type order struct {
	ID       int64
	Customer int
	At       time.Time
	Text     string
}

// publisher asks for an order to be billed and mailed, in the order's transaction.
type publisher func(context.Context, pgx.Tx, order) error

// shop is the application, which is the same for both systems.
type shop struct {
	b          *testing.B
	url        string
	pool       *pgxpool.Pool
	publishers []publisher
	lastID     atomic.Int64

	placed, billed, mailed, visited latencies
}

func openShop(b *testing.B, url string) *shop {
	b.Helper()
	s := &shop{b: b, url: url}
	s.pool = s.openPool(2 * requestWorkers)
	_, err := s.pool.Exec(b.Context(), schemaSQL)
	s.check(err)
	return s
}

func (s *shop) check(err error) {
	s.b.Helper()
	if err != nil {
		s.b.Fatal(err)
	}
}

// report is like check, but for the goroutines that are cancelled at the end of the run.
func (s *shop) report(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		s.b.Error(err)
	}
}

func (s *shop) openPool(size int32) *pgxpool.Pool {
	config, err := pgxpool.ParseConfig(s.url)
	s.check(err)
	config.MaxConns = size
	pool, err := pgxpool.NewWithConfig(s.b.Context(), config)
	s.check(err)
	s.b.Cleanup(pool.Close)
	return pool
}

// serveRequests calls serve at random times until ctx is cancelled. Latencies count from a request's arrival, so they
// include its time in the queue. If a second's worth of requests is already waiting, new ones are dropped.
func (s *shop) serveRequests(ctx context.Context, perSecond int, serve func(ctx context.Context, arrived time.Time) error) {
	arrivals := make(chan time.Time, perSecond)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer close(arrivals)
	for range requestWorkers {
		workers.Go(func() {
			for arrived := range arrivals {
				s.report(ctx, serve(ctx, arrived))
			}
		})
	}
	next := time.Now()
	for ctx.Err() == nil {
		next = next.Add(time.Duration(rand.ExpFloat64() * float64(time.Second) / float64(perSecond)))
		waitUntil(ctx, next)
		select {
		case arrivals <- next:
		default:
		}
	}
}

func (s *shop) placeOrder(ctx context.Context, arrived time.Time) error {
	defer s.placed.add(arrived)
	o := order{ID: s.lastID.Add(1), Customer: rand.N(customers), At: arrived, Text: strings.Repeat("x", 200)}
	return pgx.BeginFunc(ctx, s.pool, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "INSERT INTO orders VALUES ($1, $2)", o.ID, o.Customer); err != nil {
			return err
		}
		return s.publishers[o.ID%processes](ctx, tx, o)
	})
}

func (s *shop) recordVisit(ctx context.Context, arrived time.Time) error {
	defer s.visited.add(arrived)
	_, err := s.pool.Exec(ctx, visitSQL, rand.N(customers))
	return err
}

func (s *shop) bill(ctx context.Context, tx pgx.Tx, o order) error {
	s.billed.add(o.At)
	_, err := tx.Exec(ctx, "INSERT INTO invoices VALUES ($1)", o.ID)
	return err
}

// mail fails once for one order in a hundred.
func (s *shop) mail(ctx context.Context, o order, attempt int) error {
	waitUntil(ctx, time.Now().Add(mailTime))
	if attempt == 1 && o.ID%100 == 0 {
		return errors.New("the provider is busy")
	}
	s.mailed.add(o.At)
	return nil
}
