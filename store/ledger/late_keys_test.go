package ledger_test

import (
	"math/rand/v2"
	"testing"

	"github.com/rheo-go/rheo/store/ledger"
)

// A claim that learns the keys of new events later must end with the same ledger as one that knows all keys.
func TestLateKeys(t *testing.T) {
	t.Parallel()
	released := 0
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, seed))
		keys := ledger.Keys{Limit: rng.IntN(3), Of: func(sequence int64) (uint64, bool) { return keyAt(sequence), true }}
		withKeys := func(c *ledger.Claim) { c.Keys = &keys }
		known := ledger.New(0)
		for id := range uint64(3) {
			for _, span := range known.Claim(claim(id+1, 0, 1+rng.IntN(20), withKeys)).Spans {
				middle := (span.From + span.To) / 2
				known.Settle(ack(id+1, sequence(span.From, middle, 2)...))
				known.Settle(nack(int64(rng.IntN(3)), "no", id+1, sequence(middle+1, span.To, 3)...))
			}
		}
		late := known.Clone()
		known.Claim(claim(9, 1, 1000, withKeys))

		keys.Late = true
		claimed := late.Claim(claim(9, 1, 1000, withKeys))
		for _, span := range claimed.Spans {
			for s := span.From; s <= span.To; s++ {
				if !claimed.LateKeys.MayKeep(s, keyAt(s)) {
					late.Settle(release(9, s))
					released++
				}
			}
		}
		want(t, late, show(known))
		if t.Failed() {
			t.Fatalf("seed %d, limit %d", seed, keys.Limit)
		}
	}
	if released == 0 {
		t.Error("no event had to wait")
	}
}
