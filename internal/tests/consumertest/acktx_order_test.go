package consumertest

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// mixedProgram handles some events in transactions, and the others with ordinary acknowledgements. At each commit, it
// checks that a crash would redeliver no earlier event that could still take effect.
type mixedProgram struct {
	b        *testbed
	ordering rheo.Ordering
	hasInbox bool
	events   []rheo.Event
	usesTx   map[string]bool // by ID

	mu       sync.Mutex
	inbox    fakeInbox
	commits  []string
	failOnce map[string]bool // by ID; the event's transaction rolls back after AckTx
	refusals int
}

// newMixedProgram appends random events. If isTyped, an event's type tells whether it is handled in a transaction.
func newMixedProgram(b *testbed, random *rand.Rand, ordering rheo.Ordering, isTyped bool) *mixedProgram {
	p := &mixedProgram{b: b, ordering: ordering, usesTx: make(map[string]bool), failOnce: make(map[string]bool)}
	for _, id := range numbered("e", 40) {
		e := rheo.Event{ID: id, Key: fmt.Sprint("key", random.IntN(4))}
		p.usesTx[id] = random.IntN(2) == 0
		if isTyped {
			e.Type = fmt.Sprint("type-", p.usesTx[id])
		}
		p.events = append(p.events, e)
	}
	_, err := b.direct.Stream().Append(b.t.Context(), p.events...)
	b.must(err)
	return p
}

func (p *mixedProgram) handle(ctx context.Context, d *rheo.Delivery) error {
	if !p.usesTx[d.ID] {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	inboxTx := &fakeInboxTx{inbox: &p.inbox}
	storeTx := &fakeTx{}
	var tx rheo.Tx = directTx{storeTx, p.b.inner}
	if p.hasInbox {
		tx = inboxTx
	}
	if err := rheo.AckTx(ctx, tx, d); err != nil {
		p.refusals++
		return err
	}
	if p.failOnce[d.ID] {
		delete(p.failOnce, d.ID)
		return errCommit
	}
	if err := storeTx.commit(); err != nil {
		return err
	}
	inboxTx.commit()
	p.commits = append(p.commits, d.ID)
	p.checkEarlier(d)
	return nil
}

// directTx is a transaction that the testbed's faults don't delay.
type directTx struct {
	tx    *fakeTx
	store rheo.Store
}

func (t directTx) Bind(rheo.Store) (rheo.Store, error) { return t.tx.Bind(t.store) }

func (p *mixedProgram) checkEarlier(d *rheo.Delivery) {
	for pending, err := range p.b.direct.Pending(p.b.t.Context()) {
		if err != nil {
			p.b.t.Error(err)
			return
		}
		sharesOrder := p.ordering == rheo.OrderingPartition || pending.Key == d.Key
		if sharesOrder && pending.Sequence < d.Sequence && !slices.Contains(p.inbox.committed, pending.ID) {
			p.b.t.Errorf("%s has committed while %s is unfinished", d.ID, pending.ID)
		}
	}
}

// handleEach goes on after a failure, and reports all results only at the end.
func (p *mixedProgram) handleEach(ctx context.Context, batch []*rheo.Delivery) error {
	results := make(rheo.BatchErrors, len(batch))
	for i, d := range batch {
		results[i] = p.handle(ctx, d)
	}
	return results
}

// handleUntilFailure fails the whole batch at the first error.
func (p *mixedProgram) handleUntilFailure(ctx context.Context, batch []*rheo.Delivery) error {
	for _, d := range batch {
		if err := p.handle(ctx, d); err != nil {
			return err
		}
	}
	return nil
}

func (p *mixedProgram) receiveAll(handle rheo.BatchHandler) {
	ctx, cancel := context.WithTimeout(p.b.t.Context(), time.Hour)
	defer cancel()
	receiver := rheo.NewReceiver(p.b.group, nil)
	defer receiver.Close()
	for p.b.lag() > 0 {
		batch, err := receiver.Receive(ctx, 10)
		if err != nil {
			return
		}
		_ = receiver.Settle(ctx, handle(ctx, batch), batch...) // whatever isn't settled is redelivered
	}
}

func (p *mixedProgram) runToEnd(run *running) {
	for start := time.Now(); p.b.lag() > 0 && time.Since(start) < time.Hour; {
		p.b.pass(time.Second)
	}
	run.stop()
}

func (p *mixedProgram) expectOneCommitEach() {
	var want []string
	for _, e := range p.events {
		if p.usesTx[e.ID] {
			want = append(want, e.ID)
		}
	}
	expectEqual(p.b.t, "commits", sorted(p.commits), sorted(want))
	expectEqual(p.b.t, "dead letters", p.b.deadLetters(), nil)
	p.b.expectLag(0)
}

var waysToMix = map[string]func(p *mixedProgram){
	"handler":                 func(p *mixedProgram) { p.runToEnd(p.b.start(p.handle, nil)) },
	"batch, each event":       func(p *mixedProgram) { p.runToEnd(p.b.startBatches(p.handleEach, nil)) },
	"batch, until failure":    func(p *mixedProgram) { p.runToEnd(p.b.startBatches(p.handleUntilFailure, nil)) },
	"receiver, each event":    func(p *mixedProgram) { p.receiveAll(p.handleEach) },
	"receiver, until failure": func(p *mixedProgram) { p.receiveAll(p.handleUntilFailure) },
}

// Without failures, the group has one attempt per event, so a refusal that counted would leave a dead letter.
func TestNoTransactionCommitsAhead(t *testing.T) {
	t.Parallel()
	for way, play := range waysToMix {
		for round := range tier.Size(uint64(12), 400) {
			random := rand.New(rand.NewPCG(tier.Seed(t), round))
			config := rheo.GroupConfig{Ordering: []rheo.Ordering{rheo.OrderingKey, rheo.OrderingPartition}[random.IntN(2)], MaxAttempts: 1}
			hasFailures := random.IntN(2) == 0
			if hasFailures {
				config.MaxAttempts = 10
			}
			t.Run(fmt.Sprint(way, "/", round), func(t *testing.T) {
				t.Parallel()
				withConfig(t, 1, config, func(b *testbed) {
					p := newMixedProgram(b, random, config.Ordering, random.IntN(2) == 0)
					p.hasInbox = round%2 == 0
					for range 3 {
						p.failOnce[p.events[random.IntN(len(p.events))].ID] = hasFailures
					}
					delays := []time.Duration{time.Millisecond, 100 * time.Millisecond, 1500 * time.Millisecond}
					b.store.Inject(faultstore.Delay(delays[random.IntN(len(delays))]), faultstore.Settle)
					play(p)
					p.expectOneCommitEach()
				})
			})
		}
	}
}

// The first transaction rolls back after its AckTx has succeeded, and the batch handler carries on.
func TestInboxNoticesAnEarlierRollback(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(b *testbed) {
		p := &mixedProgram{b: b, hasInbox: true, usesTx: map[string]bool{"e1": true, "e2": true}, failOnce: map[string]bool{"e1": true}}
		b.appendWithKey("a", "e1", "e2")
		p.runToEnd(b.startBatches(p.handleEach, nil))
		expectEqual(b.t, "commits", p.commits, []string{"e1", "e2"})
	})
}

func TestHandlersOfDifferentTypesAreNeverRefused(t *testing.T) {
	t.Parallel()
	for _, ordering := range []rheo.Ordering{rheo.OrderingKey, rheo.OrderingPartition} {
		withConfig(t, 1, rheo.GroupConfig{Ordering: ordering}, func(b *testbed) {
			p := newMixedProgram(b, rand.New(rand.NewPCG(tier.Seed(t), 0)), ordering, true)
			b.store.Inject(faultstore.Delay(10*time.Millisecond), faultstore.Settle)
			p.runToEnd(b.start(p.handle, nil))
			p.expectOneCommitEach()
			if _, releases := b.countReleases(); p.refusals != 0 || releases != 0 {
				b.t.Errorf("%s: %d refusals and %d releases", ordering, p.refusals, releases)
			}
		})
	}
}

// The events of a key follow each other although the store accepts no ordinary acknowledgement.
func TestHandlersOfOneKindDontWait(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"ordinary", "transactions", "inbox"} {
		withConfig(t, 1, rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(b *testbed) {
			p := &mixedProgram{b: b, ordering: rheo.OrderingKey, hasInbox: kind == "inbox", usesTx: make(map[string]bool)}
			ids := numbered("e", 5)
			for _, id := range ids {
				p.usesTx[id] = kind != "ordinary"
			}
			b.appendWithKey("a", ids...)
			gate := make(chan struct{})
			b.store.Inject(faultstore.Hold(gate), faultstore.Settle)
			seen := newCalls()
			run := b.start(seen.of(p.handle), nil)
			b.pass(time.Millisecond)
			expectEqual(b.t, kind, seen.events(), []string{"e1/1", "e2/1", "e3/1", "e4/1", "e5/1"})
			close(gate)
			b.waitUntilFinished()
			run.stop()
		})
	}
}

func TestManyOrdinaryTypesShareTheirAcknowledgements(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(b *testbed) {
		b.appendEach("e", 500, func(i int) rheo.Event { return rheo.Event{Key: "a", Type: fmt.Sprint("type", i)} })
		b.store.Inject(faultstore.Delay(time.Millisecond), faultstore.Settle)
		run := b.start(newCalls().of(nil), nil)
		b.waitUntilFinished()
		run.stop()
		if calls := b.store.Count(faultstore.Settle); calls > 50 {
			b.t.Errorf("%d calls for 500 acknowledgements", calls)
		}
	})
}

// A batch handler rejects one event, and acknowledges the others in one transaction or in one each.
func TestRejectionInBatchCostsLittle(t *testing.T) {
	t.Parallel()
	commit := func(ctx context.Context, batch ...*rheo.Delivery) error {
		tx := &fakeTx{}
		if err := rheo.AckTx(ctx, tx, batch...); err != nil {
			return err
		}
		return tx.commit()
	}
	for _, sharesTx := range []bool{true, false} {
		withConfig(t, 1, rheo.GroupConfig{Ordering: rheo.OrderingPartition, MaxAttempts: 1}, func(b *testbed) {
			b.append(numbered("e", 1042)...)
			var delivered atomic.Int64
			run := b.startBatches(func(ctx context.Context, batch []*rheo.Delivery) error {
				delivered.Add(int64(len(batch)))
				results := make(rheo.BatchErrors, len(batch))
				var valid []*rheo.Delivery
				for i, d := range batch {
					switch {
					case d.ID == "e42":
						results[i] = rheo.Reject(errHandler)
					case sharesTx:
						valid = append(valid, d)
					default:
						results[i] = commit(ctx, d)
					}
				}
				return cmp.Or(commit(ctx, valid...), error(results))
			}, &rheo.ConsumerOptions{BatchSize: 100, BatchWait: time.Minute})
			b.pass(time.Minute + 10*time.Second) // the last batch may have to wait
			b.expectLag(0)
			run.stop()
			if n := delivered.Load(); n > 1042+100 || len(b.deadLetters()) != 1 {
				b.t.Errorf("%d deliveries, and the dead letters %v", n, b.deadLetters())
			}
		})
	}
}
