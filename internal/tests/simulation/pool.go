package simulation

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

// This file computes how a plain worker pool would handle a workload. The pool has one shared queue, and a free worker
// takes the next job that the group's limits allow. Each job costs its worker two round trips to the store. A deploy
// interrupts the jobs that outlast StopTimeout, and a failed job is retried after the default backoff.

const stopTimeout = 20 * time.Second // the default

// Performance describes how a workload was handled. A wait lasts from the append to the start of the successful call.
type Performance struct {
	Finish            time.Duration // when the last job ended
	MeanWait, P99Wait time.Duration
	LeasesPerCall     float64
}

// MeasureWorkload plays the workload with Rheo.
func MeasureWorkload(t *testing.T, w *Workload) (p Performance) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, &w.Incident, Options{})
		s.run(t.Context())
		if left := s.measureResult().NotDone; left > 0 {
			t.Errorf("%v: %d jobs have never succeeded", w, left)
		}
		p = measurePerformance(s.events)
		calls := 0
		for _, e := range s.events {
			calls += e.Calls
		}
		p.LeasesPerCall = float64(s.leases.Load()) / float64(calls)
		_ = sleep(t.Context(), time.Minute) // let the consumers' last timers fire
	})
	return p
}

// MeasurePools returns the worst of each figure among several plain pools. They differ only in choices that Rheo is
// free to make too, so that a comparison doesn't depend on the luck of one order.
func MeasurePools(t *testing.T, w *Workload) (worst Performance) {
	t.Helper()
	w.assignPartitions(t)
	orders := []order{inOrder}
	for n := range uint64(4) {
		orders = append(orders, roughlyInOrder(w, n))
	}
	if w.countPerKey() < unlimited || w.Config.MaxConcurrent > 0 {
		orders = append(orders, keysInTurn)
	}
	if w.Partitions > 1 {
		orders = append(orders, partitionsInTurn)
	}
	for _, rank := range orders {
		p := playPool(&w.Incident, rank)
		worst.Finish = max(worst.Finish, p.Finish)
		worst.MeanWait = max(worst.MeanWait, p.MeanWait)
		worst.P99Wait = max(worst.P99Wait, p.P99Wait)
	}
	worst.LeasesPerCall = 1
	return worst
}

// assignPartitions asks a stream for each job's partition. A job without a key goes by its ID.
func (w *Workload) assignPartitions(t *testing.T) {
	t.Helper()
	stream, err := newClient(memstore.New(nil), "producer").EnsureStream(t.Context(), Stream, &rheo.StreamConfig{Partitions: w.Partitions})
	if err != nil {
		t.Fatal(err)
	}
	for i := range w.jobs {
		e := &w.jobs[i]
		e.partition, err = stream.PartitionOf(t.Context(), cmp.Or(w.keyName(e), strconv.Itoa(i)))
		if err != nil {
			t.Fatal(err)
		}
	}
}

func measurePerformance(events []*Event) (p Performance) {
	waits := make([]time.Duration, len(events))
	for i, e := range events {
		waits[i] = e.Began - e.Appended
		p.MeanWait += waits[i] / time.Duration(len(events))
		p.Finish = max(p.Finish, e.Began+e.callTime)
	}
	slices.Sort(waits)
	p.P99Wait = waits[(len(waits)-1)*99/100]
	return p
}

// An order ranks a job that may start. The lowest rank goes first, and the older job wins a tie.
type order func(p *pool, j *job) time.Duration

func inOrder(_ *pool, j *job) time.Duration { return j.Appended }

func keysInTurn(p *pool, j *job) time.Duration { return max(j.Appended, p.keyTurns[j.Key]) }

// partitionsInTurn serves the partitions round-robin, as a store does. It doesn't compare the ages of their events.
func partitionsInTurn(p *pool, j *job) time.Duration { return p.partitionTurns[j.partition] }

// roughlyInOrder lets jobs swap if they are appended within a second of each other.
func roughlyInOrder(w *Workload, n uint64) order {
	random := rand.New(rand.NewPCG(w.Seed, 7+n))
	offsets := make([]time.Duration, len(w.jobs))
	for i := range offsets {
		offsets[i] = toDuration(random.Float64())
	}
	return func(_ *pool, j *job) time.Duration { return j.Appended + offsets[j.index] }
}

type pool struct {
	incident   *Incident
	rank       order
	unfinished []*job // oldest first
	now        time.Duration
	// When each key and each partition last had a job started.
	keyTurns, partitionTurns map[int]time.Duration
}

type job struct {
	*Event
	index     int
	busyUntil time.Duration // when its worker is free again
	dueAt     time.Duration
}

func playPool(in *Incident, rank order) Performance {
	events := in.listEvents()
	p := &pool{incident: in, rank: rank, keyTurns: make(map[int]time.Duration), partitionTurns: make(map[int]time.Duration)}
	for i, e := range events {
		p.unfinished = append(p.unfinished, &job{Event: e, index: i, dueAt: e.Appended})
	}
	for len(p.unfinished) > 0 {
		if j := p.findNext(); j != nil {
			p.start(j)
			continue
		}
		p.advance()
	}
	return measurePerformance(events)
}

// findNext returns the job that a worker takes now, or nil.
func (p *pool) findNext() (next *job) {
	in := p.incident
	busy := 0
	taken := make(map[int]int) // how much of its limit each key is using
	for _, j := range p.unfinished {
		if j.busyUntil > p.now {
			busy++
			taken[j.Key]++
		}
	}
	if busy >= in.countWorkers() {
		return nil
	}
	for _, j := range p.unfinished {
		mayStart := j.dueAt <= p.now && taken[j.Key] < in.countPerKey()
		if mayStart && (next == nil || p.rank(p, j) < p.rank(p, next)) {
			next = j
		}
		if in.Config.Ordering == rheo.OrderingKey {
			taken[j.Key]++ // blocks the key's later jobs
		}
	}
	return next
}

func (p *pool) start(j *job) {
	in := p.incident
	p.keyTurns[j.Key] = p.now
	p.partitionTurns[j.partition] = p.now
	j.Began = p.now + in.StoreLatency
	j.IsDone = true
	took := j.callTime
	var backoff time.Duration
	for _, trouble := range in.Troubles {
		if in.isInScope(trouble, j.Event, 0) {
			j.IsDone = false
			took = trouble.CallTime
			backoff = time.Second << j.Calls
		}
	}
	for _, restart := range in.Restarts {
		if j.Began < restart.At && j.Began+took > restart.At+stopTimeout {
			j.IsDone = false
			took = restart.At + stopTimeout - j.Began
		}
	}
	j.Calls++
	j.busyUntil = j.Began + max(took, 1) + in.StoreLatency
	j.dueAt = j.busyUntil + backoff
}

// advance moves on to the next time at which a worker becomes free or a job becomes due.
func (p *pool) advance() {
	next := time.Duration(math.MaxInt64)
	for _, j := range p.unfinished {
		for _, at := range []time.Duration{j.busyUntil, j.dueAt} {
			if at > p.now {
				next = min(next, at)
			}
		}
	}
	p.now = next
	p.unfinished = slices.DeleteFunc(p.unfinished, func(j *job) bool { return j.IsDone && j.busyUntil <= p.now })
}

const unlimited = math.MaxInt32

// countWorkers returns how many calls may run at once in the whole group.
func (in *Incident) countWorkers() int {
	return min(in.Handlers(), cmp.Or(in.Config.MaxConcurrent, unlimited))
}

// countPerKey returns how many calls may run at once for one key.
func (in *Incident) countPerKey() int {
	switch {
	case in.Traffic.Keys == 0:
		return unlimited
	case in.Config.Ordering == rheo.OrderingKey:
		return 1
	}
	return cmp.Or(in.Config.MaxPerKey, unlimited)
}
