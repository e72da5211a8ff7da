package consumertest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// scriptedJobs gives each job a list of things that its handler does, one per call. After the list, the job succeeds.
type scriptedJobs struct {
	mu      sync.Mutex
	scripts map[string][]string
}

var scriptActions = []string{"error", "error", "panic", "timeout", "retry after", "release", "throttle", "continue", "reject"}

func (s *scriptedJobs) handle(ctx context.Context, d *rheo.Delivery) error {
	s.mu.Lock()
	action := "succeed"
	if script := s.scripts[d.ID]; len(script) > 0 {
		action = script[0]
		s.scripts[d.ID] = script[1:]
	}
	s.mu.Unlock()
	switch action {
	case "panic":
		panic("boom")
	case "timeout":
		<-ctx.Done()
		return context.Cause(ctx)
	}
	passTime(100 * time.Millisecond)
	return map[string]error{
		"error": errJob, "retry after": rheo.RetryAfter(time.Second, errJob), "reject": rheo.Reject(errJob),
		"release": rheo.Release(time.Second), "throttle": rheo.Throttle(time.Second), "continue": rheo.Continue("next"),
	}[action]
}

// predictEnd returns whether a script ends in a dead letter, and the actions that are never performed.
func predictEnd(script []string, limit int) (isDead bool, rest []string) {
	failures := 0
	for i, action := range script {
		if !slices.Contains([]string{"release", "throttle", "continue"}, action) {
			failures++
		}
		if action == "reject" || failures == limit {
			return true, script[i+1:]
		}
	}
	return false, nil
}

// Whatever handlers do and however processes come and go, a job ends exactly at its limit, and OnLastFailure is called
// once for each dead letter and for nothing else. The circuit breaker may grant further calls, but nothing else changes.
func TestTypePolicyPromises(t *testing.T) {
	t.Parallel()
	first := tier.Seed(t)
	for seed := range uint64(tier.Size(12, 300)) {
		random := rand.New(rand.NewPCG(first, seed))
		ordering := []rheo.Ordering{rheo.OrderingNone, rheo.OrderingKey, rheo.OrderingPartition}[random.IntN(3)]
		config := rheo.GroupConfig{Ordering: ordering, MaxAttempts: 1 + random.IntN(5)}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			withConfig(t, 2, config, func(b *testbed) { playTypePolicy(b, random, config.MaxAttempts) })
		})
	}
}

func playTypePolicy(b *testbed, random *rand.Rand, groupAttempts int) {
	var failures lastFailures
	policy := rheo.Policy{MaxAttempts: random.IntN(6), Timeout: 2 * time.Second, OnLastFailure: failures.note}
	if random.IntN(2) == 0 {
		policy.RetryDelay = func(attempt int, _ error) time.Duration { return time.Duration(attempt) * time.Second }
	}
	limit := groupAttempts
	if policy.MaxAttempts > 0 {
		limit = policy.MaxAttempts
	}
	jobs := scriptedJobs{scripts: make(map[string][]string)}
	scripts := make(map[string][]string)
	for _, id := range numbered("e", 25) {
		for range random.IntN(7) {
			scripts[id] = append(scripts[id], scriptActions[random.IntN(len(scriptActions))])
		}
		jobs.scripts[id] = scripts[id]
		event := exportJob.New(fmt.Sprint("key-", random.IntN(8)), 1)
		event.ID = id
		_, err := b.direct.Stream().Append(b.t.Context(), event)
		b.must(err)
	}

	options := &rheo.ConsumerOptions{Concurrency: 1 + random.IntN(4), IgnoreOutages: random.IntN(3) > 0}
	handler := withPolicy(policy, jobs.handle)
	processes := []*running{b.startAnother(handler, options), b.startAnother(handler, options)}
	for range 6 {
		b.pass(time.Duration(random.IntN(8000)) * time.Millisecond)
		i := random.IntN(len(processes))
		processes[i].stop()
		processes[i] = b.startAnother(handler, options)
	}
	b.waitUntilFinished()
	for _, p := range processes {
		p.stop()
	}

	letters := b.deadLetters()
	expectEqual(b.t, "calls of OnLastFailure", sorted(failures.list()), sorted(letters))
	for id, script := range scripts {
		wantDead, wantRest := predictEnd(script, limit)
		isDead := slices.ContainsFunc(letters, func(letter string) bool { return strings.HasPrefix(letter, id+":") })
		rest := jobs.scripts[id]
		isAsPredicted := isDead == wantDead && len(rest) == len(wantRest)
		wasSpared := !options.IgnoreOutages && wantDead && len(rest) <= len(wantRest)
		if !isAsPredicted && !wasSpared {
			b.t.Errorf("%s with %q and a limit of %d: dead letter %t with %q left, want %t with %q", id, script, limit, isDead, rest, wantDead, wantRest)
		}
	}
}
