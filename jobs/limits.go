package jobs

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/store"
)

// A policy can only tighten the limits of its group and consumer. A queue from Open therefore raises those to the highest
// of its policies, and applies the former limits to the other types. The group's limit is shared by all processes and
// outlasts them, so the stream records its former value.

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

// normalizeAttempts makes limits comparable, so that none is higher than an endless one.
func normalizeAttempts(limit int) int {
	if limit < 0 {
		return endlessAttempts
	}
	return limit
}

func (h *highestPolicy) add(policy *rheo.Policy) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.attempts = max(h.attempts, normalizeAttempts(policy.MaxAttempts))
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

// raiseAttempts is called regularly, because a starting process can lower the limit again.
func (c *companion) raiseAttempts(ctx context.Context, record jobtable.Queue, highest int) error {
	if highest == 0 && record.RaisedTo == 0 {
		return nil
	}
	info, err := c.group.Info(store.AllowPending(ctx))
	if err != nil || info.Config.StrictOrder {
		return err
	}
	stored := info.Config.MaxAttempts
	isTooLow := normalizeAttempts(stored) < highest
	switch {
	case record.HasRaised(stored):
	case isTooLow:
		record.RaisedFrom = stored
	default: // somebody has chosen this limit for all types
		record.RaisedFrom = 0
	}
	c.formerAttempts.Store(int64(record.RaisedFrom))
	switch {
	case isTooLow:
		err = c.storeAttempts(ctx, record, &info, highest)
	case record.IsRaising() && !c.isRunning.Load(): // only after a restart, so that a deploy's old processes don't interfere
		err = c.endInterruptedRaise(ctx, record, stored)
	}
	if errors.Is(err, rheo.ErrRefused) { // the jobs can run nevertheless
		c.warn(ctx, "cannot raise the group's MaxAttempts to that of the highest policy", err)
		return nil
	}
	return err
}

// readFormerAttempts is for a table from New, whose group may have been raised while its program used Open.
func (c *companion) readFormerAttempts(ctx context.Context) error {
	wasRaised := func(record jobtable.Queue) bool {
		return record.Name == c.table.Name && record.Group == c.group.Name() && record.RaisedTo != 0
	}
	if !slices.ContainsFunc(c.known.Load().Queues, wasRaised) {
		return nil
	}
	infos, err := rheohook.Jobs.ReadStreams(c.stream.Client(), ctx, c.stream.Name())
	if err != nil || len(infos) == 0 {
		return err
	}
	for _, table := range infos[0].JobTables {
		if record := jobtable.Queue(table); wasRaised(record) {
			return c.raiseAttempts(ctx, record, 0)
		}
	}
	return nil
}

// storeAttempts changes the group and the stream's record, which can't share a transaction. The record must explain the
// group's limit wherever a crash stops us. If that limit is already a raised one, the record therefore first says that
// it is changing (see [jobtable.Queue.IsRaising]), and gets the new value last.
func (c *companion) storeAttempts(ctx context.Context, record jobtable.Queue, info *rheo.GroupInfo, limit int) error {
	if limit == endlessAttempts {
		limit = -1
	}
	record.RaisedTo = limit
	interim := record
	if info.Config.MaxAttempts != record.RaisedFrom {
		interim.RaisedTo = record.RaisedFrom
	}
	if err := c.pool.RecordQueue(ctx, c.stream.Name(), interim); err != nil {
		return err
	}
	err := rheohook.Funcs.RaiseAttempts(c.group, ctx, info, limit)
	if err != nil || interim == record {
		return err
	}
	return c.pool.RecordQueue(ctx, c.stream.Name(), record)
}

// endInterruptedRaise records the limit that the group has been left with.
func (c *companion) endInterruptedRaise(ctx context.Context, record jobtable.Queue, stored int) error {
	record.RaisedTo = stored
	if stored == record.RaisedFrom { // a starting program has set the group's own limit again
		record.RaisedFrom = 0
	}
	return c.pool.RecordQueue(ctx, c.stream.Name(), record)
}

// restoreTimeout gives a delivery the HandlerTimeout that the consumer would have had, so that a handler that hangs is
// replaced as soon as without the longer policies.
func (c *companion) restoreTimeout(d *rheo.Delivery) {
	if c.formerTimeout > 0 {
		rheohook.Jobs.SetTimeout(d, c.formerTimeout)
	}
}

// fitLimits completes a type's policy, and gives the delivery the time that the policy asks for.
func (c *companion) fitLimits(d *rheo.Delivery, policy *rheo.Policy) {
	const margin = time.Second // lets the policy's timeout come first, whose error names the right setting
	policy.MaxAttempts = cmp.Or(policy.MaxAttempts, int(c.formerAttempts.Load()))
	switch {
	case c.formerTimeout == 0:
	case policy.Timeout < 0:
		policy.Timeout = 0
		rheohook.Jobs.SetTimeout(d, endlessTimeout)
	case policy.Timeout > c.formerTimeout:
		rheohook.Jobs.SetTimeout(d, min(policy.Timeout, endlessTimeout)+margin)
	}
}
