package cutoff

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/observe"
)

// This file looks for check-then-act races, in which a call acts on a decision that another call has since invalidated.
// For each pair of operations ("acts"), and for n = 1, 2, 3 and so on, it runs a trial:
//
//   1. The first act is suspended at its nth "stop", such as just before its nth command.
//   2. The second act runs in another process, until it returns or blocks on a lock held by the first.
//   3. Both acts run to completion.
//   4. The groups finish their events, and the recorded history must satisfy every guarantee.
//
// No step depends on timing, so a slow machine runs the same trials.

// PairConfig describes two processes that share a store.
type PairConfig struct {
	Clock *Clock
	// Stopper suspends First's calls.
	Stopper       Stopper
	First, Second Peer
	// IsBlocked reports whether Second is waiting for a lock. It is required if First can hold a lock at a stop.
	IsBlocked func(ctx context.Context) (bool, error)
	// HasManyStops is for a store whose calls have dozens of stops. Outside the long tier, only every third one is tried.
	HasManyStops bool
}

// Peer is one process's access to the store. Only Store is required.
type Peer struct {
	Store    rheo.Store
	Observer observe.Observer
	// InTx calls run in a transaction, and commits unless run returns an error.
	InTx func(ctx context.Context, run func(rheo.Tx) error) error
}

// Stopper suspends a process in the middle of a call. A [Cutter] suspends it before a command.
type Stopper interface {
	// StopAt suspends the process at its nth stop from now.
	StopAt(ctx context.Context, n int) error
	// IsStopped reports whether the process has reached that stop.
	IsStopped(ctx context.Context) (bool, error)
	// Resume lets the process continue without further stops.
	Resume(ctx context.Context) error
}

var sampleSize = flag.Int("cutoff.pairs", 0, "how many random pairs of acts to try (default: none, or 8 in the long tier); -cutoff.all tries all")

type pair struct {
	fixture       fixture
	first, second act
}

func (p pair) String() string { return p.fixture.name + "/" + p.first.name + "/" + p.second.name }

// alwaysTried lists the pairs that every sample includes, because each of them needs its own safeguard in the library.
var alwaysTried = []string{
	"ordered/trim/seek back",
	"ordered/trim one step/erase",
	"ordered/seek to a time/trim",
	"ordered/fetch/widen the filter",
	"ordered/fetch/widen and seek",
	"ordered/fetch/widen and replay",
	"plain/trim one step/replay",
	"plain/trim one step/create a group",
	"plain/trim one step/change the retention",
	"plain/redrive/settle",
	"plain/move staged/move staged",
	"plain/move scheduled/reschedule",
}

// RunPairs tries a fixed set of pairs, plus a random sample of the others in the long tier. With -cutoff.all, it tries
// every pair.
func RunPairs(t *testing.T, config PairConfig) {
	t.Helper()
	tier.Ordinary(t)
	pairs := listPairs(&config)
	if !*tryAll {
		pairs = samplePairs(t, pairs)
	}
	stride := 1
	if config.HasManyStops && !*tryAll && *sampleSize == 0 && !tier.WantsRepetitions() {
		stride = 3
	}
	trials := 0
	for _, p := range pairs {
		t.Run(p.String(), func(t *testing.T) {
			for stop := 1; !t.Failed() && tryPair(t, &config, p, stop); stop += stride {
				trials++
			}
		})
	}
	t.Logf("%d trials", trials)
}

func listPairs(config *PairConfig) (pairs []pair) {
	possible := slices.DeleteFunc(slices.Clone(acts), func(a act) bool {
		return a.needs != nil && !a.needs(config.First)
	})
	for _, f := range fixtures {
		for _, first := range possible {
			for _, second := range possible {
				if !first.isCompound {
					pairs = append(pairs, pair{f, first, second})
				}
			}
		}
	}
	return pairs
}

func samplePairs(t *testing.T, pairs []pair) (sample []pair) {
	t.Helper()
	seed, err := strconv.ParseUint(os.Getenv("RHEO_TEST_SEED"), 10, 64)
	if err != nil {
		seed = rand.Uint64()
	}
	t.Logf("to repeat this run, set RHEO_TEST_SEED=%d", seed)
	for rank, i := range rand.New(rand.NewPCG(seed, seed)).Perm(len(pairs)) {
		if rank < cmp.Or(*sampleSize, tier.Size(0, 8)) || slices.Contains(alwaysTried, pairs[i].String()) {
			sample = append(sample, pairs[i])
		}
	}
	return sample
}

// tryPair runs one trial, and reports whether the first act reached the stop. A server may abort a transaction that is
// suspended for seconds, which leaves a result missing from the history, so such a trial is restarted.
func tryPair(t *testing.T, config *PairConfig, p pair, stop int) (wasStopped bool) {
	t.Helper()
	const maxTries = 3
	var err error
	for range maxTries {
		wasStopped, err = newTrial(config, p.fixture).run(t.Context(), p, stop)
		if !errors.Is(err, rheo.ErrUnavailable) && !errors.Is(err, rheo.ErrAmbiguous) {
			break
		}
	}
	if err != nil {
		t.Errorf("stop %d: %v", stop, err)
	}
	return wasStopped
}

func (t *trial) run(ctx context.Context, p pair, stop int) (wasStopped bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute) // only reached if the trial hangs
	defer cancel()
	defer func() { err = errors.Join(err, t.second.stream.Delete(ctx)) }()
	if err := t.fill(ctx); err != nil {
		return false, fmt.Errorf("fill the stream: %w", err)
	}
	for _, a := range []act{p.first, p.second} {
		if a.prepare == nil {
			continue
		}
		if err := a.prepare(t.second, ctx); err != nil {
			return false, fmt.Errorf("prepare to %s: %w", a.name, err)
		}
	}
	wasStopped, err = t.interleave(ctx, p, stop)
	if err != nil {
		return wasStopped, err
	}
	return wasStopped, t.finishAndCheck(ctx)
}

// interleave runs the second act at the given stop of the first, or after the first has returned if it never gets
// there.
func (t *trial) interleave(ctx context.Context, p pair, stop int) (wasStopped bool, err error) {
	stopper := t.config.Stopper
	if err := stopper.StopAt(ctx, stop); err != nil {
		return false, err
	}
	first := startAct(ctx, p.first, t.first)
	wasStopped, stopErr := first.awaitEndOr(ctx, stopper.IsStopped)
	second := startAct(ctx, p.second, t.second)
	_, blockErr := second.awaitEndOr(ctx, t.config.IsBlocked)
	resumeErr := stopper.Resume(context.WithoutCancel(ctx))
	<-first.done
	<-second.done
	return wasStopped, errors.Join(stopErr, blockErr, resumeErr, first.err, second.err)
}

type runningAct struct {
	done chan struct{}
	err  error
}

func startAct(ctx context.Context, a act, by *actor) *runningAct {
	r := &runningAct{done: make(chan struct{})}
	go func() {
		defer close(r.done)
		if err := a.run(by, ctx); err != nil {
			r.err = fmt.Errorf("%s: %w", a.name, err)
		}
	}()
	return r
}

// awaitEndOr polls condition, which may be nil, until it is met or the act returns.
func (r *runningAct) awaitEndOr(ctx context.Context, condition func(context.Context) (bool, error)) (isMet bool, err error) {
	if condition == nil {
		<-r.done
		return false, nil
	}
	for delay := 200 * time.Microsecond; !isMet && err == nil; delay = min(2*delay, 20*time.Millisecond) {
		select {
		case <-r.done:
			return false, nil
		case <-time.After(delay):
			isMet, err = condition(ctx)
		}
	}
	return isMet, err
}
