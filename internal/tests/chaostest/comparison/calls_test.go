package comparison

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
	"github.com/rheo-go/rheo/store/storetest"
)

// The same random calls go to PostgreSQL and to the memory store. Stores may choose which event comes first, so each step ends with fetches
// until nothing is left. Then the contract fixes which events are leased, waiting and dead, and with which attempt.
func TestRowsAgreeWithMemory(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	selected := rheo.Filter{Types: []string{"a", "b"}}
	for name, config := range map[string]rheo.GroupConfig{
		"no order":                {},
		"by key, with a filter":   {Ordering: rheo.OrderingKey, Filter: selected},
		"by partition":            {Ordering: rheo.OrderingPartition},
		"no order, with a filter": {Filter: selected},
	} {
		for seed := range uint64(2) {
			t.Run(fmt.Sprint(name, ", seed ", seed), func(t *testing.T) {
				t.Parallel()
				p := newPair(t, config, seed)
				steps := []func(){p.appendEvents, p.appendEvents, p.settle, p.settle, p.settle, p.passTime, p.repair, p.erase}
				for range tier.Size(60, 120) {
					steps[p.random.IntN(len(steps))]()
					p.compare()
				}
			})
		}
	}
}

// side is one of the two stores.
type side struct {
	store  rheo.Store
	group  *rheo.Group
	leases map[string]store.Lease // by the ID of the event
}

// pair makes each call on both sides.
type pair struct {
	*testing.T
	sides     [2]*side
	clock     *storetest.Clock
	random    *rand.Rand
	isOrdered bool
	events    int
	history   []string
}

func newPair(t *testing.T, config rheo.GroupConfig, seed uint64) *pair {
	t.Helper()
	p := &pair{T: t, clock: storetest.NewClock(), random: rand.New(rand.NewPCG(seed, 55)), isOrdered: config.Ordering != ""}
	config.Ordering = cmp.Or(config.Ordering, rheo.OrderingNone)
	postgres := newPostgres(t, p.clock)
	memory := memstore.New(&memstore.Options{Clock: p.clock})
	for i, s := range []rheo.Store{postgres, memory} {
		stream, err := rheo.New(s, nil).EnsureStream(t.Context(), "orders", &rheo.StreamConfig{Partitions: 2})
		p.must(err)
		group, err := stream.EnsureGroup(t.Context(), "g", &config)
		p.must(err)
		p.sides[i] = &side{store: s, group: group, leases: make(map[string]store.Lease)}
	}
	return p
}

func (p *pair) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatalf("after %q: %v", p.history, err)
	}
}

// onBoth makes a call, and compares the texts that it returns.
func (p *pair) onBoth(what string, call func(s *side) (string, error)) {
	p.Helper()
	var results [2]string
	for i, s := range p.sides {
		var err error
		results[i], err = call(s)
		p.must(err)
	}
	if results[0] != results[1] {
		p.Fatalf("after %q, %s differs:\nPostgreSQL: %s\nmemory: %s", p.history, what, results[0], results[1])
	}
}

// change is onBoth for a call that belongs in the history.
func (p *pair) change(what string, call func(s *side) (string, error)) {
	p.Helper()
	p.history = append(p.history, what)
	p.onBoth(what, call)
}

func (p *pair) appendEvents() {
	events := make([]rheo.Event, 1+p.random.IntN(6))
	for i := range events {
		p.events++
		events[i] = rheo.Event{ID: fmt.Sprint("e", p.events), Key: fmt.Sprint("k", p.random.IntN(8)), Type: string(rune('a' + p.random.IntN(3)))}
	}
	p.change(fmt.Sprint("append up to e", p.events), func(s *side) (string, error) {
		return "", errorOf(s.group.Stream().Append(p.Context(), slices.Clone(events)...))
	})
}

func (p *pair) settle() {
	outcomes := []store.Outcome{store.Acknowledge, store.Acknowledge, store.Acknowledge, store.Retry, store.Retry, store.Reject, store.Release}
	for _, id := range slices.Sorted(maps.Keys(p.sides[0].leases)) {
		if p.random.IntN(3) > 0 {
			delay := time.Duration(p.random.IntN(3)) * time.Minute
			p.settleOne(id, store.Settlement{Outcome: outcomes[p.random.IntN(len(outcomes))], Delay: delay, Reason: fmt.Sprint("r", len(p.history))})
		}
	}
}

// settleOne may use a lease that a repair has ended.
func (p *pair) settleOne(id string, how store.Settlement) {
	p.change(fmt.Sprint(how.Outcome, " ", id, " ", how.Delay), func(s *side) (string, error) { return s.settle(p.T, id, how) })
}

func (s *side) settle(t *testing.T, id string, how store.Settlement) (string, error) {
	t.Helper()
	how.Lease = s.leases[id]
	delete(s.leases, id)
	results, err := s.store.Settle(t.Context(), store.SettleRequest{Stream: "orders", Group: "g", Settlements: []store.Settlement{how}})
	return fmt.Sprint("stale: ", errors.Is(errors.Join(results...), rheo.ErrStaleLease)), err
}

func (p *pair) passTime() {
	p.history = append(p.history, "a minute passes")
	p.clock.Advance(time.Minute)
}

func (p *pair) chooseEvents() rheo.Filter {
	return rheo.Filter{IDs: []string{fmt.Sprint("e", p.random.IntN(p.events+1)), fmt.Sprint("e", max(0, p.events-p.random.IntN(10)))}}
}

func (p *pair) repair() {
	ctx := p.Context()
	chosen := p.chooseEvents()
	switch p.random.IntN(3) {
	case 0:
		p.change("retry now", func(s *side) (string, error) { return "", errorOf(s.group.RetryNow(ctx)) })
	case 1:
		p.change("redrive", func(s *side) (string, error) {
			return formatCount(s.group.RedriveAll(rheo.AllowOutOfOrder(ctx), rheo.Filter{}))
		})
	case 2:
		if !p.isOrdered { // with order, a store may leave an event unread that another has passed
			p.change(fmt.Sprint("replay ", chosen.IDs), func(s *side) (string, error) { return formatCount(s.group.Replay(ctx, chosen)) })
		}
	}
}

func (p *pair) erase() {
	chosen := p.chooseEvents()
	p.change(fmt.Sprint("erase ", chosen.IDs), func(s *side) (string, error) { return formatCount(s.group.Stream().Erase(p.Context(), chosen)) })
}

func formatCount(n int64, err error) (string, error) { return fmt.Sprint(n), err }

func (p *pair) compare() {
	most := 1 // with order, a store may choose how many events of a key one fetch leases
	if !p.isOrdered {
		most += p.random.IntN(5)
	}
	p.onBoth("what is delivered", func(s *side) (string, error) { return s.fetchAll(p.T, most) })
	p.onBoth("the state of the group", func(s *side) (string, error) { return s.describe(p.T, p.isOrdered) })
}

func (s *side) fetchAll(t *testing.T, most int) (string, error) {
	t.Helper()
	var got []string
	for {
		r := store.FetchRequest{Stream: "orders", Group: "g", Consumer: "test", Max: most, LeaseDuration: 24 * time.Hour}
		deliveries, report, err := s.store.Fetch(t.Context(), r)
		if err != nil || len(deliveries) == 0 && report.Skipped == 0 {
			slices.Sort(got)
			return fmt.Sprint(got), err
		}
		for _, d := range deliveries {
			s.leases[d.ID] = d.Lease
			got = append(got, fmt.Sprint(d.ID, "/", d.Attempt))
		}
	}
}

func (s *side) describe(t *testing.T, isOrdered bool) (string, error) {
	t.Helper()
	info, infoErr := s.group.Info(t.Context())
	var text strings.Builder
	fmt.Fprintln(&text, "in flight", info.InFlight, "dead", info.DeadLetters, "missed", info.Missed)
	if !isOrdered {
		fmt.Fprintln(&text, "unfinished", info.Unfinished, "lag", info.Lag)
	}
	pending, pendingErr := rheo.Collect(s.group.Pending(t.Context()))
	for i := range pending {
		e := &pending[i]
		if e.Attempts > 0 {
			fmt.Fprintln(&text, "failed", e.ID, e.Attempts, e.LastError)
		}
	}
	letters, lettersErr := rheo.Collect(s.group.DeadLetters(t.Context(), rheo.Filter{}))
	for i := range letters {
		fmt.Fprintln(&text, "dead", letters[i].ID, letters[i].Attempts, letters[i].Reason)
	}
	return text.String(), errors.Join(infoErr, pendingErr, lettersErr)
}
