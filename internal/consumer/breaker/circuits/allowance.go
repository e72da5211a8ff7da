package circuits

import (
	"strings"
	"time"
)

// Twenty failures in a row may be an outage, or just one customer's events, each with a key of its own. Only a success
// can tell them apart. A call that starts after a circuit has opened, and succeeds, proves that the service is up. The
// events that were appended before that proof then get their first attempt, even if the circuit opens again.
//
// A service that stays down gives no proof, and a later outage isn't exposed to the events that arrive during it. If
// the service goes down again while the older events are being tried, it looks just like a run of bad events, so each
// type has a limited allowance of failures. A key's circuit always applies, because its events tend to fail together.

const (
	// fullAllowance is how many first attempts of a type may fail in a row after one of its events gave the proof.
	// Another type may depend on another service, so it gets only Threshold.
	fullAllowance = 10_000
	// A slow failure costs handler time, so a few of them use up the allowance.
	slowFailureCost = fullAllowance / slowThreshold
)

// allowance is the record of one event type.
type allowance struct {
	provenAt time.Time
	spent    int // by the first attempts that have failed since the type's last success
	balance  balance
}

// findAllowance returns a type's record, or nil if there are too many types.
func (all *Circuits) findAllowance(eventType string) *allowance {
	a := all.allowances[eventType]
	if a == nil && len(all.allowances) < maxTypes {
		a = &allowance{balance: newBalance()}
		all.allowances[strings.Clone(eventType)] = a // the string may be part of a large reply from the store
	}
	return a
}

// HasProof reports whether a success in this incident has proved that the service is up.
func (all *Circuits) HasProof() bool { return !all.provenAt.IsZero() }

// hasAllowance reports whether an event may be tried although a circuit other than its key's is open.
func (all *Circuits) hasAllowance(e *Event) bool {
	if e.Attempt > 1 || !all.HasProof() || e.Time.After(all.provenAt) {
		return false
	}
	a := all.findAllowance(e.Type)
	if a == nil {
		return false
	}
	isProven := !a.provenAt.IsZero() && !e.Time.After(a.provenAt)
	return a.spent < Threshold || isProven && a.spent < fullAllowance
}

func (all *Circuits) spendAllowance(call *Call) {
	if call.Attempt > 1 {
		return
	}
	a := all.findAllowance(call.Type)
	switch {
	case a == nil:
	case call.IsSlow:
		a.spent = min(a.spent+slowFailureCost, fullAllowance)
	default:
		a.spent = min(a.spent+1, fullAllowance)
	}
}

// EarnAllowance must see a successful call before NoteSuccess closes its circuits. It reports whether the call's type
// had no allowance until now, in which case its deferred events should be woken.
func (all *Circuits) EarnAllowance(call *Call, now time.Time) (isNew bool) {
	isProof := all.isProof(call, now)
	a := all.allowances[call.Type]
	if isProof {
		a = all.findAllowance(call.Type)
	}
	if a == nil {
		return false
	}
	if isProof {
		isNew = a.provenAt.IsZero() || a.spent == fullAllowance
		a.provenAt = now
		all.provenAt = now
	}
	a.spent = 0
	return isNew
}

// isProof reports whether a successful call started while quick failures were holding up untried events. It proves
// nothing about calls that hang, which are too expensive to try in bulk.
func (all *Circuits) isProof(call *Call, now time.Time) bool {
	began := now.Add(-call.Took)
	for _, c := range [...]*Circuit{all.byScope[Scope{Type, call.Type}], all.byScope[untried], all.Everything} {
		if c == nil || c.State != Open || began.Before(c.Since) {
			continue
		}
		if !c.Hangs() && now.Sub(c.usedAt) < QuietTime {
			return true
		}
	}
	return false
}
