package redisstore_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/redisstore"
)

// fetchReport fetches up to n events, or one suspect.
func (s *subject) fetchReport(t *testing.T, n int, alone bool) ([]*rheo.Delivery, store.FetchReport) {
	t.Helper()
	r := fetchRequest("g", n)
	r.Alone = alone
	deliveries, report, err := s.Fetch(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	return deliveries, report
}

// Redis has strikes only for events whose lease has ended without an answer, and forgets them when the event is finished, retried
// or replayed.
func TestStrikesAreRemoved(t *testing.T) {
	t.Parallel()
	clock := newTestClock()
	s := newSubject(t, redisstore.Options{Clock: clock})
	s.createStream(t, "orders", 1, "g")
	s.appendEvents(t, newEvents(6)...)
	checkStrikes := func(want ...string) {
		t.Helper()
		fields := s.do(t, "hgetall", s.key("strikes:g"))
		var got []string
		for field, value := range fields.(map[any]any) {
			got = append(got, field.(string)+"="+value.(string))
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("strikes: got %q, want %q", got, want)
		}
	}
	s.fetchEvents(t, "g", 6)
	checkStrikes()
	clock.advance(2 * leaseDuration)
	again := s.fetchEvents(t, "g", 6)
	checkStrikes("1=1", "2=1", "3=1", "4=1", "5=1", "6=1")
	s.acknowledge(t, again[0])
	settle := func(outcome store.Outcome, d *rheo.Delivery) {
		t.Helper()
		how := store.Settlement{Outcome: outcome, Delay: time.Hour}
		if err := joinErrors(s.Settle(t.Context(), settleRequest(how, d))); err != nil {
			t.Fatal(err)
		}
	}
	settle(store.Retry, again[1])
	settle(store.Reject, again[2])
	settle(store.Release, again[3])
	checkStrikes("4=1", "5=1", "6=1")
	if _, err := s.orders.Group("g").Replay(t.Context(), rheo.Filter{IDs: []string{again[4].ID}}); err != nil {
		t.Fatal(err)
	}
	checkStrikes("4=1", "6=1")

	clock.advance(2 * leaseDuration)
	if got, report := s.fetchReport(t, 6, false); !slices.Equal(sequencesOf(got), []int64{5}) || !report.SuspectDue {
		t.Errorf("got %v, %+v", sequencesOf(got), report)
	}
	suspect, _ := s.fetchReport(t, 6, true)
	checkStrikes("4=1", "6=2 alone")
	if !slices.Equal(sequencesOf(suspect), []int64{6}) || !suspect[0].Lease.Alone {
		t.Fatalf("got %v", sequencesOf(suspect))
	}
	suspect[0].Lease.Alone = false
	if err := joinErrors(s.Renew(t.Context(), renewRequest(leaseDuration, suspect...))); err != nil {
		t.Fatal(err)
	}
	checkStrikes("4=1", "6=2")
	s.acknowledge(t, suspect...)
	checkStrikes("4=1")
	if err := s.Seek(t.Context(), "orders", "g", []int64{0}); err != nil {
		t.Fatal(err)
	}
	checkStrikes()
}

// An event that ends its process each time becomes a dead letter after four times. None of the others does.
func TestKillerAmongMany(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const events, killer = 1500, 1200
	clock := newTestClock()
	s := newSubject(t, redisstore.Options{Clock: clock})
	s.createStream(t, "orders", 1, "g")
	s.appendEvents(t, newEvents(events)...)
	var dead []store.DeadRange
	handled := make(map[int64]bool)
	for deaths := 0; len(handled) < events-1 || len(dead) == 0; {
		deliveries, report := s.fetchReport(t, events, false)
		dead = append(dead, report.Dead...)
		if len(deliveries) == 0 {
			deliveries, report = s.fetchReport(t, events, true)
			dead = append(dead, report.Dead...)
		}
		if slices.Contains(sequencesOf(deliveries), killer) {
			deaths++
			if deaths > 4 {
				t.Fatalf("%d deaths", deaths)
			}
			clock.advance(2 * leaseDuration)
			continue
		}
		for _, d := range deliveries {
			handled[d.Sequence] = true
		}
		if len(deliveries) > 0 {
			s.acknowledge(t, deliveries...)
		}
	}
	want := store.DeadRange{Range: store.Range{From: killer, To: killer}, Reason: ledger.ReasonProcessEnded}
	if len(dead) != 1 || dead[0] != want {
		t.Errorf("dead letters: %+v", dead)
	}
}
