package circuits

import (
	"cmp"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/timing"
)

// A circuit changes state after this many consecutive calls:
//
//	state   for a key                         for a wider scope
//	slow    1 slow call                       4 slow calls
//	open    20 failures, or 2 slow failures   20 failures, or 4 slow failures
//	closed  1 quick success                   1 quick success
//
// It takes more slow calls where they happen by chance (chance.go). [Circuits] decides which calls count, and ignores
// most failed retries. With few ordered partitions, it opens the circuit for all events sooner. A slow success turns an
// open circuit slow, except that it closes the circuit for all events, which is never slow.

// State is the state of a [Circuit].
type State int

// The states, from best to worst.
const (
	Closed State = iota
	Slow
	Open
)

const (
	// Threshold is how many consecutive quick failures open a circuit. Other rules, here and in package breaker, also
	// use it to mean "many events".
	Threshold = 20
	// slowThreshold is the threshold for slow calls, and slowKeyThreshold the one for a key's slow failures.
	slowThreshold    = 4
	slowKeyThreshold = 2
)

// Circuit tracks the recent calls of one scope.
type Circuit struct {
	Scope
	State State
	Since time.Time // when State last changed
	usage
	history history

	// SlowTime is about how long the scope's successes take, if they are slow. It is 0 after any other result.
	SlowTime time.Duration

	streak    streak
	slowCalls int       // since the last quick success
	workedAt  time.Time // when the last quick success started; slow calls that started earlier don't count
}

// streak describes a scope's failures since its last success.
type streak struct {
	failures, slowFailures int
	began                  time.Time
	reason                 string // the error that opened the circuit
	// onlyKey and onlyType are empty unless all the failures share that key or type.
	onlyKey, onlyType string
	// events counts the failures, except those that repeat the previous one's event.
	events       int
	lastSequence int64
}

func (c *Circuit) setState(state State, now time.Time) {
	if c.State != state {
		c.State = state
		c.Since = now
	}
}

func (c *Circuit) addSlowCall(threshold int, now time.Time) {
	c.slowCalls++
	if c.slowCalls >= threshold {
		c.setState(max(c.State, Slow), now)
	}
}

func (c *Circuit) addFailure(call *Call, threshold int, now time.Time) {
	c.SlowTime = 0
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
	if call.isNew() || call.Sequence != s.lastSequence {
		s.events++
	}
	s.lastSequence = call.Sequence
	s.failures++
	if call.IsSlow {
		s.slowFailures++
	}
	if c.State == Open {
		return
	}
	hangs := c.Hangs() || c.Field == Key && s.slowFailures >= slowKeyThreshold
	if hangs || s.failures >= threshold {
		s.reason = call.Reason
		c.setState(Open, now)
	}
}

func (c *Circuit) addSuccess(call *Call, now time.Time) {
	c.streak = streak{}
	if call.IsSlow && c.Field != Everything {
		c.SlowTime = (3*cmp.Or(c.SlowTime, call.Took) + call.Took) / 4
		c.setState(min(c.State, Slow), now)
		return
	}
	c.SlowTime = 0
	c.slowCalls = 0
	c.workedAt = timing.Later(c.workedAt, now.Add(-call.Took))
	c.setState(Closed, now)
}

// Hangs reports whether several of the consecutive failures were slow.
func (c *Circuit) Hangs() bool { return c.streak.slowFailures >= slowThreshold }

// CountFailures returns how many calls have failed in a row.
func (c *Circuit) CountFailures() int { return c.streak.failures }
