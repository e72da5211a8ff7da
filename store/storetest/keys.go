package storetest

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases cover OrderingKey: an event waits while an earlier event with the same key is unfinished, but other keys
// continue.

func keyCases() []testCase {
	return []testCase{
		{name: "one fetch at a time has the events of a key", run: oneFetchPerKey},
		{name: "one fetch can have several events of a key in order", run: severalEventsOfKey},
		{name: "keys stay in order after events without a key", run: keysAfterKeylessEvents},
		{name: "an event that fails holds up only its key", run: failureHoldsKey},
		{name: "a dead letter lets its key continue", run: deadLetterFreesKey},
		{name: "a suspect holds up only its key", run: suspectHoldsKey},
		{name: "an event whose process ends each time does not hold up its key forever", run: spentEventFreesKey},
		{name: "a later event in flight holds up an earlier one of its key", run: laterEventHoldsKey},
		{name: "a process that has lost an event of a key cannot keep the next one", run: lostKeyStaysLost},
		{name: "a process that has lost a suspect cannot finish the next event of its key", run: lostSuspectStaysLost},
		{name: "one crash gives the event behind a suspect one strike", run: oneStrikeBehindSuspect},
		{name: "a replay waits for events of its keys in flight", run: replayWaitsForKey},
		{name: "a busy key does not hide the events behind it", isLarge: true, run: busyKeyHidesNothing},
		{name: "each empty fetch reports that a key waits", run: emptyFetchReportsKey},
		{name: "a filter and the order of keys work together", run: filterWithKeys},
		{name: "removed events keep their place in the order of their key", run: removedEventHoldsKey},
		{name: "consumers finish the events of each key in order", run: keysFinishedInOrder},
		{name: "a group can limit how many events of a key are in flight", run: limitPerKey},
		{name: "the order of keys lasts over a restart", needs: []ability{durable}, run: keyOrderLasts},
		{name: "processes keep the order of keys together", needs: []ability{shared}, run: keyOrderIsShared},
	}
}

// createKeyed creates a single-partition stream and a group "g" with OrderingKey, and then calls appendKeys.
func (s *subject) createKeyed(keys string) {
	s.Helper()
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingKey, MaxAttempts: 3})
	s.appendKeys(keys)
}

// appendKeys appends one event per character, with that character as its key. A dash stands for no key.
func (s *subject) appendKeys(keys string) {
	s.Helper()
	var events []rheo.Event
	for key := range strings.SplitSeq(keys, "") {
		s.filled[0]++
		e := newEvent(idAt(0, s.filled[0]))
		e.Type = "type " + key
		if key != "-" {
			e.Key = key
		}
		events = append(events, e)
	}
	s.appendTo(0, events...)
}

// fetchUpTo fetches up to n events, and fails the test unless they have exactly the given sequences.
func (s *subject) fetchUpTo(n int, sequences ...int64) []*rheo.Delivery {
	s.Helper()
	deliveries := s.fetchEvents("g", n)
	equalList(s, "sequences fetched", sequencesOf(deliveries), sequences)
	return deliveries
}

func oneFetchPerKey(s *subject) {
	s.createKeyed("aba-ca")
	a := s.fetchUpTo(1, 1)
	others := s.fetchUpTo(10, 2, 4, 5)
	s.fetchUpTo(10)
	s.appendKeys("ab-")
	s.fetchUpTo(10, 9)
	s.ack(others[0])
	s.fetchUpTo(10, 8)
	s.ack(a[0])
	s.fetchUpTo(2, 3, 6)
	s.fetchUpTo(10)
}

// A store may stop looking at keys while it sees none, but that must not change what a fetch returns.
func keysAfterKeylessEvents(s *subject) {
	s.createKeyed("a")
	s.retry("later", time.Minute, s.fetchUpTo(1, 1)...)
	const keyless = 40
	for sequence := int64(2); sequence <= keyless; sequence++ {
		s.appendKeys("-")
		s.ack(s.fetchUpTo(10, sequence)...)
	}
	s.appendKeys("a-b")
	free := s.fetchUpTo(10, keyless+2, keyless+3)
	equal(s, "the attempt", free[1].Attempt, 1)
	s.ack(free...)
	s.clock.Advance(2 * time.Minute)
	s.fetchUpTo(10, 1, keyless+1)
}

// Without KeyWaits, a consumer would not fetch the key's next event until its next poll.
func emptyFetchReportsKey(s *subject) {
	s.createKeyed("aa")
	s.fetchUpTo(1, 1)
	s.fetchUpTo(10)
	_, report := s.fetchReport("g", store.FetchRequest{Max: 10})
	equal(s, "KeyWaits", report.KeyWaits, true)
}

func severalEventsOfKey(s *subject) {
	s.createKeyed("aab-aba")
	d := s.fetchUpTo(10, 1, 2, 3, 4, 5, 6, 7)
	s.ack(d[0], d[1], d[4])
	s.appendKeys("ab")
	s.fetchUpTo(10) // event 7 of key a is still in flight
	s.ack(d[6])
	s.fetchUpTo(10, 8)
	s.ack(d[2], d[5])
	s.fetchUpTo(10, 9)
}

func failureHoldsKey(s *subject) {
	s.createKeyed("abab-")
	d := s.fetchUpTo(2, 1, 2)
	s.retry("later", time.Minute, d[0])
	s.ack(d[1])
	s.ack(s.fetchUpTo(10, 4, 5)...)
	s.appendKeys("ac")
	s.ack(s.fetchUpTo(10, 7)...)
	s.clock.Advance(2 * time.Minute)
	again := s.fetchUpTo(10, 1, 3, 6)
	equal(s, "attempt", again[0].Attempt, 2)
	s.release(again[2], again[1])
	s.ack(again[0])
	s.ack(s.fetchUpTo(10, 3, 6)...)
	equal(s, "lag", s.groupLag("g"), 0)
}

func deadLetterFreesKey(s *subject) {
	s.createKeyed("aab")
	d := s.fetchUpTo(1, 1)
	s.fetchUpTo(1, 3)
	s.reject("no", d...)
	s.ack(s.fetchUpTo(10, 2)...)
	s.checkDeadLetters("g", 1)
}

// Event 1 crashes its process twice, which makes it a suspected poison message (see strikes.go).
func suspectHoldsKey(s *subject) {
	s.createKeyed("aab")
	for range 2 {
		s.fetchUpTo(1, 1)
		s.expireLeases()
	}
	deliveries, report := s.fetchReport("g", store.FetchRequest{Max: 10})
	equalList(s, "events beside the suspect", sequencesOf(deliveries), []int64{3})
	equal(s, "suspects reported", report.SuspectDue, true)
	deliveries, _ = s.fetchReport("g", store.FetchRequest{Max: 10, Alone: true})
	equalList(s, "suspect", sequencesOf(deliveries), []int64{1})
	s.fetchUpTo(10)
	s.ack(deliveries...)
	s.fetchUpTo(10, 2)
}

func spentEventFreesKey(s *subject) {
	s.createKeyed("aa")
	for range 2 {
		s.fetchUpTo(1, 1)
		s.expireLeases()
	}
	s.fetchUpTo(10)
	for range 2 {
		deliveries, _ := s.fetchReport("g", store.FetchRequest{Max: 10, Alone: true})
		equalList(s, "suspect", sequencesOf(deliveries), []int64{1})
		s.fetchUpTo(10)
		s.expireLeases()
	}
	s.fetchUpTo(10, 2)
	s.checkDeadLetters("g", 1)
}

func laterEventHoldsKey(s *subject) {
	s.createKeyed("aa")
	d := s.fetchUpTo(10, 1, 2)
	s.release(d[0])
	s.fetchUpTo(10)
	s.release(d[1])
	s.fetchUpTo(10, 1, 2)
}

// A process stalls for longer than its leases. Once another process has taken over the key's first event, the stalled
// one must lose the second event too.
func lostKeyStaysLost(s *subject) {
	s.createKeyed("aa")
	old := s.fetchUpTo(10, 1, 2)
	s.expireLeases()
	first := s.fetchUpTo(1, 1)
	for _, err := range s.renew("g", leaseDuration, old...) {
		s.checkError("a renewal of the old process", err, rheo.ErrStaleLease)
	}
	s.fetchUpTo(10)
	s.ack(first...)
	s.fetchUpTo(10, 2)
}

// A fetch for suspected poison messages is the first to notice the expired leases. By then, event 1 has been in flight
// during two crashes, but event 2 during only one.
func oneStrikeBehindSuspect(s *subject) {
	s.createKeyed("aa")
	s.fetchUpTo(1, 1)
	s.expireLeases()
	s.fetchUpTo(2, 1, 2)
	s.expireLeases()
	s.ack(s.fetchSuspects("g", 1)...)
	s.release(s.fetchUpTo(1, 2)...)
	s.fetchNoSuspect("g")
	s.fetchUpTo(1, 2)
}

// Event 1 becomes a suspected poison message when a lease that it shares with event 2 expires.
func lostSuspectStaysLost(s *subject) {
	s.createKeyed("aa")
	s.fetchUpTo(1, 1)
	s.expireLeases()
	old := s.fetchUpTo(10, 1, 2)
	s.expireLeases()
	deliveries, report := s.fetchReport("g", store.FetchRequest{Max: 10})
	equal(s, "events beside the suspect", len(deliveries), 0)
	equal(s, "suspects reported", report.SuspectDue, true)
	s.checkError("an acknowledgement of the old process", s.tryAck(s.store, old[1]), rheo.ErrStaleLease)
}

func replayWaitsForKey(s *subject) {
	s.createKeyed("aba")
	s.ack(s.fetchUpTo(2, 1, 2)...)
	d := s.fetchUpTo(10, 3)
	equal(s, "replayed events", s.replay("g", rheo.Filter{IDs: []string{idAt(0, 1), idAt(0, 2)}}), 2)
	s.fetchUpTo(10, 2)
	s.ack(d...)
	s.fetchUpTo(10, 1)
}

func busyKeyHidesNothing(s *subject) {
	n := s.scaleCount(2000)
	s.createKeyed("a")
	s.fetchUpTo(1, 1)
	s.appendKeys(strings.Repeat("a", n) + "b-")
	last := int64(n + 2)
	s.ack(s.fetchNext("g", last)...)
	s.ack(s.fetchNext("g", last+1)...)
	equal(s, "unfinished events", s.groupInfo("g").Unfinished, last-1)
}

func filterWithKeys(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	s.appendKeys("cabcac")
	aOrB := []store.Predicate{{Field: "type", Op: "in", Values: []any{"type a", "type b"}}}
	fetch := func(n int, sequences ...int64) []*rheo.Delivery {
		s.Helper()
		var deliveries []*rheo.Delivery
		for {
			more, report := s.fetchReport("g", store.FetchRequest{Max: n, Where: aOrB})
			deliveries = append(deliveries, more...)
			if len(more) == 0 && report.Skipped == 0 || len(deliveries) >= n {
				equalList(s, "sequences fetched", sequencesOf(deliveries), sequences)
				return deliveries
			}
		}
	}
	a := fetch(1, 2)
	s.ack(fetch(10, 3)...)
	equal(s, "unfinished events", s.groupInfo("g").Unfinished, 2)
	s.ack(a...)
	s.ack(fetch(10, 5)...)
	equal(s, "lag", s.groupLag("g"), 0)
}

func removedEventHoldsKey(s *subject) {
	s.createKeyed("aab")
	d := s.fetchUpTo(1, 1)
	s.fetchUpTo(10, 3)
	s.retry("later", time.Minute, d...)
	equal(s, "removed events", s.trim(10, 3), 3)
	s.appendKeys("a")
	s.fetchUpTo(10)
	s.clock.Advance(2 * time.Minute)
	s.fetchAll("g", 1, 2, 3, 4)
}

func limitPerKey(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxPerKey: 2})
	s.appendKeys("aaaa-ba")
	d := s.fetchUpTo(10, 1, 2, 5, 6)
	s.fetchUpTo(10)
	s.retry("later", time.Minute, d[0])
	s.fetchUpTo(10, 3)
	s.ack(d[1])
	s.fetchUpTo(10, 4)
	s.createGroup("g", rheo.GroupConfig{MaxPerKey: 3})
	s.fetchUpTo(10, 7)
}

func keyOrderLasts(s *subject) {
	s.createKeyed("aaba")
	s.retry("later", time.Minute, s.fetchUpTo(1, 1)...)
	s.ack(s.fetchUpTo(10, 3)...)
	s.reopenStore()
	s.appendKeys("ab")
	s.ack(s.fetchUpTo(10, 6)...)
	s.clock.Advance(2 * time.Minute)
	s.fetchUpTo(10, 1, 2, 4, 5)
}

func keyOrderIsShared(s *subject) {
	s.createKeyed("aab-")
	other := s.joinStore()
	first := s.fetchUpTo(1, 1)
	fetchFrom := func(from rheo.Store, sequences ...int64) []*rheo.Delivery {
		s.Helper()
		deliveries, err := s.tryFetch(from, "g", store.FetchRequest{Max: 10})
		s.noError(err)
		equalList(s, "events", sequencesOf(deliveries), sequences)
		return deliveries
	}
	fetchFrom(other, 3, 4)
	s.appendKeys("ac")
	fetchFrom(other, 6)
	s.noError(s.tryAck(other, first[0]))
	fetchFrom(other, 2, 5)
	s.fetchUpTo(10)
}

func keysFinishedInOrder(s *subject) {
	const keys = 10
	s.createStream(3)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingKey, MaxAttempts: 1000})
	n := s.scaleCount(300)
	events := make([]rheo.Event, n)
	for i := range events {
		events[i] = newEvent(fmt.Sprint("event ", i))
		events[i].Key = fmt.Sprint("key ", i%keys)
	}
	s.appendEvents(events...)
	w := &keyedWork{subject: s, last: make(map[string]int64), working: make(map[string]int), left: n}
	s.runTogether(4, func(i int) error {
		rng := seededRandom(uint64(i))
		for w.isLeft() {
			deliveries, err := s.tryFetch(s.store, "g", store.FetchRequest{Max: 1 + rng.IntN(20)})
			if err != nil {
				return err
			}
			if err := w.beginEvents(i, deliveries); err != nil {
				return err
			}
			failed := min(rng.IntN(20), len(deliveries)) // index of the first event to retry
			if err := w.settleEvents(deliveries, failed); err != nil {
				return err
			}
		}
		return nil
	})
	equal(s, "lag", s.groupLag("g"), 0)
}

// keyedWork tracks concurrent consumers, to detect when two of them handle the same key at once or finish its events
// out of order.
type keyedWork struct {
	*subject
	mu      sync.Mutex
	last    map[string]int64 // last finished sequence per key
	working map[string]int   // consumer handling each key, numbered from 1
	left    int
}

func (w *keyedWork) isLeft() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.left > 0
}

func (w *keyedWork) beginEvents(consumer int, deliveries []*rheo.Delivery) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, d := range deliveries {
		if other := w.working[d.Key]; other != 0 && other != consumer+1 {
			return fmt.Errorf("two consumers work on %s", d.Key)
		}
		w.working[d.Key] = consumer + 1
	}
	return nil
}

// settleEvents acknowledges deliveries[:done] and retries the rest.
func (w *keyedWork) settleEvents(deliveries []*rheo.Delivery, done int) error {
	w.mu.Lock()
	for i, d := range deliveries {
		delete(w.working, d.Key)
		if i >= done {
			continue
		}
		if d.Sequence <= w.last[d.Key] {
			w.mu.Unlock()
			return fmt.Errorf("%s: event %d came after %d", d.Key, d.Sequence, w.last[d.Key])
		}
		w.last[d.Key] = d.Sequence
		w.left--
	}
	w.mu.Unlock()
	if err := w.trySettle(w.store, store.Settlement{Outcome: store.Retry, Reason: "again"}, deliveries[done:]...); err != nil {
		return err
	}
	return w.tryAck(w.store, deliveries[:done]...)
}
