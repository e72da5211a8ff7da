package jobs_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/examples/jobs"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// Whatever callers and handlers do, two jobs with one key never run at once, every job finishes, and the failed jobs are
// exactly the dead letters.
func TestRandomSteps(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		random := rand.New(rand.NewPCG(tier.Seed(t), 0))
		var running sync.Map
		// The payload is a script with one letter for each attempt.
		work := func(ctx context.Context, d *rheo.Delivery, script string) error {
			if other, ok := running.LoadOrStore(d.Key, d.ID); ok {
				t.Errorf("%s runs beside %s", d.ID, other)
			}
			defer running.Delete(d.Key)
			select {
			case <-time.After(5 * time.Millisecond):
			case <-ctx.Done():
				return ctx.Err()
			}
			switch script[min(d.Attempt, len(script))-1] {
			case 'e':
				return errBusy
			case 'p':
				panic("oops")
			case 'r':
				return rheo.Reject(errBusy)
			case 'c':
				if d.Progress == "" {
					return rheo.Continue("second step")
				}
			}
			return nil
		}
		startWorker := func() (stop func()) {
			a := b.openApp()
			handler := rheo.Route(a.handle(Export, work, rheo.Policy{MaxAttempts: 2}))
			return b.run(a, handler, &rheo.ConsumerOptions{IgnoreOutages: true})
		}
		startWorker()
		stop := startWorker()

		const outcomes = "eprcs"
		var ids []string
		for range tier.Size(300, 3000) {
			key := fmt.Sprint(random.IntN(8))
			switch n := random.IntN(100); {
			case n < 75:
				script := []byte{outcomes[random.IntN(len(outcomes))], outcomes[random.IntN(len(outcomes))]}
				id, isNew, err := b.Insert(t.Context(), Export.New(key, string(script)), 0)
				must(t, err)
				if isNew {
					ids = append(ids, id)
				}
			case n < 92:
				_, err := b.CancelKey(t.Context(), key)
				must(t, err)
			case n < 99:
				b.redrive()
			default:
				stop()
				stop = startWorker()
			}
		}

		must(t, b.group.WaitFor(t.Context(), rheo.End))
		letters, err := rheo.Collect(b.group.DeadLetters(t.Context(), rheo.Filter{}))
		must(t, err)
		counts := make(map[jobs.Status]int)
		for _, id := range ids {
			status := b.get(id).Status
			counts[status]++
			isDead := slices.ContainsFunc(letters, func(letter rheo.DeadLetter) bool { return letter.ID == id })
			if isDead != (status == jobs.Failed) {
				t.Errorf("%s is %s; dead letter: %v", id, status, isDead)
			}
		}
		t.Log(counts)
		expect(t, counts[jobs.Succeeded]+counts[jobs.Failed]+counts[jobs.Cancelled], len(ids))
	})
}
