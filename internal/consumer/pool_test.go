package consumer

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/reasons"
)

func newTestPool(permits int) (classes []*Class, rooms []chan struct{}) {
	pool := new(Pool)
	for range 3 {
		class := pool.AddClass()
		room := make(chan struct{}, 1)
		class.join(permits, room)
		classes = append(classes, class)
		rooms = append(rooms, room)
	}
	return classes, rooms
}

// The model is a list of the waiting workers, sorted by class and arrival.
func TestPoolWithRandomSteps(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		permits := 1 + random.IntN(4)
		classes, _ := newTestPool(permits)
		workers := make([]*worker, 12)
		for i := range workers {
			workers[i] = &worker{granted: make(chan struct{}, 1)}
		}
		var waiting []int
		holds := make(map[int]bool)
		for step := range 200 {
			i := random.IntN(len(workers))
			class := classes[i%3]
			granted := make(map[int]bool)
			delete(holds, i)
			switch {
			case slices.Contains(waiting, i):
				granted[i] = class.withdraw(workers[i])
				waiting = slices.DeleteFunc(waiting, func(other int) bool { return other == i })
			case random.IntN(3) == 0:
				class.release(workers[i])
			default:
				granted[i] = class.request(workers[i])
				waiting = append(waiting, i)
			}
			slices.SortStableFunc(waiting, func(a, b int) int { return a%3 - b%3 })
			next := waiting[:min(len(waiting), permits-len(holds))]
			waiting = waiting[len(next):]
			for j, w := range workers {
				if got := granted[j] || takeSignal(w.granted); got != slices.Contains(next, j) {
					t.Fatalf("seed %d, step %d: worker %d has got a permit: %v; want the workers %v", seed, step, j, got, next)
				}
			}
			for _, j := range next {
				holds[j] = true
			}
		}
	}
}

func TestUrgentClassFetchesFirstButNotForever(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		classes, rooms := newTestPool(1)
		high := classes[0]
		expectLowFetches := func(want int) {
			t.Helper()
			if got := classes[2].limitFetch(reasons.Size{Events: 1}, 1, 0); got.Events != want {
				t.Fatalf("the low class may fetch %v, want %d", got, want)
			}
		}
		high.noteWait(reasons.PoolBusy)
		time.Sleep(time.Hour)
		expectLowFetches(0)
		high.noteWakeUp()
		high.noteWait(reasons.Contention)
		expectLowFetches(0)
		time.Sleep(maxHeadStart) // its fetch hangs
		<-rooms[2]
		expectLowFetches(1)
	})
}

func TestUrgentClassFetchesToOvertakeWaitingJobs(t *testing.T) {
	t.Parallel()
	classes, _ := newTestPool(1)
	for want := range 2 { // the first job runs, and the second waits
		classes[2].request(&worker{granted: make(chan struct{}, 1)})
		if got := classes[0].limitFetch(reasons.Size{Events: 1}, 1, 0); got.Events != want {
			t.Errorf("with %d jobs waiting, the high class may fetch %v", want, got)
		}
	}
}

func TestPoolForgetsAbandonedHandlers(t *testing.T) {
	t.Parallel()
	class := new(Pool).AddClass()
	for range 2 {
		leave := class.join(1, nil)
		if !class.request(&worker{granted: make(chan struct{}, 1)}) {
			t.Fatal("a new run has no permit")
		}
		leave()
	}
}
