package storetest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// The workload makes random calls from several goroutines at once. history.go records the calls, and history_check.go
// checks them.

func runWorkload(s *subject) {
	rng := s.newRandom()
	h := &history{subject: s, partitions: modelPartitions}
	s.createStream(h.partitions)
	h.addGroup("plain", rheo.GroupConfig{MaxAttempts: 4}, false)
	h.addGroup("replayed", rheo.GroupConfig{MaxAttempts: 3}, true)
	h.addGroup("ordered", rheo.GroupConfig{MaxAttempts: 3, Ordering: rheo.OrderingPartition}, false)
	h.addGroup("replayed, two attempts", rheo.GroupConfig{MaxAttempts: 2}, true)
	const workers = 6
	seeds := make([]uint64, workers)
	for i := range seeds {
		seeds[i] = rng.Uint64()
	}
	steps := s.scaleCount(300)
	stores := []rheo.Store{s.store}
	if s.config.Join != nil {
		stores = append(stores, s.joinStore())
	}
	s.runTogether(workers, func(i int) error {
		w := &worker{
			process: process{h, stores[i%len(stores)]}, rng: seededRandom(seeds[i]), number: i, deliveries: make(map[*groupHistory][]*recordedDelivery),
		}
		for range steps {
			if err := w.doStep(); err != nil {
				return fmt.Errorf("worker %d: %w", i, err)
			}
		}
		return nil
	})
	h.finishGroups()
	h.checkHistory()
}

func (h *history) addGroup(name string, c rheo.GroupConfig, replayed bool) {
	h.Helper()
	h.createGroup(name, c)
	h.groups = append(h.groups, &groupHistory{name: name, config: c, replayed: replayed})
}

func (h *history) finishGroups() {
	h.Helper()
	p := process{h, h.store}
	for _, g := range h.groups {
		for round := 0; h.groupLag(g.name) > 0; round++ {
			if round > 1000 {
				h.Fatalf("after %d rounds the lag is still not 0: %+v", round, h.groupInfo(g.name))
			}
			deliveries, err := p.fetchBatch(g, store.FetchRequest{Max: 200})
			h.noError(err)
			if len(deliveries) == 0 {
				deliveries, err = p.fetchBatch(g, store.FetchRequest{Alone: true})
				h.noError(err)
			}
			if len(deliveries) == 0 {
				h.clock.Advance(time.Minute)
				continue
			}
			settlements := make([]store.Settlement, len(deliveries))
			for i := range settlements {
				settlements[i].Outcome = store.Acknowledge
			}
			h.noError(p.settleBatch(g, deliveries, settlements))
		}
	}
}

// A worker makes random calls, using only the deliveries that it fetched itself.
type worker struct {
	process
	rng        *rand.Rand
	number     int
	appended   int
	deliveries map[*groupHistory][]*recordedDelivery
}

func (w *worker) doStep() error {
	g := w.groups[w.rng.IntN(len(w.groups))]
	n := w.rng.IntN(100)
	switch {
	case n < 14:
		return w.appendSome()
	case n < 46:
		return w.fetchSome(g)
	case n < 74:
		return w.settleSome(g)
	case n < 82:
		return w.renewBatch(g, time.Duration(1+w.rng.IntN(40))*time.Second, w.chooseDeliveries(g))
	case n < 90:
		w.clock.Advance(time.Duration(w.rng.IntN(8)) * time.Second)
		return nil
	case n < 97:
		return w.describeGroup(g)
	default:
		return w.replaySome(g)
	}
}

func (w *worker) appendSome() error {
	batch := make([]rheo.Event, 1+w.rng.IntN(5))
	for i := range batch {
		w.appended++
		batch[i] = newEvent(fmt.Sprintf("%d/%d", w.number, w.appended))
		batch[i].Partition = w.rng.IntN(w.partitions)
	}
	if err := w.appendBatch(batch, false); err != nil || w.rng.IntN(8) > 0 {
		return err
	}
	return w.appendBatch(batch, true) // as a client would after a lost connection
}

func (w *worker) fetchSome(g *groupHistory) error {
	r := store.FetchRequest{
		Max: 1 + w.rng.IntN(10), LeaseDuration: time.Duration(3+w.rng.IntN(40)) * time.Second, Consumer: fmt.Sprint("worker ", w.number),
		Alone: w.rng.IntN(5) == 0,
	}
	if w.rng.IntN(3) == 0 {
		r.Partitions = w.rng.Perm(w.partitions)[:1+w.rng.IntN(w.partitions)]
	}
	deliveries, err := w.fetchBatch(g, r)
	w.deliveries[g] = append(w.deliveries[g], deliveries...)
	return err
}

// chooseDeliveries returns up to 7 of the worker's last 20 deliveries, including ones with lost leases.
func (w *worker) chooseDeliveries(g *groupHistory) []*recordedDelivery {
	all := w.deliveries[g]
	chosen := slices.Clone(all[max(0, len(all)-20):])
	w.rng.Shuffle(len(chosen), func(i, j int) { chosen[i], chosen[j] = chosen[j], chosen[i] })
	return chosen[:min(len(chosen), w.rng.IntN(8))]
}

func (w *worker) settleSome(g *groupHistory) error {
	deliveries := w.chooseDeliveries(g)
	settlements := make([]store.Settlement, len(deliveries))
	for i := range settlements {
		outcome := store.Acknowledge
		if n := w.rng.IntN(9); n >= 5 {
			outcome = []store.Outcome{store.Retry, store.Retry, store.Reject, store.Release}[n-5]
		}
		outcome = rejectIfLast(outcome, deliveries[i].Attempt, g.config.MaxAttempts)
		delay := time.Duration(w.rng.IntN(2)*w.rng.IntN(15)) * time.Second
		settlements[i] = store.Settlement{Outcome: outcome, Delay: delay, Reason: fmt.Sprint("reason ", w.rng.IntN(1000))}
	}
	return w.settleBatch(g, deliveries, settlements)
}

func (w *worker) replaySome(g *groupHistory) error {
	if !g.replayed {
		return nil
	}
	if w.rng.IntN(3) == 0 {
		from := int64(1 + w.rng.IntN(200))
		return w.replayEvents(g, sequencesFrom(from), func(_ int, sequence int64) bool { return sequence >= from })
	}
	w.mu.Lock()
	known := slices.Clone(w.ids)
	w.mu.Unlock()
	if len(known) == 0 {
		return nil
	}
	ids := make([]string, 1+w.rng.IntN(10))
	for i := range ids {
		ids[i] = known[w.rng.IntN(len(known))]
	}
	// The callback runs only during the final check, once the log has been read and these events' positions are known.
	return w.replayEvents(g, rheo.Filter{IDs: ids}, func(p int, sequence int64) bool { return slices.Contains(ids, w.idInLog(p, sequence)) })
}
