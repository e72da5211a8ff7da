package maintenance

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

// Streams become busy and quiet, polls are slow, and the interval changes as it does with MongoDB's change stream.
// Through all that, only a poll that is still running may keep a group waiting beyond its interval.
func TestEachGroupIsPolledInEveryInterval(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(tier.Seed(t), 0))
	now := time.Now()
	interval := time.Second
	s := pollSchedule{pollAt: now.Add(interval)}
	groups := make([]store.GroupName, 50)
	deadlines := make(map[store.GroupName]time.Time)
	for i := range groups {
		groups[i] = store.GroupName{Stream: fmt.Sprint(i % 2), Group: fmt.Sprint(i)}
		deadlines[groups[i]] = s.pollAt
	}
	for step := range 5000 {
		next := s.findNext()
		if next.After(now) {
			now = next
		}
		polled := s.takeTurns(interval, now)
		if !now.Before(s.pollAt) {
			reads := map[string]int{"0": 5 * random.IntN(4), "1": 5 * random.IntN(4)}
			polled = append(polled, s.takePoll(groups, reads, interval, now)...)
		}
		isPolled := setOf(polled)
		for g, deadline := range deadlines {
			if deadline.Before(next) || !isPolled[g] && !deadline.After(now) {
				t.Fatalf("step %d: %v is overdue by %v", step, g, now.Sub(deadline))
			}
		}
		for _, g := range polled {
			deadlines[g] = now.Add(interval)
		}
		switch random.IntN(20) {
		case 0:
			interval = time.Duration(1+random.IntN(3)) * time.Second
		case 1:
			now = now.Add(time.Duration(random.Int64N(int64(2 * interval))))
		}
	}
}

func TestShortBurstsGetNoTurns(t *testing.T) {
	t.Parallel()
	s := pollSchedule{pollAt: time.Now()}
	groups := []store.GroupName{{Stream: "orders", Group: "billing"}}
	for i, reads := range []int{50, 50, 0, 50, 50, 9, 50, 50} {
		s.takePoll(groups, map[string]int{"orders": reads}, time.Second, s.pollAt)
		if len(s.turns) > 0 {
			t.Fatalf("the group has a turn after poll %d", i+1)
		}
	}
}
