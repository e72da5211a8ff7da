package cli

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
)

// In a group that is ordered by key, one failing event can hold up thousands. The store only reports that they are
// waiting, so this file finds the events that block them, which are the ones to repair.

type busyKeys map[string]*busyKey

type busyKey struct {
	first            rheo.PendingEvent
	inFlight, behind int
}

// add records an event, and reports whether it is waiting only for earlier events with the same key. Events must be
// added in log order.
func (k busyKeys) add(e *rheo.PendingEvent, c *rheo.GroupConfig) (isBehind bool) {
	isOrdered := c.Ordering != rheo.OrderingNone
	if e.Key == "" || !isOrdered && c.MaxPerKey <= 0 {
		return false
	}
	busy, hasEarlier := k[e.Key]
	if !hasEarlier {
		busy = &busyKey{first: *e}
		busy.first.Payload = nil
		k[e.Key] = busy
	}
	if e.Consumer != "" {
		busy.inFlight++
	}
	isBehind = hasEarlier && waitsForTurn(e) && (isOrdered || busy.inFlight >= c.MaxPerKey)
	if isBehind {
		busy.behind++
	}
	return isBehind
}

// print lists the keys with the most waiting events.
func (k busyKeys) print(a *app) error {
	const most = 5
	var busy []*busyKey
	for _, key := range k {
		if key.behind > 0 {
			busy = append(busy, key)
		}
	}
	if len(busy) == 0 {
		return nil
	}
	slices.SortFunc(busy, func(a, b *busyKey) int { return cmp.Or(b.behind-a.behind, cmp.Compare(a.first.Key, b.first.Key)) })
	t := newTable(">WAITING", "KEY", "BEHIND EVENT", "WHICH")
	for _, key := range busy[:min(most, len(busy))] {
		t.add(formatNumber(key.behind), formatKey(key.first.Key), formatText(key.first.ID), describeHolder(&key.first))
	}
	if err := a.printText("\nevents waiting for an earlier one with the same key:"); err != nil {
		return err
	}
	return a.printTable(t)
}

func describeHolder(e *rheo.PendingEvent) string {
	switch {
	case e.Consumer != "":
		return "is handled by " + formatText(e.Consumer)
	case e.Attempts > 0:
		return fmt.Sprintf("has failed %s", countOf(e.Attempts, "time"))
	case !e.Until.IsZero():
		return "is deferred"
	}
	return "has not started"
}

// printFailingKeys lists the keys whose events are failing, even if no circuit breaker is open for them.
func (a *app) printFailingKeys(keys []reasons.Key) error {
	if len(keys) == 0 {
		return nil
	}
	t := newTable(">FAILED", ">NOT TRIED", "KEY", "REASON")
	for _, key := range keys {
		t.add(formatNumber(key.Failed), formatNumber(key.Others), formatKey(key.Key), formatText(key.Reason))
	}
	if err := a.printText("\nkeys whose events fail:"); err != nil {
		return err
	}
	return a.printTable(t)
}
