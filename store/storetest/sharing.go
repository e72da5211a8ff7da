package storetest

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases open the same data several times, as several processes would.

func sharingCases() []testCase {
	return addNeed(shared, []testCase{
		{name: "the next fetch of another process sees a pause", run: othersSeePause},
		{name: "a process reads what another process has written", run: processesReadEachOther},
		{name: "two processes append without gaps", run: processesAppend},
		{name: "two processes never get the same event", run: processesShareEvents},
		{name: "a lease is lost when another process gets the event", run: leaseLostToProcess},
		{name: "many processes can start at once", run: processesStartAtOnce},
		{name: "a read continues past the last event that its process has seen", run: readPassesKnownEnd},
	})
}

func processesReadEachOther(s *subject) {
	other := s.joinStore()
	s.createStream(1, "g")
	s.fillPartition(0, 3)
	events, err := s.tryRead(other, 0, 0, 10)
	s.noError(err)
	equalList(s, "events", idsOf(events), []string{"0-1", "0-2", "0-3"})
	s.noError(other.EnsureStream(s.Context(), s.stream.Name(), rheo.StreamConfig{}))
	s.noError(other.EnsureGroup(s.Context(), s.stream.Name(), "g", rheo.GroupConfig{}, []int64{3}))
	err = other.EnsureStream(s.Context(), s.stream.Name(), rheo.StreamConfig{Partitions: 2})
	s.checkError("another number of partitions", err, rheo.ErrConflict)
	stored, duplicates, err := s.tryAppend(other, nil, newEvents("0-2", "new")...)
	s.noError(err)
	equal(s, "duplicates", duplicates, 1)
	equal(s, "sequence", stored[1].Sequence, 4)
	s.ack(s.fetchNext("g", 1, 2)...)
	info, err := groupIn(other, s.stream.Name(), "g").Info(s.Context())
	s.noError(err)
	equal(s, "lag", info.Lag, 2)
}

func processesAppend(s *subject) {
	s.createStream(1)
	stores := []rheo.Store{s.store, s.joinStore()}
	each := s.scaleCount(50)
	var writing atomic.Int32
	writing.Store(4)
	s.runTogether(5, func(i int) error {
		if i == 4 {
			return s.followLog(func() bool { return writing.Load() > 0 })
		}
		defer writing.Add(-1)
		for n := range each {
			batch := newEvents(fmt.Sprintf("%d-%d", i, n), fmt.Sprint("shared-", n))
			if _, _, err := s.tryAppend(stores[i%2], nil, batch...); err != nil {
				return err
			}
		}
		return nil
	})
	equal(s, "events", len(s.readPartition(0)), 5*each)
}

func processesShareEvents(s *subject) {
	s.createStream(2, "g")
	stores := []rheo.Store{s.store, s.joinStore()}
	n := s.scaleCount(400)
	s.fillPartition(0, n)
	s.fillPartition(1, n)
	var mu sync.Mutex
	var got []string
	var left atomic.Int64
	left.Store(int64(2 * n))
	s.runTogether(4, func(i int) error {
		for left.Load() > 0 {
			deliveries, err := s.tryFetch(stores[i%2], "g", store.FetchRequest{Max: 20})
			if err != nil {
				return err
			}
			if err := s.tryAck(stores[i%2], deliveries...); err != nil {
				return err
			}
			mu.Lock()
			got = append(got, deliveredIDs(deliveries)...)
			mu.Unlock()
			left.Add(-int64(len(deliveries)))
		}
		return nil
	})
	s.checkEachOnce("two processes", got, s.allIDs())
	equal(s, "lag", s.groupLag("g"), 0)
}

func leaseLostToProcess(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	other := s.joinStore()
	fetchFromOther := func() []*rheo.Delivery {
		s.Helper()
		deliveries, err := s.tryFetch(other, "g", store.FetchRequest{Max: 2})
		s.noError(err)
		return deliveries
	}
	old := s.fetchNext("g", 1, 2)
	equal(s, "events of the other process", len(fetchFromOther()), 0)
	s.noError(s.tryAck(other, old[1])) // a lease is valid in every process
	s.expireLeases()
	ofOther := fetchFromOther()
	equalList(s, "events of the other process", sequencesOf(ofOther), []int64{1})
	s.checkRefused("the old lease", old[0], rheo.ErrStaleLease)
	s.noError(s.trySettle(other, store.Settlement{Outcome: store.Retry, Reason: "again", Delay: time.Minute}, ofOther...))
	s.fetchAll("g")
	s.clock.Advance(2 * time.Minute)
	equal(s, "attempt", s.fetchAll("g", 1)[0].Attempt, 2)
}

func processesStartAtOnce(s *subject) {
	stores := make([]rheo.Store, 10)
	for i := range stores {
		stores[i] = s.joinStore()
	}
	s.runTogether(len(stores), func(i int) error {
		if err := s.tryEnsureSchema(stores[i]); err != nil {
			return err
		}
		stream, err := newClient(stores[i]).EnsureStream(s.Context(), s.stream.Name(), &rheo.StreamConfig{Partitions: 2})
		if err != nil {
			return err
		}
		if _, err = stream.EnsureGroup(s.Context(), "g", &rheo.GroupConfig{MaxAttempts: 7}); err != nil {
			return err
		}
		_, err = stream.AppendTo(s.Context(), 0, newEvents("the same", fmt.Sprint("from ", i))...)
		return err
	})
	equal(s, "partitions", s.streamInfo().Config.Partitions, 2)
	equal(s, "events", len(s.readPartition(0)), 1+len(stores))
	equal(s, "events of the group", len(s.finishAll("g")), 1+len(stores))
}
