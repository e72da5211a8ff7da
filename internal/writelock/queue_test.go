package writelock

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

// A place is ready exactly if all earlier places have left, or if a turn has expired during its wait.
func TestQueueAgainstModel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(tier.Seed(t), 0))
		var q queue
		var open, line []*Place // the places that haven't left, and those that an expiry hasn't released either
		var turnBegan time.Time
		for step := range 5000 {
			wasFirst := slices.Clone(line[:min(len(line), 1)])
			switch action := random.IntN(10); {
			case action < 4 || len(open) == 0:
				place := q.join()
				open = append(open, place)
				if len(line) == 0 || time.Since(turnBegan) < longestWait {
					line = append(line, place)
				}
			case action < 8:
				place := open[random.IntN(len(open))]
				place.Leave()
				place.Leave()
				isLeaving := func(p *Place) bool { return p == place }
				open = slices.DeleteFunc(open, isLeaving)
				line = slices.DeleteFunc(line, isLeaving)
			default:
				time.Sleep(time.Duration(random.IntN(5)) * longestWait / 8)
				synctest.Wait()
				if time.Since(turnBegan) >= longestWait {
					line = line[:min(len(line), 1)]
				}
			}
			if len(line) > 0 && !slices.Contains(wasFirst, line[0]) {
				turnBegan = time.Now()
			}
			for _, place := range open {
				position := slices.Index(line, place)
				if isReady(place) != (position <= 0) {
					t.Fatalf("in step %d, the place at position %d is ready: %t", step, position, isReady(place))
				}
			}
		}
	})
}

func isReady(p *Place) bool {
	select {
	case <-p.Ready():
		return true
	default:
		return false
	}
}
