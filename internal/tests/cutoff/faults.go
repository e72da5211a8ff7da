package cutoff

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

// FaultConfig describes a store on a server.
type FaultConfig struct {
	// Open returns a new instance on the shared database, which must connect through the cutter's Dial.
	Open func(t *testing.T, cutter *Cutter, clock *Clock) rheo.Store
	// Faults lists the ways in which the network fails. Put the one that is hardest to survive first: outside the long
	// tier, the others strike only a call's first command.
	Faults []Fault
	// Recovers requires the calls on events to survive a brief fault, with the same result as an undisturbed call.
	// Administrative calls are then not tested.
	Recovers bool
}

// RunFaults makes the network fail at each command of each call. A call that succeeds must have changed something, and
// a call that fails must have changed nothing unless its error is [rheo.ErrAmbiguous]. Either way, another process must
// be able to finish all events.
func RunFaults(t *testing.T, faults FaultConfig) {
	t.Helper()
	tier.Ordinary(t)
	tested := eventCalls
	if !faults.Recovers {
		tested = slices.Concat(eventCalls, adminCalls)
	}
	for _, c := range tested {
		c.hasFewWaiting = true
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			config := &Config{Cutter: new(Cutter), Clock: new(Clock)}
			config.Caller = faults.Open(t, config.Cutter, config.Clock)
			config.Other = faults.Open(t, new(Cutter), config.Clock)
			var undisturbed []string
			if faults.Recovers {
				s := newSetup(t, config, c)
				s.must(c.run(t.Context(), s, s.caller))
				undisturbed = append(s.describe(), s.results...)
			}
			for i, fault := range faults.Faults {
				strikesOnce := i > 0 && !tier.WantsRepetitions()
				for command := 1; !t.Failed(); command += Stride(command) {
					if !newSetup(t, config, c).tryFault(fault, command, undisturbed) || strikesOnce {
						break
					}
				}
			}
		})
	}
}

// tryFault injects the fault at the given command, and reports whether the call got that far. If undisturbed is set,
// the state after a brief fault must match it.
func (s *setup) tryFault(fault Fault, command int, undisturbed []string) (wasCut bool) {
	t := s.t
	before := s.describe()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	o := &outage{fault: fault, cancel: cancel}
	o.left.Store(int64(command))
	s.config.Cutter.outage.Store(o)
	err := s.call.run(ctx, s, s.caller)
	s.config.Cutter.outage.Store(nil)
	after := s.describe()
	change := compare(after, before)
	where := fmt.Sprintf("%s at command %d", fault, command)
	switch {
	case !o.hasBegun() && (err != nil || command == 1):
		t.Errorf("%s: the call was not cut off, and returned %v", where, err)
	case undisturbed != nil && fault.isBrief():
		if difference := compare(append(after, s.results...), undisturbed); err != nil || difference != "" {
			t.Errorf("%s: the call did not recover: %v\n%s", where, err, difference)
		}
	case err == nil && change == "":
		t.Errorf("%s: the call succeeded without changing anything", where)
	case err != nil && change != "" && !errors.Is(err, rheo.ErrAmbiguous):
		t.Errorf("%s: the call changed something, but its error is: %v\n%s", where, err, change)
	}
	if slices.ContainsFunc(eventCalls, func(c call) bool { return c.name == s.call.name }) {
		s.checkUsable(where)
	}
	s.reconnect()
	return o.hasBegun()
}

func (s *setup) reconnect() {
	for deadline := time.Now().Add(time.Minute); ; <-time.After(time.Millisecond) {
		_, err := s.caller.store.Streams(s.t.Context(), s.name)
		if err == nil || time.Now().After(deadline) {
			s.must(err)
			return
		}
	}
}

// checkUsable checks that the fetched leases are valid, that the log accepts events and has no gap, and that the group
// can finish.
func (s *setup) checkUsable(where string) {
	ctx := s.t.Context()
	s.must(s.settleAll(ctx, s.other, s.fetched, store.Acknowledge))
	s.useUp()
	for more := true; more; {
		suspects, _, err := s.other.store.Fetch(ctx, s.newFetch(store.FetchRequest{Alone: true}))
		s.must(err)
		s.must(s.settleAll(ctx, s.other, suspects, store.Acknowledge))
		more = len(suspects) > 0
	}
	group, groupErr := s.other.group.Info(ctx)
	stream, streamErr := s.other.stream.Info(ctx)
	s.must(errors.Join(groupErr, streamErr))
	if events := len(s.describeLog()); group.Lag != 0 || int64(events) != stream.Last[0]+stream.Last[1] {
		s.t.Errorf("%s: the lag stays at %d, and the log has %d events up to %v", where, group.Lag, events, stream.Last)
	}
}
