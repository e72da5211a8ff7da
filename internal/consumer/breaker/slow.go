package breaker

import (
	"maps"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/internal/consumer/lease"
)

// This file counts each slow call once, either while it is running or when it ends. The number of running slow calls
// limits both the bulkhead and how many MaxConcurrent slots this process can give up.

const (
	// scanInterval is the minimum time between two scans of the running calls.
	scanInterval  = 250 * time.Millisecond
	cleanInterval = 10 * time.Second
)

// limitsSlowCalls reports whether a running or successful call can count as slow. A batch never does, because its
// duration says nothing about any one key. Neither does a call in an ordered partition or with a single handler, where
// no event could overtake a slow one.
func (b *Breaker) limitsSlowCalls() bool {
	if b.ignoresTime || b.config.HasBatches {
		return false
	}
	return !b.config.HasOneHandler && b.config.Owner.DescribeGroup().OrderedPartitions == 0
}

func (b *Breaker) noteSlow(l *lease.Lease, call *circuits.Call, now time.Time) {
	b.noteTrouble(now)
	if !b.slowCalls[l] {
		b.slowCalls[l] = true
		others := b.speeds.NoteSlow(call, now)
		b.circuits.NoteSlow(call, others, now)
	}
}

// scanIfDue counts the running calls that have become slow, and drops ended calls and unused circuits.
func (b *Breaker) scanIfDue() {
	now := time.Now()
	if now.Sub(b.scannedAt) < scanInterval {
		return
	}
	b.scannedAt = now
	leases := b.config.Leases.List()
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.slowCalls, func(l *lease.Lease, _ bool) bool { return !b.config.Leases.Has(l) })
	for _, l := range leases {
		took := l.TimeWorked()
		if !l.IsDecided() && b.speeds.IsSlow(l.Event.Type, took) && b.limitsSlowCalls() {
			b.noteSlow(l, &circuits.Call{Event: b.describeEvent(l), Took: took, IsSlow: true}, now)
		}
	}
	b.speeds.MeasureLoad(now)
	if now.Sub(b.cleanedAt) >= cleanInterval {
		b.cleanedAt = now
		b.circuits.ForgetUnused(now)
	}
}

// CountSlow returns how many running calls are probes or have become slow. Any goroutine may call it.
func (b *Breaker) CountSlow() int {
	if !b.HasIncident() {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.countSlow()
}

func (b *Breaker) countSlow() (n int) {
	for l := range b.slowCalls {
		if !l.IsProbe() && !l.IsDecided() {
			n++
		}
	}
	for _, p := range b.bulkhead.running {
		if !p.IsDecided() {
			n++
		}
	}
	return n
}
