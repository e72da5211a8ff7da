// Package cutoff tests that a call can be cut off anywhere. Many calls need several commands, and a process can be killed, or its context can end, after
// each of them. [Run] makes each such call again and again, and ends it one command later each time. Then two things must be true:
//
//   - If the error is not [rheo.ErrAmbiguous], the call has changed nothing.
//   - After the call was repeated, everything is as after an undisturbed call.
//
// A store only lets a [Cutter] see the commands of one of two processes:
//
//	cutter := new(cutoff.Cutter)
//	clock := new(cutoff.Clock)
//	cutoff.Run(t, cutoff.Config{
//		Cutter: cutter, Clock: clock,
//		Caller: open(cutter.Dial, clock),
//		Other:  open(nil, clock),
//		CountRecords: countRows,
//	})
//
// [RunFaults] breaks the connection instead of cancelling the context, to check how a store classifies its driver's errors.
//
// [RunPairs] tests that two calls at the same time lose no event. It uses these terms:
//
//   - An act is something that a consumer, an operator or a deploy does, such as a fetch or a seek.
//   - A stop is a place in an act at which the test can make it wait.
//   - A trial runs a second act at one stop of a first act.
package cutoff

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// Config has two processes that use the same empty store.
type Config struct {
	Cutter *Cutter
	Clock  *Clock
	// Caller makes the calls that are cut off, and Cutter sees its commands. Other competes with it, and looks at the results.
	Caller, Other rheo.Store
	// CountRecords returns how many events, ledgers, waiting rows, dead letters, limits and time marks the database has, also of deleted streams.
	CountRecords func(ctx context.Context) (int, error)
	// AwaitWrites returns when the store has finished the write that a call has left behind. Optional.
	AwaitWrites func(ctx context.Context) error
	// WithLargeCalls adds calls that take several steps only because they concern thousands of events, and more
	// kinds of erasures, whose steps are the same on all stores. They are slow on a server.
	WithLargeCalls bool
}

// Clock is the time of both processes. The zero value is ready.
type Clock struct{ passed atomic.Int64 }

// Now implements storekit.Clock.
func (c *Clock) Now() time.Time {
	return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).Add(time.Duration(c.passed.Load()))
}

func (c *Clock) advance(d time.Duration) { c.passed.Add(int64(d)) }

// disturbance says how a call is cut off.
type disturbance struct {
	// losesAnswer says that the last command runs, but its answer is lost, as if the process were killed. The other process repeats the call.
	// Otherwise the context ends when the answer has arrived, and the caller repeats the call itself.
	losesAnswer bool
	rival       rival
	// lead is how many commands before the last one the rival acts.
	lead int
}

// rival says what the other process does during the call.
type rival string

const (
	nobody   rival = "alone"
	neighbor rival = "beside other work" // see call.compete
	twin     rival = "beside the same call"
)

func (d disturbance) String() string {
	way := "context ends"
	if d.losesAnswer {
		way = "answer is lost"
	}
	if d.lead > 0 {
		return fmt.Sprintf("%s, %s %d earlier", way, d.rival, d.lead)
	}
	return fmt.Sprintf("%s, %s", way, d.rival)
}

var tryAll = flag.Bool("cutoff.all", false, "cut calls off in all ways, and try all pairs of acts")

func listDisturbances() (all []disturbance) {
	for _, losesAnswer := range []bool{false, true} {
		all = append(all, disturbance{losesAnswer, nobody, 0})
		for lead := range 3 {
			all = append(all, disturbance{losesAnswer, neighbor, lead}, disturbance{losesAnswer, twin, lead})
		}
	}
	return all
}

// Run ends the context of each call after each of its commands, beside other work. Then it loses the answers around the first write. The flag
// -cutoff.all tries every disturbance at every command.
func Run(t *testing.T, config Config) {
	t.Helper()
	tier.Ordinary(t)
	for _, c := range calls {
		if c.isLarge && !config.WithLargeCalls {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			test := &callTest{t: t, config: &config, call: c}
			test.alone = test.runUndisturbed(nobody)
			test.besideNeighbor = test.runUndisturbed(neighbor)
			if *tryAll {
				for _, d := range listDisturbances() {
					if d.rival != twin || !c.runsAlone {
						test.cutAfterEach(d, 1, math.MaxInt)
					}
				}
				return
			}
			firstWrite := test.cutAfterEach(disturbance{rival: neighbor}, 1, math.MaxInt)
			lastLost := firstWrite + 1
			if c.checkCut != nil {
				lastLost = math.MaxInt
			}
			test.cutAfterEach(disturbance{losesAnswer: true, rival: nobody}, max(1, firstWrite-1), lastLost)
		})
	}
}

// callTest tests one call.
type callTest struct {
	t                     *testing.T
	config                *Config
	call                  call
	alone, besideNeighbor outcome
}

// outcome has what can be seen before and after an undisturbed call.
type outcome struct{ before, after []string }

func (c *callTest) runUndisturbed(r rival) (o outcome) {
	c.t.Helper()
	s := newSetup(c.t, c.config, c.call)
	defer s.remove()
	if r == neighbor {
		s.must(s.compete())
	}
	o.before = s.describe()
	s.must(c.call.run(c.t.Context(), s, s.caller))
	if slices.Equal(s.describe(), o.before) {
		c.t.Fatal("the call changes nothing")
	}
	o.after = s.describeByUsing()
	return o
}

// cutAfterEach cuts the call off after each of the commands with these numbers, as far as it has them. It returns the first one after which the call did not
// say that it had changed nothing.
func (c *callTest) cutAfterEach(d disturbance, from, to int) (firstWrite int) {
	t := c.t
	t.Helper()
	want := c.alone
	if d.rival == neighbor {
		want = c.besideNeighbor
	}
	var s *setup // nil once it is used up
	defer func() {
		if s != nil {
			s.remove()
		}
	}()
	for last := from; last <= to && !t.Failed(); last += c.chooseStride(last) {
		if s == nil {
			s = newSetup(t, c.config, c.call)
		}
		where := fmt.Sprintf("%s, command %d", d, last)
		wasCut, err := s.runDisturbed(d, last)
		if !wasCut {
			if last == 1 || err != nil && (d.rival != twin || !errors.Is(err, rheo.ErrNotFound)) {
				t.Errorf("%s: the call was not cut off, and returned %v", where, err)
			}
			break
		}
		if c.call.checkCut != nil && d.rival != twin {
			c.call.checkCut(s, where)
		}
		if err == nil || errors.Is(err, rheo.ErrAmbiguous) {
			firstWrite = cmp.Or(firstWrite, last)
		} else if d.rival != twin {
			if difference := compare(s.describe(), want.before); difference != "" {
				t.Errorf("%s: the call has changed something, but its error is: %v\n%s", where, err, difference)
			}
			if d.rival == nobody || c.call.compete == nil {
				continue // the next call is the repetition, and a lease can be renewed again
			}
		}
		if err != nil {
			s.repeatCall(d, where)
		}
		if difference := compare(s.describeByUsing(), want.after); difference != "" {
			t.Errorf("%s: the result is not that of an undisturbed call; the error was: %v\n%s", where, err, difference)
		}
		s.remove()
		s = nil
	}
	return firstWrite
}

// chooseStride returns how many commands after this one the next cut is.
func (c *callTest) chooseStride(command int) int {
	switch {
	case *tryAll:
		return 1
	case c.call.isLong && c.config.WithLargeCalls:
		return tier.Size(3, 1)
	case c.call.isLong:
		return tier.Size(29, 7)
	case c.config.WithLargeCalls:
		return 1
	}
	return Stride(command)
}

// Stride returns how far to advance from a command when a test tries one after the other on a server. Each try repeats
// the earlier commands, so only the long tier tries all of a long call. The other tiers thin out after the sixth.
func Stride(command int) int { return tier.Size(1+command/6, 1) }

// runDisturbed makes the call, and cuts it off after the last command, if it has so many.
func (s *setup) runDisturbed(d disturbance, last int) (wasCut bool, err error) {
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	p := &plan{last: last, losesAnswer: d.losesAnswer, cancel: cancel, rivalAt: max(1, last-d.lead)}
	switch d.rival {
	case neighbor:
		p.rival = s.compete
	case twin:
		p.rival = func() error { return ignoreNotFound(s.call.run(s.t.Context(), s, s.other)) }
	case nobody:
	}
	s.config.Cutter.begin(p)
	err = s.call.run(ctx, s, s.caller)
	s.must(s.config.Cutter.end())
	if await := s.config.AwaitWrites; await != nil {
		s.must(await(s.t.Context()))
	}
	return ctx.Err() != nil, err
}

func (s *setup) repeatCall(d disturbance, where string) {
	s.t.Helper()
	by := s.caller
	if d.losesAnswer {
		by = s.other
	}
	if err := ignoreNotFound(s.call.run(s.t.Context(), s, by)); err != nil { // a deletion may have been complete
		s.t.Errorf("%s: the repeated call returned %v", where, err)
	}
}

func ignoreNotFound(err error) error {
	if errors.Is(err, rheo.ErrNotFound) {
		return nil
	}
	return err
}

// compare returns the first lines that only one of two descriptions has, or "" if they are the same.
func compare(got, want []string) string {
	const maxLines = 6
	var lines []string
	list := func(label string, these, others []string) {
		only := slices.DeleteFunc(slices.Clone(these), func(line string) bool { return slices.Contains(others, line) })
		for _, line := range only[:min(len(only), maxLines)] {
			lines = append(lines, label+line)
		}
	}
	if slices.Equal(got, want) {
		return ""
	}
	list("  unexpected: ", got, want)
	list("  missing: ", want, got)
	return fmt.Sprintf("got %d lines, want %d\n%s", len(got), len(want), strings.Join(lines, "\n"))
}
