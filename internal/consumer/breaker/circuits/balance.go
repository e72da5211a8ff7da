package circuits

import (
	"strings"
	"time"
)

// A proof can be false, because a handler may succeed without calling its service, for example if the user has opted
// out. During an outage, each such success closes the circuits again, which would let the retries of the whole backlog
// through and use up their attempts.
//
// Events that keep failing after a proof therefore get a circuit for their retries alone. It weighs failed first
// attempts against successful ones, so that an occasional success doesn't close it. One successful retry does, because
// that event has needed the service before.
//
// That circuit doesn't apply while events are waiting behind their key's failed one. They may be healthy, and holding
// them up would also keep their successes from closing the circuit (TestBadEventsFreeTheirKeys).

// balance compares the results of the first attempts of one type, or of all events.
type balance struct {
	deficit      int    // failures minus successes, kept between 0 and Threshold
	hasSucceeded bool   // after a proof in this incident; until then, the other circuits stay open anyway
	lastKey      string // of the last failure that counted
	retries      Circuit
}

func newBalance() balance { return balance{retries: Circuit{Scope: retried}} }

func (b *balance) addFailure(call *Call, now time.Time) {
	b.retries.Took = call.Took
	isSameKey := call.Key != "" && call.Key == b.lastKey // one key's burst is left to that key's circuit
	if call.Attempt > 1 || isSameKey {
		return
	}
	b.lastKey = strings.Clone(call.Key)
	b.deficit = min(b.deficit+1, Threshold)
	if b.deficit == Threshold && b.hasSucceeded {
		b.retries.setState(Open, now)
	}
}

func (b *balance) addSuccess(call *Call, now time.Time) {
	b.deficit = max(b.deficit-1, 0)
	if call.Attempt > 1 {
		b.deficit = 0
	}
	if b.deficit == 0 {
		b.retries.setState(Closed, now)
	}
}

// endIncident leaves an open circuit as it is, because a long backoff can outlast the incident.
func (b *balance) endIncident() {
	b.hasSucceeded = false
	if b.retries.State == Closed {
		b.deficit = 0
	}
}

// findOpenRetries returns the open circuit that a type's retries have to wait for, or nil.
func (all *Circuits) findOpenRetries(eventType string) *Circuit {
	if all.BlocksKeys {
		return nil
	}
	if a := all.allowances[eventType]; a != nil && a.balance.retries.State == Open {
		return &a.balance.retries
	}
	if all.balance.retries.State == Open {
		return &all.balance.retries
	}
	return nil
}

// IsMostlyFailing reports whether so few events like e succeed that their service may be down, in which case a failure
// on e's last attempt must not make it a dead letter.
func (all *Circuits) IsMostlyFailing(e *Event, now time.Time) bool {
	c := all.findOpenRetries(e.Type)
	return c != nil && now.Sub(c.Since) < longestOutage
}

// weighFailure must see a failure before the circuits count it. A key or type whose circuit is already open says
// nothing about other events.
func (all *Circuits) weighFailure(call *Call, now time.Time) {
	if all.isOpen(Scope{Key, call.Key}) {
		return
	}
	if a := all.allowances[call.Type]; a != nil {
		a.balance.addFailure(call, now)
	}
	if !all.isOpen(Scope{Type, call.Type}) {
		all.balance.addFailure(call, now)
	}
}

func (all *Circuits) isOpen(scope Scope) bool {
	c := all.byScope[scope]
	return c != nil && c.State == Open
}

// weighSuccess returns the circuits that the success has closed and that deferred events wait for.
func (all *Circuits) weighSuccess(call *Call, now time.Time) (recovered []*Circuit) {
	weigh := func(b *balance) {
		b.hasSucceeded = all.HasProof()
		b.addSuccess(call, now)
		if c := &b.retries; c.State == Closed && c.history.needsWake {
			c.history.needsWake = false
			recovered = append(recovered, c)
		}
	}
	if a := all.allowances[call.Type]; a != nil {
		weigh(&a.balance)
	}
	weigh(&all.balance)
	return recovered
}
