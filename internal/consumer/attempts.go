package consumer

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// A store only counts attempts. The run decides which one is the last, because a type's policy may allow more than the
// group does, and only this process knows the policy.
//
// A failed last attempt stays a retry for the circuit breaker, which may spare it, and for the events ordered behind it,
// which are released. It becomes a rejection only on its way to the store (lease.Decision.IsLast).

// attemptLimit is the group's MaxAttempts. Any goroutine may use it.
type attemptLimit struct {
	value atomic.Int64 // as of the last describeGroup

	mu     sync.Mutex
	readAt time.Time // see confirmMaxAttempts
}

// MaxAttempts returns the group's limit, which is negative if there is none.
func (r *Run) MaxAttempts() int { return int(r.attempts.value.Load()) }

// MaxAttemptsOf returns the limit of the policy that has handled the delivery, or else that of its group.
func MaxAttemptsOf(l *lease.Lease) int { return cmp.Or(l.PolicyAttempts(), RunOf(l).MaxAttempts()) }

// markLastAttempts marks the retries that must be stored as rejections.
func (r *Run) markLastAttempts(ctx context.Context, batch []lease.Settlement) {
	for i := range batch {
		s := &batch[i]
		if s.Decision.Outcome != store.Retry {
			continue
		}
		if s.Lease.IsOutOfAttempts(r.MaxAttempts()) {
			r.confirmMaxAttempts(ctx, s.Lease)
		}
		s.Decision.IsLast = s.Lease.IsOutOfAttempts(r.MaxAttempts())
	}
}

// confirmMaxAttempts rereads the group before an event becomes a dead letter, because an operator may have raised the
// limit or set StrictOrder to prevent just that. For a second, one read serves all the events fetched before it.
func (r *Run) confirmMaxAttempts(ctx context.Context, l *lease.Lease) {
	r.attempts.mu.Lock()
	defer r.attempts.mu.Unlock()
	if time.Since(r.attempts.readAt) < min(l.TimeSinceFetch(), time.Second) {
		return
	}
	r.attempts.readAt = time.Now()
	_, _ = r.describeGroup(ctx) // after an error, the known limit stands
}
