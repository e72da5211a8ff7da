package ledger

import (
	"math/rand/v2"
	"testing"
)

// Random calls on one ordered partition, with the ledger stored and loaded after each. Once an event is given up, nobody can acknowledge it or
// lease it again, nothing else is leased while its lease is valid, and it becomes exactly one dead letter.
func TestGivenUpEventEndsAsOneDeadLetter(t *testing.T) {
	t.Parallel()
	const events, leaseTime = 20, 10
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		l := New(0)
		now := int64(1)
		var leases []Ref
		stoppingUntil := make(map[int64]int64) // the given up events, and when their leases end
		letters := make(map[int64]int)
		addDead := func(dead []Dead) {
			for _, d := range dead {
				for sequence := d.From; sequence <= d.To; sequence++ {
					if _, isGivenUp := stoppingUntil[sequence]; isGivenUp {
						stoppingUntil[sequence] = 0
						letters[sequence]++
						if d.Reason != ReasonGivenUp {
							t.Fatalf("seed %d: event %d has the reason %q", seed, sequence, d.Reason)
						}
					}
				}
			}
		}
		claim := func() {
			c := Claim{ID: random.Uint64(), Now: now, Expires: now + leaseTime, Max: 3, First: 1, High: events, Ordered: true, Alone: random.IntN(4) == 0}
			claimed := l.Claim(c)
			for _, span := range claimed.Spans {
				for sequence := span.From; sequence <= span.To; sequence++ {
					leases = append(leases, Ref{Sequence: sequence, Claim: c.ID})
					for givenUp, until := range stoppingUntil {
						if givenUp == sequence || until > now {
							t.Fatalf("seed %d: event %d is leased after %d was given up", seed, sequence, givenUp)
						}
					}
				}
			}
			addDead(claimed.Dead)
		}
		for range 200 {
			now += random.Int64N(3)
			claim()
			if len(leases) == 0 {
				continue
			}
			ref := leases[max(0, len(leases)-1-random.IntN(4))]
			_, wasGivenUp := stoppingUntil[ref.Sequence]
			switch random.IntN(4) {
			case 0:
				stopping, dead := l.GiveUpLeases([]Range{{ref.Sequence, ref.Sequence}}, now)
				if stopping > 0 {
					stoppingUntil[ref.Sequence] = l.findRun(ref.Sequence).At
				} else if len(dead) > 0 {
					stoppingUntil[ref.Sequence] = 0
				}
				addDead(dead)
			case 1:
				isHeld := l.Renew([]Ref{ref}, now+leaseTime)[0]
				if l.IsGivenUp(ref) != (isHeld && wasGivenUp) {
					t.Fatalf("seed %d: a renewal of event %d does not say whether it was given up", seed, ref.Sequence)
				}
				if isHeld && wasGivenUp {
					stoppingUntil[ref.Sequence] = now + leaseTime
				}
			default:
				item := Settlement{Ref: ref, Outcome: Ack + Outcome(random.IntN(4)), Continues: random.IntN(2) == 0}
				settled := l.Settle([]Settlement{item})
				if wasGivenUp && item.Outcome == Ack && settled.Held[0] {
					t.Fatalf("seed %d: event %d was acknowledged after it was given up", seed, ref.Sequence)
				}
				addDead(settled.Dead)
			}
			encoded, _ := l.MarshalBinary()
			if err := l.UnmarshalBinary(encoded); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		_, dead := l.GiveUpLeases([]Range{{1, events}}, now+leaseTime)
		addDead(append(dead, l.GiveUp([]Range{{1, events}})...))
		for sequence := range stoppingUntil {
			if letters[sequence] != 1 {
				t.Fatalf("seed %d: event %d has %d dead letters", seed, sequence, letters[sequence])
			}
		}
	}
}

func TestReleaseThatContinues(t *testing.T) {
	t.Parallel()
	l := New(0)
	l.Claim(Claim{ID: 1, Now: 1, Expires: 2, Max: 2, First: 1, High: 2})
	l.Claim(Claim{ID: 2, Now: 3, Expires: 4, Max: 2, First: 1, High: 2}) // both get a strike
	l.Settle([]Settlement{
		{Ref: Ref{Sequence: 1, Claim: 2}, Outcome: Release, Reason: "page 1", Continues: true},
		{Ref: Ref{Sequence: 2, Claim: 2}, Outcome: Release, Reason: "page 1"},
	})
	for _, want := range []Run{{From: 1, To: 1, State: Available, Reason: "page 1"}, {From: 2, To: 2, State: Available, Strikes: 1}} {
		if got := *l.findRun(want.From); got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
	}
}
