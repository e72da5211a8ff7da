package diagnosis_test

import (
	"context"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// PoolUsage describes a pool for which three callers have been waiting since fullSince, if that is set.
func (w *watchedStore) PoolUsage() dbpool.Usage {
	if w.fullSince.IsZero() {
		return dbpool.Usage{}
	}
	return dbpool.Usage{Pool: dbpool.Pool{Size: 4, Setting: "SetMaxOpenConns"}, Waited: 3 * time.Since(w.fullSince)}
}

// expectOnly checks the only finding that a backlog has after 100 seconds.
func (s *service) expectOnly(cause diagnosis.Cause, parts ...string) diagnosis.Finding {
	s.Helper()
	findings := s.expect(100*time.Second, "", parts...).Findings
	if len(findings) != 1 || findings[0].Cause != cause {
		s.Fatalf("got %+v, want only %s", findings, cause)
	}
	return findings[0]
}

func TestAdviceRestsOnMeasurements(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	limited := rheo.GroupConfig{MaxConcurrent: 2}
	simulate(t, "the limit is used up", limited, func(s *service) {
		s.add(500, "")
		s.start(take(time.Second, nil), nil)
		s.expectOnly(diagnosis.ConcurrencyLimited, "2.0 of 10 handlers", "--max-concurrent")
	})
	simulate(t, "the store is slow", limited, func(s *service) {
		s.store.fetchTime = 2 * time.Second
		s.add(3000, "")
		s.start(succeed, &rheo.ConsumerOptions{MaxInFlight: 10})
		s.expectOnly(diagnosis.StoreSlow, "A store call takes")
	})
	simulate(t, "a batch is one call", plain, func(s *service) {
		s.store.fetchTime = 2 * time.Second
		s.add(9000, "")
		handler := func(ctx context.Context, _ []*rheo.Delivery) error { return take(time.Second, nil)(ctx, nil) }
		consumer := rheo.NewBatchConsumer(s.group, handler, &rheo.ConsumerOptions{Concurrency: 2, BatchSize: 20, MaxInFlight: 40})
		s.running.Go(func() { s.must(consumer.Run(s.Context())) })
		s.expectOnly(diagnosis.StoreSlow)
	})
	simulate(t, "the application has filled the pool", limited, func(s *service) {
		s.store.fullSince = time.Now()
		s.add(500, "")
		s.start(take(time.Second, nil), nil)
		s.expectOnly(diagnosis.PoolFull, "Raise SetMaxOpenConns to 15")
	})
	simulate(t, "the cause is unknown", plain, func(s *service) {
		s.store.fetchTime = 90 * time.Millisecond
		s.add(2000, "")
		s.start(take(time.Millisecond, nil), &rheo.ConsumerOptions{Concurrency: 1, MaxInFlight: 1})
		if f := s.expectOnly(diagnosis.Backlog, "0.0 of 1 handler"); f.Advice != "" {
			s.Errorf("the advice is %q", f.Advice)
		}
	})
}
