package ledger_test

import (
	"testing"

	"github.com/rheo-go/rheo/store/ledger"
)

// An event that ends its process each time becomes a dead letter after four times, and nothing else does.
func TestEventThatEndsItsProcess(t *testing.T) {
	t.Parallel()
	l := ledger.New(0)
	now := int64(0)
	next := func(id uint64, changes ...func(*ledger.Claim)) ledger.Claimed {
		now += 10 // the lease before has ended
		return l.Claim(claim(id, now, 9, append(changes, high(3))...))
	}
	same(t, next(1).Spans, []ledger.Span{{From: 1, To: 3, Attempt: 1}})
	same(t, next(2).Spans, []ledger.Span{{From: 1, To: 3, Attempt: 1, Strikes: 1}})
	same(t, next(3), ledger.Claimed{Suspect: true})
	same(t, next(4), ledger.Claimed{}) // others go on, and do not hear of the suspects

	// All of them are suspects, and each is handled alone. The second is guilty.
	one := func(sequence int64, strikes int) []ledger.Span {
		return []ledger.Span{{From: sequence, To: sequence, Attempt: 1, Strikes: strikes, Alone: true}}
	}
	same(t, next(5, alone).Spans, one(1, 2))
	held(t, l, ack(5, 1))
	same(t, next(6, alone).Spans, one(2, 2))
	same(t, next(7, alone).Spans, one(2, 6))
	same(t, next(8, alone), ledger.Claimed{
		Spans: one(3, 2),
		Dead:  []ledger.Dead{{From: 2, To: 2, Reason: ledger.ReasonProcessEnded}},
	})
	held(t, l, ack(8, 3))
	want(t, l, "3/3")
}

func TestWhatHappensToStrikes(t *testing.T) {
	t.Parallel()
	suspect := func() *ledger.Ledger {
		l := ledger.New(0)
		l.Claim(claim(1, 0, 1))
		l.Claim(claim(2, 10, 1, high(1)))
		l.Claim(claim(3, 20, 1, high(1)))
		l.Claim(claim(4, 20, 1, high(1), alone))
		return l
	}
	l := suspect()
	want(t, l, "0/1 | 1-1 leased 1 @30 #4 w 2 strikes alone")
	held(t, l, release(4, 1))
	want(t, l, "0/1 | 1-1 available 0 @0 2 strikes")

	l = suspect()
	held(t, l, nack(50, "boom", 4, 1)) // the process has survived
	want(t, l, "0/1 | 1-1 available 1 @50 (boom)")

	l = suspect()
	same(t, l.Renew([]ledger.Ref{{Sequence: 1, Claim: 4, Alone: true}}, 40), []bool{true})
	want(t, l, "0/1 | 1-1 leased 1 @40 #4 w 2 strikes alone")
	same(t, l.Renew(refs(4, 1), 50), []bool{true}) // the process handles other events, too
	want(t, l, "0/1 | 1-1 leased 1 @50 #4 w 2 strikes")
	same(t, l.Claim(claim(5, 50, 1, high(1), alone)).Spans, []ledger.Span{{From: 1, To: 1, Attempt: 1, Strikes: 3, Alone: true}})
}

// A suspect blocks an ordered partition, and the one that fetches it does not get what follows.
func TestSuspectsInOrder(t *testing.T) {
	t.Parallel()
	l := ledger.New(0)
	l.Claim(claim(1, 0, 2, ordered))
	l.Claim(claim(2, 10, 2, ordered))
	same(t, l.Claim(claim(3, 20, 9, ordered)), ledger.Claimed{Suspect: true})
	same(t, l.Claim(claim(4, 21, 9, ordered)), ledger.Claimed{})
	same(t, l.Claim(claim(5, 21, 9, ordered, alone)).Spans, []ledger.Span{{From: 1, To: 1, Attempt: 1, Strikes: 2, Alone: true}})
	same(t, l.Claim(claim(6, 21, 9, ordered, alone)), ledger.Claimed{})
}

// An event that waits for its own time is not a suspect's concern.
func TestAloneTakesOnlySuspects(t *testing.T) {
	t.Parallel()
	l := ledger.New(0)
	l.Claim(claim(1, 0, 3, high(3)))
	held(t, l, nack(15, "boom", 1, 2), release(1, 3))
	same(t, l.Claim(claim(2, 5, 9, alone)), ledger.Claimed{})
	want(t, l, "0/3 | 1-1 leased 1 @10 #1 w | 2-2 available 1 @15 (boom) | 3-3 available 0 @0")
}

func TestRetryNowAndGiveUp(t *testing.T) {
	t.Parallel()
	l := ledger.New(0)
	l.Claim(claim(1, 0, 6))
	held(t, l, nack(50, "boom", 1, 1, 2, 3), ack(1, 4), release(1, 5))
	same(t, l.RetryNow(each(2, 3, 4, 5, 6)), 2)
	want(t, l, "0/6 | 1-1 available 1 @50 (boom) | 2-3 available 1 @1 (boom) | 5-5 available 0 @0 | 6-6 leased 1 @10 #1 w")
	same(t, l.RetryNow(each(2, 3, 4, 5, 6)), 0)
	same(t, l.GiveUp([]ledger.Range{{From: 2, To: 100}}), []ledger.Dead{
		{From: 2, To: 3, Attempts: 1, Reason: "boom"},
		{From: 5, To: 5, Reason: ledger.ReasonGivenUp},
	})
	want(t, l, "0/6 | 1-1 available 1 @50 (boom) | 6-6 leased 1 @10 #1 w")
}
