package mongostore_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
	"github.com/rheo-go/rheo/store/storetest"
)

// The property of staging: a group receives each event of a committed transaction once, and no other. Within a
// partition, an event follows those that were committed before its append began, and the earlier ones of its own
// transaction. That holds however movers compete or die, and whatever retention does meanwhile.
func TestStagingInRandomSteps(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	seed := tier.Seed(t)
	for round := range uint64(tier.Size(3, 40)) {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			t.Parallel()
			r := newStagingRun(t, rand.New(rand.NewPCG(seed, round)))
			steps := []func(){r.begin, r.begin, r.appendInTx, r.appendInTx, r.end, r.end, r.appendPlain, r.moveTogether, r.killMover, r.consume, r.trim}
			for range 120 {
				steps[r.random.IntN(len(steps))]()
			}
			r.check()
		})
	}
}

const randomPartitions = 2

type stagingRun struct {
	t         *testing.T
	random    *rand.Rand
	processes []*process
	open      []*openPublisher
	committed []string            // the IDs of the events that must be delivered
	follows   map[string][]string // by ID, the IDs that must not come later in the same partition
	received  map[string]*rheo.Delivery
}

type openPublisher struct {
	storetest.Transaction
	process *process
	ids     []string
}

func newStagingRun(t *testing.T, random *rand.Rand) *stagingRun {
	t.Helper()
	s := newProcess(t, mongostore.Options{WithoutChangeStream: true})
	s.create(t, "s", randomPartitions, "g")
	return &stagingRun{
		t: t, random: random, processes: []*process{s, s.newNeighbor(t), s.newNeighbor(t)},
		follows: make(map[string][]string), received: make(map[string]*rheo.Delivery),
	}
}

func (r *stagingRun) pickProcess() *process { return r.processes[r.random.IntN(len(r.processes))] }

// newEvents returns a few events, and their IDs appended to own.
func (r *stagingRun) newEvents(own []string) (events []rheo.Event, ids []string) {
	for range 1 + r.random.IntN(3) {
		id := fmt.Sprint(len(r.follows))
		r.follows[id] = slices.Concat(r.committed, own)
		own = append(own, id)
		events = append(events, eventsFor(r.random.IntN(randomPartitions), id)...)
	}
	return events, own
}

func (r *stagingRun) begin() {
	p := r.pickProcess()
	r.open = append(r.open, &openPublisher{Transaction: beginTransaction(r.t, p.database.Client()), process: p})
	r.appendIn(r.open[len(r.open)-1])
}

func (r *stagingRun) appendInTx() {
	if len(r.open) > 0 {
		r.appendIn(r.open[r.random.IntN(len(r.open))])
	}
}

func (r *stagingRun) appendIn(tx *openPublisher) {
	events, ids := r.newEvents(tx.ids)
	tx.ids = ids
	noError(r.t, tx.process.appendIn(r.t.Context(), tx.Transaction, events...))
}

func (r *stagingRun) end() {
	if len(r.open) == 0 {
		return
	}
	i := r.random.IntN(len(r.open))
	tx := r.open[i]
	r.open = slices.Delete(r.open, i, i+1)
	if r.random.IntN(4) == 0 {
		noError(r.t, tx.Rollback())
		return
	}
	noError(r.t, tx.Commit())
	r.committed = append(r.committed, tx.ids...)
}

func (r *stagingRun) appendPlain() {
	events, ids := r.newEvents(nil)
	r.pickProcess().append(r.t, "s", events...)
	r.committed = append(r.committed, ids...)
}

func (r *stagingRun) moveTogether() {
	var moving sync.WaitGroup
	for _, p := range r.processes {
		moving.Go(func() {
			infos, err := p.Streams(r.t.Context(), "s")
			if err != nil || infos[0].Last[0]+infos[0].Last[1] != int64(len(r.committed)) {
				r.t.Errorf("after %d events, the stream is %+v, %v", len(r.committed), infos, err)
			}
		})
	}
	moving.Wait()
}

// killMover lets a new process send only a few commands.
func (r *stagingRun) killMover() {
	mover := r.pickProcess().newStore(r.t)
	ctx, kill := context.WithCancel(r.t.Context())
	defer kill()
	left := 3 + r.random.IntN(10)
	mover.proxy.watchReplies(func(bson.Raw) {
		left--
		if left == 0 {
			kill()
		}
	})
	defer mover.proxy.watchReplies(nil)
	_ = mover.tryMove(ctx)
}

func (r *stagingRun) consume() {
	p := r.pickProcess()
	deliveries := p.fetch(r.t, "s")
	for _, d := range deliveries {
		if r.received[d.ID] != nil {
			r.t.Errorf("event %s was delivered twice", d.ID)
		}
		r.received[d.ID] = d
	}
	if len(deliveries) > 0 {
		noError(r.t, p.tryAcknowledge(r.t.Context(), "s", deliveries...))
	}
}

// trim removes everything that the group has received.
func (r *stagingRun) trim() {
	through := make([]int64, randomPartitions)
	for _, d := range r.received {
		through[d.Partition] = max(through[d.Partition], d.Sequence)
	}
	_, err := r.pickProcess().Trim(store.AllowPending(r.t.Context()), store.TrimRequest{Stream: "s", Through: through, Limit: store.MaxBatch})
	noError(r.t, err)
}

func (r *stagingRun) check() {
	for len(r.open) > 0 {
		r.end()
	}
	r.moveTogether()
	r.consume()
	if len(r.received) != len(r.committed) {
		r.t.Errorf("%d events were delivered, but %d committed", len(r.received), len(r.committed))
	}
	for _, id := range r.committed {
		later := r.received[id]
		if later == nil {
			r.t.Fatalf("event %s was lost", id)
		}
		for _, earlierID := range r.follows[id] {
			earlier := r.received[earlierID]
			if earlier != nil && earlier.Partition == later.Partition && earlier.Sequence > later.Sequence {
				r.t.Errorf("event %s has overtaken event %s", id, earlierID)
			}
		}
	}
}
