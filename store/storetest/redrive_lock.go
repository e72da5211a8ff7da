package storetest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases check the lock that keeps fetches out of a partition between a redrive's last check and its repair.

var partitionLocker = ability{"store.PartitionLocker", func(s *subject) bool { return hasInterface[store.PartitionLocker](s.store) }}

func redriveLockCases() []testCase {
	return addNeed(partitionLocker, []testCase{
		{name: "a lock stops only its partition's fetches, until it is released or expires", run: lockStopsFetches},
		{name: "a lock has one holder, and is independent of the pause", run: lockHasOneHolder},
		{name: "a repair that is too late for its lock changes nothing", run: lateRepairIsRefused},
		{name: "no fetch that is under way leases an event after the lock is taken", run: lockStopsFetchesUnderWay},
		{name: "a dead letter stays if a later event has an expired lease", run: overtakenByExpiredLease},
		{name: "interrupted redrives keep the order per key", run: interruptedRedrives(rheo.OrderingKey)},
		{name: "interrupted redrives keep the order per partition", run: interruptedRedrives(rheo.OrderingPartition)},
	})
}

// lockPartition takes the lock on partition 0 of group "g", or releases it if d is 0.
func (s *subject) lockPartition(token int64, d time.Duration) store.LockResult {
	s.Helper()
	request := store.LockRequest{Stream: s.stream.Name(), Group: "g", Token: token, Duration: d}
	result, err := s.store.(store.PartitionLocker).LockPartition(s.Context(), request)
	s.noError(err)
	return result
}

func (s *subject) checkLocked() {
	s.Helper()
	deliveries, report := s.fetchReport("g", store.FetchRequest{Partitions: []int{0}})
	equal(s, "events of a locked partition", len(deliveries), 0)
	equal(s, "FetchReport.IsLocked", report.IsLocked, true)
}

func lockStopsFetches(s *subject) {
	s.createStream(2, "g")
	s.fillPartition(0, 3)
	held := s.fetchNext("g", 1)
	s.fillPartition(1, 1)
	s.lockPartition(1, time.Minute)
	s.ack(held...)
	s.checkLocked()
	equalList(s, "events during the lock", s.finishAll("g"), []string{"1-1"})
	equal(s, "reason of the pause", s.groupInfo("g").Paused, "")
	s.lockPartition(1, 0)
	s.ack(s.fetchNext("g", 2)...)

	s.lockPartition(1, time.Minute)
	s.clock.Advance(59 * time.Second)
	s.checkLocked()
	s.clock.Advance(time.Second)
	s.fetchNext("g", 3)
}

func lockHasOneHolder(s *subject) {
	const largeToken = 1<<62 + 1 // which a float can't tell from its neighbour
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	equal(s, "first lock", s.lockPartition(largeToken, time.Minute), store.LockResult{IsTaken: true})
	equal(s, "lock of another", s.lockPartition(largeToken+1, time.Minute), store.LockResult{})
	s.lockPartition(largeToken+1, 0)
	s.pauseGroup("repair", time.Time{})
	s.resumeGroup()
	s.checkLocked()

	s.pauseGroup("repair", time.Time{})
	s.lockPartition(largeToken, 0)
	equal(s, "second lock", s.lockPartition(largeToken, time.Minute), store.LockResult{IsTaken: true, WasLastHolder: true})
	s.clock.Advance(time.Minute)
	equal(s, "lock of another after the expiry", s.lockPartition(2, time.Minute), store.LockResult{IsTaken: true})
	s.lockPartition(2, 0)
	equal(s, "third lock", s.lockPartition(largeToken, time.Minute), store.LockResult{IsTaken: true})
	s.lockPartition(largeToken, 0)
	s.checkPaused("repair", time.Time{})
}

func lateRepairIsRefused(s *subject) {
	s.createWithOrdering(rheo.OrderingKey)
	s.playOutcomes("a", "d")
	repair := func(token int64) (int64, error) {
		return s.store.Repair(s.Context(), store.RepairRequest{
			Stream: s.stream.Name(), Group: "g", Action: store.Redrive, Ranges: map[int][]store.Range{0: {{From: 1, To: 1}}}, LockToken: token,
		})
	}
	checkRefused := func(what string, token int64) {
		s.Helper()
		_, err := repair(token)
		s.checkError(what, err, rheo.ErrUnavailable)
		equal(s, what+" has lost its lock", errors.Is(err, store.ErrLockLost), true)
		s.checkDeadLetters("g", 1)
	}
	checkRefused("a repair without a lock", 1)
	s.lockPartition(1, time.Minute)
	checkRefused("a repair with another token", 2)
	s.clock.Advance(time.Minute - store.LockMargin)
	checkRefused("a repair just before the expiry", 1)
	s.lockPartition(1, time.Minute)
	s.lockPartition(1, 0)
	checkRefused("a repair after the release", 1)
	s.lockPartition(1, time.Minute)
	n, err := repair(1)
	s.noError(err)
	equal(s, "dead letters redriven", n, 1)
}

// Each round locks the partition among running fetches. Whatever they return must have been in flight by then.
func lockStopsFetchesUnderWay(s *subject) {
	const fetchers = 3
	s.createStream(1, "g")
	s.fillPartition(0, 500)
	from := []rheo.Store{s.store, s.store}
	if shared.has(s) {
		from[1] = s.joinStore()
	}
	var leased atomic.Int64
	for range 8 {
		var isLocked atomic.Bool
		var inFlight int64
		s.runTogether(1+fetchers, func(i int) error {
			if i == fetchers {
				defer isLocked.Store(true)
				_, err := s.store.(store.PartitionLocker).LockPartition(s.Context(), store.LockRequest{
					Stream: s.stream.Name(), Group: "g", Token: 1, Duration: time.Minute,
				})
				info, infoErr := s.stream.Group("g").Info(s.Context())
				inFlight = info.InFlight
				return errors.Join(err, infoErr)
			}
			for n := 0; n < 20 && !isLocked.Load(); n++ {
				deliveries, err := s.tryFetch(from[i%2], "g", store.FetchRequest{Max: 1})
				if err != nil {
					return err
				}
				leased.Add(int64(len(deliveries)))
			}
			return nil
		})
		for _, st := range from {
			deliveries, err := s.tryFetch(st, "g", store.FetchRequest{Max: 1})
			s.noError(err)
			leased.Add(int64(len(deliveries)))
		}
		equal(s, "events leased", leased.Load(), inFlight)
		s.lockPartition(1, 0)
	}
}

func overtakenByExpiredLease(s *subject) {
	s.createWithOrdering(rheo.OrderingKey)
	s.playOutcomes("aa", "dn")
	stalled := s.fetchNext("g", 2)
	s.expireLeases()
	s.checkRedriveAll(1)
	s.ack(stalled...)
}

// raceModel is a redriveModel in which consumers, an operator and a second redrive take random steps between the store
// calls of a redrive, which may also stall or die. Its fetches check the order.
type raceModel struct {
	*redriveModel
	pause     string // the operator's reason
	redrivers int    // the calls in progress
}

// interruptedStore is the store of one redrive.
type interruptedStore struct {
	rheo.Store
	model   *raceModel
	hasLock bool
	isDead  bool
}

var errKilled = fmt.Errorf("%w: the process was killed", rheo.ErrUnavailable)

func (st *interruptedStore) Unwrap() rheo.Store { return st.Store }

func (st *interruptedStore) LockPartition(ctx context.Context, r store.LockRequest) (store.LockResult, error) {
	if st.isDead {
		return store.LockResult{}, errKilled
	}
	st.interrupt()
	result, err := st.Store.(store.PartitionLocker).LockPartition(context.WithoutCancel(ctx), r) // a release has little time
	st.hasLock = result.IsTaken
	if r.Duration > 0 && !result.IsTaken { // only a dead redrive's lock can be in the way
		st.model.clock.Advance(r.Duration)
	}
	return result, err
}

func (st *interruptedStore) Repair(ctx context.Context, r store.RepairRequest) (int64, error) {
	st.interrupt()
	st.isDead = st.model.rng.IntN(8) == 0
	if st.isDead {
		return 0, errKilled
	}
	n, err := st.Store.Repair(ctx, r)
	for _, e := range st.model.listIn(stateDead) {
		contains := func(r store.Range) bool { return r.From <= e.Sequence && e.Sequence <= r.To }
		if err == nil && slices.ContainsFunc(r.Ranges[e.Partition], contains) {
			e.state = stateUntouched
		}
	}
	return n, err
}

func (st *interruptedStore) interrupt() {
	m := st.model
	if st.hasLock && m.rng.IntN(5) == 0 {
		m.clock.Advance(30 * time.Second)
		st.hasLock = false
	}
	if !st.hasLock && m.redrivers == 1 && m.rng.IntN(3) == 0 {
		m.redriveSome()
	}
	for range m.rng.IntN(5) {
		m.takeStep()
	}
}

func interruptedRedrives(ordering rheo.Ordering) func(*subject) {
	return func(s *subject) {
		s.createStream(1)
		s.createGroup("g", rheo.GroupConfig{Ordering: ordering, MaxAttempts: -1, Filter: rheo.Filter{Types: []string{"wanted"}}})
		m := &raceModel{redriveModel: &redriveModel{subject: s, rng: s.newRandom(), ordering: ordering}}
		for range 25 {
			for range 4 {
				m.takeStep()
			}
			m.redriveSome()
			equal(s, "reason of the pause", s.groupInfo("g").Paused, m.pause)
		}
		s.resumeGroup()
		s.clock.Advance(2 * time.Hour)
		s.finishAll("g")
		equal(s, "unfinished events", s.groupInfo("g").Unfinished, 0)
	}
}

func (m *raceModel) takeStep() {
	n := m.rng.IntN(10)
	switch {
	case n == 0 && m.pause == "":
		m.pause = "repair"
		m.pauseGroup(m.pause, time.Time{})
	case n < 4 && m.pause != "":
		m.pause = ""
		m.resumeGroup()
	default:
		m.appendOne()
		m.fetchSome()
		m.settleOne()
		m.settleOne()
	}
}

func (m *raceModel) redriveSome() {
	m.redrivers++
	defer func() { m.redrivers-- }()
	var selected []rheo.DeadLetter
	for _, e := range m.listIn(stateDead) {
		if m.rng.IntN(3) > 0 {
			selected = append(selected, rheo.DeadLetter{Event: e.Event})
		}
	}
	client := rheo.New(&interruptedStore{Store: m.store, model: m}, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
	_, err := client.Stream(m.stream.Name()).Group("g").Redrive(m.Context(), selected...)
	if !errors.Is(err, rheo.ErrConflict) && !errors.Is(err, errKilled) && !errors.Is(err, store.ErrLockLost) {
		m.noError(err)
	}
}
