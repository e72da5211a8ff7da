package jobs

import (
	"cmp"
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/store"
)

// A policy can only tighten the limits of its group and consumer. A queue from Open therefore raises those to the highest
// of its policies, and gives the former limits to the policies that have none of their own.

// highestPolicy has the highest attempts and timeout that Handle has seen, each 0 if no policy sets it.
type highestPolicy struct {
	mu       sync.Mutex
	attempts int
	timeout  time.Duration
}

// These stand for a negative limit, which means none.
const (
	endlessAttempts = math.MaxInt
	endlessTimeout  = 100 * 365 * 24 * time.Hour
)

func countAttempts(limit int) int {
	if limit < 0 {
		return endlessAttempts
	}
	return limit
}

func (h *highestPolicy) add(policy *rheo.Policy) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.attempts = max(h.attempts, countAttempts(policy.MaxAttempts))
	h.timeout = max(h.timeout, policy.Timeout)
	if policy.Timeout < 0 {
		h.timeout = endlessTimeout
	}
}

func (h *highestPolicy) read() (attempts int, timeout time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.attempts, h.timeout
}

// raiseTimeout returns the timeout that it has replaced, or 0.
func raiseTimeout(options *rheo.ConsumerOptions, highest time.Duration) (former time.Duration) {
	former = cmp.Or(options.HandlerTimeout, consumer.DefaultHandlerTimeout)
	if former < 0 || highest <= former { // the consumer refuses a negative one
		return 0
	}
	options.HandlerTimeout = highest
	return former
}

// raiseAttempts is called regularly, because a starting process with older policies can lower the limit again. A limit
// that equals the highest policy has probably been raised before, so the former one is taken to be the default.
func (c *companion) raiseAttempts(ctx context.Context, highest int) error {
	if highest == 0 {
		return nil
	}
	info, err := c.group.Info(store.AllowPending(ctx))
	if err != nil || info.Config.StrictOrder {
		return err
	}
	stored := countAttempts(info.Config.MaxAttempts)
	if stored > highest {
		c.formerAttempts.Store(0)
		return nil
	}
	if stored == highest {
		c.formerAttempts.CompareAndSwap(0, int64(min(stored, changes.DefaultMaxAttempts)))
		return nil
	}
	c.formerAttempts.Store(int64(stored))
	config := &rheo.GroupConfig{MaxAttempts: highest}
	if highest == endlessAttempts {
		config.MaxAttempts = -1
	}
	_, err = c.stream.EnsureGroup(ctx, c.group.Name(), config)
	if errors.Is(err, rheo.ErrRefused) { // the jobs can run nevertheless
		c.warn(ctx, "cannot raise the group's MaxAttempts to that of the highest policy", err)
		return nil
	}
	return err
}

// completePolicy fills in the limits that the consumer would have had.
func (c *companion) completePolicy(policy *rheo.Policy) {
	policy.MaxAttempts = cmp.Or(policy.MaxAttempts, int(c.formerAttempts.Load()))
	policy.Timeout = cmp.Or(policy.Timeout, c.formerTimeout)
}
