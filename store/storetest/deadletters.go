package storetest

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

func deadLetterCases() []testCase {
	return []testCase{
		{name: "a dead letter has the whole event", run: deadLetterHasEvent},
		{name: "all dead letters are found page by page", isLarge: true, run: deadLetterPages},
		{name: "dead letters are sorted by partition and sequence", run: deadLettersInOrder},
		{name: "a loop over dead letters can end early", isLarge: true, run: deadLetterLoop},
		{name: "a filter selects dead letters", run: deadLettersByFilter},
		{name: "a filter selects dead letters by when they failed", run: deadLettersByFailureTime},
		{name: "a filter can name the place of a dead letter", run: deadLetterAtPlace},
		{name: "a dead letter is found and erased by its ID or key, also after a trim", run: deadLettersByIDAndKey},
		{name: "the number of dead letters follows each change", run: deadLetterCountFollows},
		{name: "recent dead letters are found among old ones", run: recentDeadLetters},
		{name: "each group has its own dead letters", run: deadLettersOfGroup},
		{name: "Redrive delivers dead letters again, once", run: redriveOnce},
		{name: "Redrive ignores events that are not dead letters", run: redriveOnlyDeadLetters},
		{name: "Discard removes dead letters and delivers nothing", run: discardRemoves},
		{name: "an event that succeeds after a retry is not a dead letter", run: successIsNoDeadLetter},
	}
}

func deadLetterHasEvent(s *subject) {
	s.createStream(1, "g")
	e := newEvent("e1")
	e.Key = "key"
	e.Type = "type"
	e.Metadata = map[string]string{"k": "v"}
	s.appendEvents(e)
	s.clock.Advance(time.Hour)
	s.retry("once", 0, s.fetchNext("g", 1)...)
	s.clock.Advance(time.Hour)
	s.reject("not for us", s.fetchNext("g", 1)...)
	want := s.readPartition(0)[0]
	s.clock.Advance(time.Hour)
	letter := s.checkDeadLetters("g", 1)[0]
	equal(s, "ID", letter.ID, "e1")
	equal(s, "attempts", letter.Attempts, 2)
	equal(s, "reason", letter.Reason, "not for us")
	s.checkTime("time", letter.FailedAt, s.clock.Now().Add(-time.Hour))
	equal(s, "time zone", letter.FailedAt.Location(), time.UTC)
	got, err := json.Marshal(letter.Event)
	s.noError(err)
	wanted, err := json.Marshal(want)
	s.noError(err)
	s.checkJSON(got, string(wanted))
	equal(s, "dead letters counted", s.groupInfo("g").DeadLetters, 1)
}

func (s *subject) rejectNew(group string, n int) {
	s.Helper()
	s.fillPartition(0, n)
	deliveries := s.fetchEvents(group, n)
	equal(s, "deliveries", len(deliveries), n)
	for _, d := range deliveries {
		s.reject(fmt.Sprint("reason ", d.Sequence), d)
	}
}

func (s *subject) readDeadLetterPages(group string, size int) []rheo.DeadLetter {
	s.Helper()
	var all []rheo.DeadLetter
	var after *rheo.DeadLetter
	for {
		page, err := s.store.DeadLetters(s.Context(), s.stream.Name(), group, after, size)
		s.noError(err)
		if len(page) > size {
			s.Fatalf("a page of at most %d has %d dead letters", size, len(page))
		}
		all = append(all, page...)
		if len(page) < size { // only the last page may be smaller
			return all
		}
		after = &page[size-1]
	}
}

func deadLetterPages(s *subject) {
	s.createStream(1, "g")
	const n = 250
	s.rejectNew("g", n)
	for _, size := range []int{7, 100, 125, 250, 1000} {
		letters := s.readDeadLetterPages("g", size)
		equal(s, fmt.Sprint("dead letters in pages of ", size), len(letters), n)
		for i, letter := range letters {
			sequence := int64(i + 1)
			equal(s, "sequence", letter.Sequence, sequence)
			equal(s, "reason", letter.Reason, fmt.Sprint("reason ", sequence))
			equal(s, "ID", letter.ID, idAt(0, sequence))
		}
	}
	equal(s, "dead letters counted", s.groupInfo("g").DeadLetters, n)
}

func deadLettersInOrder(s *subject) {
	s.createStream(3, "g")
	for p := range 3 {
		s.fillPartition(p, 5)
	}
	deliveries := s.fetchEvents("g", 15)
	rng := s.newRandom()
	rng.Shuffle(len(deliveries), func(i, j int) { deliveries[i], deliveries[j] = deliveries[j], deliveries[i] })
	for _, d := range deliveries {
		s.reject("no", d)
	}
	var want []string
	for p := range 3 {
		for sequence := range int64(5) {
			want = append(want, idAt(p, sequence+1))
		}
	}
	for _, size := range []int{1, 4, 5, 15, 100} {
		var got []string
		for _, letter := range s.readDeadLetterPages("g", size) {
			got = append(got, letter.ID)
		}
		equalList(s, fmt.Sprint("dead letters in pages of ", size), got, want)
	}
}

func deadLetterLoop(s *subject) {
	s.createStream(1, "g")
	equal(s, "dead letters at first", len(s.deadLetters("g")), 0)
	const n = 205 // more than two of the client's pages
	s.rejectNew("g", n)
	equal(s, "dead letters", len(s.deadLetters("g")), n)
	seen := 0
	for _, err := range s.stream.Group("g").DeadLetters(s.Context(), rheo.Filter{}) {
		s.noError(err)
		seen++
		if seen == 3 {
			break
		}
	}
	equal(s, "dead letters of a loop that ended early", seen, 3)
}

func deadLettersByFilter(s *subject) {
	s.createStream(1, "g")
	s.rejectNew("g", 5)
	for _, c := range []struct {
		filter rheo.Filter
		want   int
	}{{sequencesFrom(4), 2}, {rheo.Filter{IDs: []string{"0-2", "0-7"}}, 1}, {where("payload.id", "!=", "0-1"), 4}} {
		letters, err := rheo.Collect(s.stream.Group("g").DeadLetters(s.Context(), c.filter))
		s.noError(err)
		equal(s, fmt.Sprintf("dead letters selected by %+v", c.filter), len(letters), c.want)
	}
}

func deadLettersOfGroup(s *subject) {
	s.createStream(1, "a", "b")
	s.fillPartition(0, 3)
	s.reject("of a", s.fetchNext("a", 1, 2)...)
	s.reject("of b", s.fetchNext("b", 1)...)
	s.checkDeadLetters("a", 1, 2)
	equal(s, "reason", s.checkDeadLetters("b", 1)[0].Reason, "of b")
}

func (s *subject) redrive(group string, letters ...rheo.DeadLetter) int {
	s.Helper()
	n, err := s.stream.Group(group).Redrive(s.Context(), letters...)
	s.noError(err)
	return n
}

func redriveOnce(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 5)
	s.reject("no", s.fetchNext("g", 1, 2, 3, 4, 5)...)
	letters := s.deadLetters("g")
	equal(s, "events delivered again", s.redrive("g", letters[3], letters[1], letters[3]), 2)
	equal(s, "events delivered again the second time", s.redrive("g", letters[1], letters[3]), 0)
	s.checkDeadLetters("g", 1, 3, 5)
	d := s.fetchAll("g", 2, 4)
	equal(s, "attempt", d[0].Attempt, 1)
	equal(s, "events delivered again while they are in flight", s.redrive("g", letters...), 3)
	s.ack(d[0])
	s.reject("still no", d[1])
	equal(s, "reason", s.checkDeadLetters("g", 4)[0].Reason, "still no")
	s.ack(s.fetchAll("g", 1, 3, 5)...)
	equal(s, "lag", s.groupLag("g"), 0)
}

// Events 1 to 5 are finished, in flight, waiting, dead and new, in that order.
func redriveOnlyDeadLetters(s *subject) {
	s.createStream(2, "g")
	s.fillPartition(0, 5)
	d := s.fetchEvents("g", 4)
	s.ack(d[0])
	s.retry("later", time.Hour, d[2])
	s.reject("no", d[3])
	before := s.groupInfo("g")
	n := s.repair("g", store.Redrive, map[int][]store.Range{0: {{From: 1, To: 100}}, 1: {{From: 1, To: 1}}})
	equal(s, "events delivered again", n, 1)
	after := s.groupInfo("g")
	equal(s, "in flight", after.InFlight, before.InFlight)
	equal(s, "retrying", after.Retrying, before.Retrying+1)
	equal(s, "unfinished", after.Unfinished, before.Unfinished+1)
	equal(s, "frontier", after.Partitions[0].Frontier, 1)
	s.ack(d[1])
	s.ack(s.fetchAll("g", 4, 5)...)
}

func discardRemoves(s *subject) {
	inFlight := s.createPending() // event 5 is a dead letter
	s.reject("no, too", s.fetchNext("g", 6)...)
	letters := s.checkDeadLetters("g", 5, 6)
	for _, want := range []int{1, 0} {
		n, err := s.stream.Group("g").Discard(s.Context(), letters[1], letters[1])
		s.noError(err)
		equal(s, "dead letters discarded", n, want)
		s.checkDeadLetters("g", 5)
	}
	equal(s, "dead letters discarded by the store", s.repair("g", store.Discard, everything), 1)
	s.checkDeadLetters("g")
	equal(s, "dead letters counted", s.groupInfo("g").DeadLetters, 0)
	s.fetchAll("g")
	s.ack(inFlight)
	s.clock.Advance(2 * time.Hour)
	s.ack(s.fetchAll("g", 1, 2)...)
	equal(s, "lag", s.groupLag("g"), 0)
	equal(s, "events replayed", s.replay("g", rheo.Filter{IDs: []string{"0-6"}}), 1)
	s.fetchAll("g", 6)
}

func successIsNoDeadLetter(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 2})
	s.fillPartition(0, 1)
	s.retry("once", 0, s.fetchNext("g", 1)...)
	s.ack(s.fetchNext("g", 1)...)
	s.checkDeadLetters("g")
}

func redriveSeparate(s *subject) {
	n := s.countSeparate()
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	s.appendCycle(2*n, "ab")
	for left := 2 * n; left > 0; {
		deliveries := s.fetchEvents("g", min(left, 2000))
		settlements := settlementsOf(store.Settlement{Outcome: store.Acknowledge}, deliveries...)
		for i, d := range deliveries {
			if d.Key == "a" {
				settlements[i].Outcome = store.Reject
			}
		}
		equal(s, "deliveries", len(deliveries), min(left, 2000))
		s.noError(errors.Join(s.settle("g", settlements...)...))
		left -= len(deliveries)
	}
	redriven, err := s.stream.Group("g").RedriveAll(s.Context(), rheo.Filter{})
	s.noError(err)
	equal(s, "dead letters redriven", redriven, int64(n))
	equal(s, "dead letters left", s.groupInfo("g").DeadLetters, 0)
	equalList(s, "events", s.finishAll("g"), s.queryIDs(rheo.Filter{Keys: []string{"a"}}, rheo.QueryOptions{}))
}
