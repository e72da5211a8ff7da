package consumertest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

var inKeyOrder = rheo.GroupConfig{Ordering: rheo.OrderingKey, MaxAttempts: 1000, MinRetryDelay: time.Millisecond, MaxRetryDelay: time.Second}

// appendKeys appends n events with random keys.
func (b *testbed) appendKeys(n, keys int) {
	b.t.Helper()
	events := make([]rheo.Event, n)
	for i := range events {
		events[i].Key = fmt.Sprint("key ", rand.IntN(keys))
	}
	_, err := b.direct.Stream().Append(b.t.Context(), events...)
	b.must(err)
}

// keyChecker fails the test if two events of a key are handled at the same time, or not in order.
type keyChecker struct {
	t       *testing.T
	mu      sync.Mutex
	working map[string]int64
	last    map[string]int64
}

func newKeyChecker(t *testing.T) *keyChecker {
	t.Helper()
	return &keyChecker{t: t, working: make(map[string]int64), last: make(map[string]int64)}
}

func (c *keyChecker) begin(d *rheo.Delivery) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if other, busy := c.working[d.Key]; busy || d.Sequence <= c.last[d.Key] {
		c.t.Errorf("%s: event %d begins after %d, while %d is handled", d.Key, d.Sequence, c.last[d.Key], other)
	}
	c.working[d.Key] = d.Sequence
}

func (c *keyChecker) end(d *rheo.Delivery, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.working, d.Key)
	if finishes := err == nil || errors.Is(err, errRejected); finishes {
		c.last[d.Key] = d.Sequence
	}
}

var errRejected = errors.New("rejected")

// decideAtRandom mostly returns nil.
func decideAtRandom() error {
	switch rand.IntN(20) {
	case 0:
		return errHandler
	case 1:
		return rheo.RetryAfter(0, errHandler)
	case 2:
		return rheo.Release(time.Duration(rand.IntN(10)) * time.Millisecond)
	case 3:
		return rheo.Reject(errRejected)
	}
	return nil
}

func (c *keyChecker) handle(_ context.Context, d *rheo.Delivery) error {
	c.begin(d)
	passTime(time.Duration(rand.IntN(5)) * time.Millisecond)
	err := decideAtRandom()
	c.end(d, err)
	return err
}

// Three processes handle events, and many handlers fail. Each key stays in order.
func TestKeysStayInOrder(t *testing.T) {
	t.Parallel()
	for range 5 {
		withConfig(t, 4, inKeyOrder, func(b *testbed) {
			b.appendKeys(1000, 30)
			checker := newKeyChecker(b.t)
			var runs []*running
			for range 3 {
				runs = append(runs, b.startAnother(checker.handle, nil))
			}
			b.waitUntilFinished()
			for _, run := range runs {
				run.stop()
			}
		})
	}
}

// A batch can have several events of a key. If one of them fails, the later ones of its key come again with it.
func TestBatchesKeepKeysInOrder(t *testing.T) {
	t.Parallel()
	withConfig(t, 2, inKeyOrder, func(b *testbed) {
		b.appendKeys(1000, 20)
		last := make(map[string]int64)
		var mu sync.Mutex
		run := b.startBatches(func(_ context.Context, batch []*rheo.Delivery) error {
			mu.Lock()
			defer mu.Unlock()
			errs := make(rheo.BatchErrors, len(batch))
			failed := make(map[string]bool)
			for i, d := range batch {
				if d.Sequence <= last[d.Key] {
					b.t.Errorf("%s: event %d comes after %d was finished", d.Key, d.Sequence, last[d.Key])
				}
				if rand.IntN(20) == 0 {
					errs[i], failed[d.Key] = errHandler, true
				}
				if !failed[d.Key] {
					last[d.Key] = d.Sequence
				}
			}
			return errs
		}, &rheo.ConsumerOptions{BatchSize: 50})
		b.waitUntilFinished()
		run.stop()
	})
}

// Several callers share a receiver. None gets an event of a key that another still has.
func TestReceiversKeepKeysInOrder(t *testing.T) {
	t.Parallel()
	withConfig(t, 2, inKeyOrder, func(b *testbed) {
		b.appendKeys(500, 10)
		checker := newKeyChecker(b.t)
		r := b.receiver(nil)
		var callers sync.WaitGroup
		for range 4 {
			callers.Go(func() {
				for b.lag() > 0 {
					ctx, cancel := context.WithTimeout(b.t.Context(), time.Second)
					events, err := r.Receive(ctx, 1+rand.IntN(5))
					cancel()
					if err != nil && !errors.Is(err, context.DeadlineExceeded) {
						b.t.Error(err)
						return
					}
					for _, d := range events {
						checker.begin(d)
						passTime(time.Millisecond)
						checker.end(d, nil)
						if err := r.Settle(b.t.Context(), nil, d); err != nil {
							b.t.Error(err)
						}
					}
				}
			})
		}
		callers.Wait()
		r.close()
	})
}

// The handler of one key is a thousand times slower than the others. The other keys hardly notice.
func TestSlowKeyStopsNobody(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	var durations []time.Duration
	for _, slow := range []time.Duration{time.Millisecond, time.Second} {
		withConfig(t, 1, inKeyOrder, func(b *testbed) {
			const n = 10_000
			events := make([]rheo.Event, n)
			for i := range events {
				events[i].Key = fmt.Sprint("key ", i%100)
			}
			_, err := b.direct.Stream().Append(b.t.Context(), events...)
			b.must(err)
			var others sync.WaitGroup
			others.Add(n - n/100)
			start := time.Now()
			run := b.start(func(ctx context.Context, d *rheo.Delivery) error {
				if d.Key != "key 0" {
					passTime(time.Millisecond)
					others.Done()
					return nil
				}
				select {
				case <-time.After(slow):
				case <-ctx.Done():
				}
				return nil
			}, nil)
			others.Wait()
			durations = append(durations, time.Since(start))
			run.stop()
		})
	}
	t.Logf("the other keys took %v beside an equal one, and %v beside a slow one", durations[0], durations[1])
	if durations[1] > durations[0]*5/4 { // the slow key keeps one of ten handlers busy
		t.Errorf("the other keys took %v beside an equal one, but %v beside a slow one", durations[0], durations[1])
	}
}

// Consumers that began without an ordering keep the keys in order as soon as the group does.
func TestConsumersFollowSetOrdering(t *testing.T) {
	t.Parallel()
	withConfig(t, 2, rheo.GroupConfig{}, func(b *testbed) {
		checker := newKeyChecker(b.t)
		handle := func(_ context.Context, d *rheo.Delivery) error {
			checker.begin(d)
			passTime(time.Millisecond)
			checker.end(d, nil)
			return nil
		}
		first, second := b.startAnother(handle, nil), b.startAnother(handle, nil)
		b.appendKeys(1, 1)
		b.waitUntilFinished()
		b.must(b.direct.SetOrdering(b.t.Context(), rheo.OrderingKey))
		b.appendKeys(200, 3)
		b.waitUntilFinished()
		first.stop()
		second.stop()
	})
}
