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

// A call decides, something else happens, and the call acts on its old decision. This file looks for such faults. For
// each pair of acts, and for n = 1, 2, 3 and so on, it makes a trial:
//
//  1. The first act runs until its nth stop, such as the moment before its nth command.
//  2. The second act runs in another process, until it ends or waits for a lock of the first.
//  3. Both go on to their end.
//  4. The groups finish their events, and the history must keep all promises.
//
// No step waits for a time, so a slow machine makes the same trials.

// PairConfig has two processes that use the same store.
type PairConfig struct {
	Clock *Clock
	// Stopper stops the calls of First.
	Stopper       Stopper
	First, Second Peer
	// IsBlocked reports whether a call of Second waits for a lock. It is needed if First can have a lock at a stop.
	IsBlocked func(ctx context.Context) (bool, error)
}

// Peer is the access of one process to the store. Only Store is required.
type Peer struct {
	Store    rheo.Store
	Observer observe.Observer
	// InTx calls run in a transaction, and commits unless it returns an error.
	InTx func(ctx context.Context, run func(rheo.Tx) error) error
	// Switch changes the way in which the store keeps the progress of a group.
	Switch func(ctx context.Context, stream, group string) error
}

// Stopper makes a process wait in the middle of a call. A [Cutter] does so before a command.
type Stopper interface {
	// StopAt makes the process wait at its nth stop from now on.
	StopAt(ctx context.Context, n int) error
	// IsStopped reports whether it waits there.
	IsStopped(ctx context.Context) (bool, error)
	// Resume lets it go on without further stops.
	Resume(ctx context.Context) error
}

var sampleSize = flag.Int("cutoff.pairs", 0, "how many random pairs of acts to try (default: none, or 8 in the long tier); -cutoff.all tries all")

// pair has two acts, and the state in which they begin.
type pair struct {
	fixture       fixture
	first, second act
}

func (p pair) String() string { return p.fixture.name + "/" + p.first.name + "/" + p.second.name }

// alwaysTried has the pairs that are part of each sample. Each needs a check of its own in the code.
var alwaysTried = []string{
	"ordered/trim/seek back",
	"ordered/trim one step/erase",
	"ordered/seek to a time/trim",
	"ordered/fetch/widen the filter",
	"ordered/fetch/widen and seek",
	"ordered/fetch/widen and replay",
}

// RunPairs tries the fixed pairs, and in the long tier a random sample of the others. The flag -cutoff.all tries all.
func RunPairs(t *testing.T, config PairConfig) {
	t.Helper()
	tier.Ordinary(t)
	pairs := listPairs(&config)
	if !*tryAll {
		pairs = samplePairs(t, pairs)
	}
	trials := 0
	for _, p := range pairs {
		t.Run(p.String(), func(t *testing.T) {
			for stop := 1; !t.Failed() && tryPair(t, &config, p, stop); stop++ {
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

// tryPair makes one trial, and reports whether the first act has so many stops. A server may end a transaction that is
// stopped for seconds. The history then lacks a result, so the trial begins again.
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
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute) // only a trial that hangs needs it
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

// interleave runs the second act at a stop of the first, or after its end if it has fewer stops.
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

// runningAct is an act on a goroutine of its own.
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

// awaitEndOr polls a condition, which may be nil, until it is met or the act has ended.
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
