package circuits

import (
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/timing"
)

// A circuit changes its state after so many calls in a row:
//
//	state   of a key                          of a wider scope
//	slow    1 slow call                       4 slow calls
//	open    20 failures, or 2 slow failures   20 failures, or 4 slow failures
//	closed  1 quick success                   1 quick success
//
// [Circuits] chooses which calls count, and leaves out most failed retries. With few ordered partitions, it lowers the
// 20 for the circuit of everything. A slow success makes an open circuit slow, but closes that of everything, which is
// never slow.

// State is the state of a [Circuit].
type State int

// The states, from the best to the worst.
const (
	Closed State = iota
	Slow
	Open
)

const (
	// Threshold is how many quick failures in a row open a circuit. The other rules of this package and of package
	// breaker take it as the measure of "many events", too.
	Threshold = 20
	// slowThreshold is the same for slow calls, and slowKeyThreshold for the slow failures of a key.
	slowThreshold    = 4
	slowKeyThreshold = 2
)

// Circuit has what a consumer knows of one scope.
type Circuit struct {
	Scope
	State State
	Since time.Time // of the state
	usage
	history history

	streak    streak
	slowCalls int       // in a row
	workedAt  time.Time // when its last quick success began; slow calls that began earlier do not count
}

// streak describes the failures of a scope since its last success.
type streak struct {
	failures, slowFailures int
	began                  time.Time
	reason                 string // of the failure that has opened the circuit
	// onlyKey and onlyType are what all failures have in common, or empty.
	onlyKey, onlyType string
}

func (c *Circuit) setState(state State, now time.Time) {
	if c.State != state {
		c.State = state
		c.Since = now
	}
}

func (c *Circuit) addSlowCall(now time.Time) {
	c.slowCalls++
	if c.Field == Key || c.slowCalls >= slowThreshold {
		c.setState(max(c.State, Slow), now)
	}
}

func (c *Circuit) addFailure(call *Call, threshold int, now time.Time) {
	s := &c.streak
	if s.failures == 0 {
		*s = streak{began: now, onlyKey: strings.Clone(call.Key), onlyType: strings.Clone(call.Type)}
	}
	if s.onlyKey != call.Key {
		s.onlyKey = ""
	}
	if s.onlyType != call.Type {
		s.onlyType = ""
	}
	s.failures++
	if call.IsSlow {
		s.slowFailures++
	}
	if c.State == Open {
		return
	}
	hangs := s.slowFailures >= slowThreshold || c.Field == Key && s.slowFailures >= slowKeyThreshold
	if hangs || s.failures >= threshold {
		s.reason = call.Reason
		c.setState(Open, now)
	}
}

func (c *Circuit) addSuccess(call *Call, now time.Time) {
	c.streak = streak{}
	if call.IsSlow && c.Field != Everything {
		c.setState(min(c.State, Slow), now)
		return
	}
	c.slowCalls = 0
	c.workedAt = timing.Later(c.workedAt, now.Add(-call.Took))
	c.setState(Closed, now)
}

// CountFailures returns how many calls have failed in a row.
func (c *Circuit) CountFailures() int { return c.streak.failures }
