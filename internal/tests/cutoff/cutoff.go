// Package cutoff tests that a call can be interrupted at any point. Many calls need several commands, and the process
// can be killed or the context cancelled after any of them. [Run] makes each such call repeatedly, cutting it off one
// command later each time, and checks two things:
//
//   - Unless the error is [rheo.ErrAmbiguous], the call has changed nothing.
//   - Repeating the call leads to the same state as an undisturbed call.
//
// A store's test only has to route the commands of one of two processes through a [Cutter]:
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
// [RunFaults] breaks the connection instead of cancelling the context, to check how a store classifies its driver's
// errors.
//
// [RunPairs] tests that two concurrent calls never lose an event. It uses these terms:
//
//   - An act is something that a consumer, an operator or a deploy does, such as a fetch or a seek.
//   - A stop is a point at which the test can suspend an act.
//   - A trial runs a second act while the first is suspended at one of its stops.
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

// Config describes two processes that share an empty store.
type Config struct {
	Cutter *Cutter
	Clock  *Clock
	// Caller makes the calls that are cut off, through Cutter. Other competes with Caller and inspects the results.
	Caller, Other rheo.Store
	// CountRecords counts the events, ledgers, waiting rows, dead letters, limits and time marks in the database,
	// including those of deleted streams.
	CountRecords func(ctx context.Context) (int, error)
	// AwaitWrites blocks until the store has finished any write that a cancelled call left running. Optional.
	AwaitWrites func(ctx context.Context) error
	// WithLargeCalls adds calls that take several steps only because they cover thousands of events, and more kinds of
	// erasure, whose steps are the same on every store. These calls are slow on a server.
	WithLargeCalls bool
}

// Clock is the fake clock of both processes. The zero value is ready to use.
type Clock struct{ passed atomic.Int64 }

// Now implements storekit.Clock.
func (c *Clock) Now() time.Time {
	return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).Add(time.Duration(c.passed.Load()))
}

func (c *Clock) advance(d time.Duration) { c.passed.Add(int64(d)) }

// A disturbance is one way of cutting off a call.
type disturbance struct {
	// If losesAnswer is set, the last command runs but its reply is lost, as if the process had been killed, and the
	// other process repeats the call. Otherwise, the context is cancelled once the reply arrives, and the caller
	// repeats the call itself.
	losesAnswer bool
	rival       rival
	// lead is how many commands before the cut the rival acts.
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

// Run cancels each call's context after each of its commands in turn, while the other process does competing work. It
// then drops the replies around the call's first write. With -cutoff.all, it tries every disturbance at every command.
func Run(t *testing.T, config Config) {
	t.Helper()
	tier.Ordinary(t)
	for _, c := range calls {
		if c.isLarge && !config.WithLargeCalls {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			if c.isComposed && !config.WithLargeCalls && !*tryAll {
				tier.Repetition(t)
			}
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

type callTest struct {
	t                     *testing.T
	config                *Config
	call                  call
	alone, besideNeighbor outcome
}

// outcome describes the state before and after an undisturbed call.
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

// cutAfterEach cuts the call off after each command in the range, or until the call runs out of commands. It returns
// the first command at which the call succeeded or returned ErrAmbiguous, and so may have written something.
func (c *callTest) cutAfterEach(d disturbance, from, to int) (firstWrite int) {
	t := c.t
	t.Helper()
	want := c.alone
	if d.rival == neighbor {
		want = c.besideNeighbor
	}
	var s *setup // nil when the next try needs a fresh setup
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
				// Nothing has changed, so reuse the setup: the next try repeats the call, and the default rival, a
				// lease renewal, can run again.
				continue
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

// chooseStride returns how many commands later the next try cuts the call off.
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

// Stride returns the distance to the next command to try, for tests that step through a call's commands on a server.
// Because each try repeats all earlier commands, only the long tier tries every one. The other tiers start skipping
// commands after the third.
func Stride(command int) int { return tier.Size(1+command/3, 1) }

// runDisturbed makes the call and cuts it off after command number last, if it gets that far.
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
	// An interrupted deletion may already have completed.
	if err := ignoreNotFound(s.call.run(s.t.Context(), s, by)); err != nil {
		s.t.Errorf("%s: the repeated call returned %v", where, err)
	}
}

func ignoreNotFound(err error) error {
	if errors.Is(err, rheo.ErrNotFound) {
		return nil
	}
	return err
}

// compare returns a short diff of two descriptions, or "" if they are equal.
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
