package dbpool

import (
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

// Whatever the server does, tryConnect never waits, asks the server at a limited rate, and withholds neither an idle
// connection nor, for longer than connectInterval, a server that is back.
func TestRefusalsArePacedWithoutWaiting(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(tier.Seed(t), 0))
		h := Handler{Logger: slog.New(slog.DiscardHandler)}
		var l Limiter
		var isDown bool
		var refused int // since the latest connection
		var firstRefusedAt, askedAt time.Time
		for range 20_000 {
			time.Sleep(time.Duration(random.IntN(20)) * time.Millisecond)
			if random.IntN(200) == 0 {
				isDown = !isDown
			}
			var pool Pool
			if random.IntN(300) == 0 {
				pool.Idle = 1
			}
			now := time.Now()
			mustAsk := pool.Idle > 0 || refused < freeRefusals || now.Sub(askedAt) >= connectInterval
			hasAsked := false
			err := l.tryConnect(t.Context(), h, pool, func() error {
				hasAsked = true
				askedAt = now
				if !isDown || pool.Idle > 0 {
					refused = 0
					return nil
				}
				if refused == 0 {
					firstRefusedAt = now
				}
				refused++
				return io.EOF
			})
			if hasAsked != mustAsk || time.Since(now) > 0 {
				t.Fatalf("after %d refusals, tryConnect took %v; it asked the pool: %t, want %t", refused, time.Since(now), hasAsked, mustAsk)
			}
			if refused > 0 != errors.Is(err, io.EOF) {
				t.Fatalf("after %d refusals, tryConnect returned %v", refused, err)
			}
			outage := now.Sub(firstRefusedAt)
			if RetryDelay(err) > outage/5+freeRefusals*delayPerRefusal {
				t.Fatalf("the retry delay is %v after an outage of %v", RetryDelay(err), outage)
			}
		}
	})
}
