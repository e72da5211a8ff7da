package lease

import (
	"sync/atomic"
	"time"
)

// A rheo.Policy runs inside the handler, so the consumer learns of its limits only through the lease.

// policyLimits is what a policy allows one delivery. A field is zero unless a policy has set it.
type policyLimits struct {
	attempts  atomic.Int64
	callLimit atomic.Int64 // a time.Duration since BeginWork
}

// SetPolicyAttempts records a policy's MaxAttempts. A negative limit means none, and zero restores the group's.
func (l *Lease) SetPolicyAttempts(limit int) { l.policy.attempts.Store(int64(limit)) }

// PolicyAttempts returns the value set by SetPolicyAttempts.
func (l *Lease) PolicyAttempts() int { return int(l.policy.attempts.Load()) }

// IsOutOfAttempts reports whether a retry must dead-letter the event, given the group's MaxAttempts.
//
// A policy rejects the event itself after its last attempt. If that attempt doesn't return to the policy, for example
// because the handler hangs, the policy needs one more delivery to call OnLastFailure.
func (l *Lease) IsOutOfAttempts(groupLimit int) bool {
	policyLimit := l.PolicyAttempts()
	if groupLimit <= 0 || policyLimit < 0 {
		return false
	}
	return l.Event.Attempt >= groupLimit && l.Event.Attempt > policyLimit
}

// AllowTime lets the handler's call run for at least timeout from now, without being cancelled or counted as hanging. A
// negative timeout means no limit. The lease must have a Worker.
func (l *Lease) AllowTime(timeout time.Duration) {
	const endless = 100 * 365 * 24 * time.Hour // leaves room for sums
	if timeout < 0 || timeout > endless {
		timeout = endless
	}
	l.policy.callLimit.Store(int64(max(l.CallLimit(), l.TimeSinceBegin()+timeout)))
	l.Worker.ExtendTimeout(l, timeout)
}

// CallLimit returns how long after BeginWork the time given by AllowTime ends, or zero if none was given.
func (l *Lease) CallLimit() time.Duration { return time.Duration(l.policy.callLimit.Load()) }
