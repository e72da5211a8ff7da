package rolling

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// effect is a row that a handler has committed.
type effect struct {
	group string
	fact
}

// outcome has the tables of the shop after a deploy.
type outcome struct {
	orders  map[int]int64 // how many each customer has
	effects []effect      // in the order in which they were written
	// Each second from firstTick to lastTick must have a tick.
	firstTick, lastTick int64
	// hasOnlyPlainOrders is true if the store has no transactions.
	hasOnlyPlainOrders bool
}

func (o *outcome) findFaults() []string {
	var faults []string
	counts := make(map[effect]int)
	lastOrder := make(map[int]int64)
	for _, e := range o.effects {
		counts[e]++
		if counts[e] == 2 {
			faults = append(faults, fmt.Sprint("twice: ", e))
		}
		most := o.orders[e.Customer]
		if o.hasOnlyPlainOrders || isPlainOrder(most+1) {
			most++ // a process may have been killed between Append and the commit
		}
		if e.Type != tickType && e.Number > most {
			faults = append(faults, fmt.Sprint("never committed: ", e))
		}
		if e.group == orderedGroup && e.Type == orderType {
			if e.Number < lastOrder[e.Customer] {
				faults = append(faults, fmt.Sprint("overtaken: ", e))
			}
			lastOrder[e.Customer] = e.Number
		}
	}
	for _, f := range o.listFacts() {
		for _, group := range []string{orderedGroup, unorderedGroup} {
			if e := (effect{group, f}); counts[e] == 0 {
				faults = append(faults, fmt.Sprint("lost: ", e))
			}
		}
	}
	return faults
}

// listFacts returns what each group must have handled.
func (o *outcome) listFacts() []fact {
	var facts []fact
	for customer, orders := range o.orders {
		for number := int64(1); number <= orders; number++ {
			facts = append(facts, fact{orderType, customer, number})
			if number%reminderEvery == 0 {
				facts = append(facts, fact{reminderType, customer, number})
			}
		}
	}
	for second := o.firstTick; second <= o.lastTick; second++ {
		facts = append(facts, fact{Type: tickType, Number: second})
	}
	return facts
}

func TestFaultsAreFound(t *testing.T) {
	t.Parallel()
	var right []effect
	for _, group := range []string{orderedGroup, unorderedGroup} {
		for _, f := range []fact{{orderType, 7, 1}, {orderType, 7, 2}, {orderType, 7, 3}, {reminderType, 7, 3}, {tickType, 0, 60}} {
			right = append(right, effect{group, f})
		}
	}
	for want, effects := range map[string][]effect{
		"":                                    right,
		"lost: {billing {order 7 1}}":         right[1:],
		"lost: {billing {reminder 7 3}}":      slices.Concat(right[:3], right[4:]),
		"lost: {mail {tick 0 60}}":            right[:9],
		"twice: {mail {tick 0 60}}":           slices.Concat(right, right[9:]),
		"overtaken: {billing {order 7 1}}":    slices.Concat(right[1:], right[:1]),
		"never committed: {mail {order 7 4}}": slices.Concat(right, []effect{{unorderedGroup, fact{orderType, 7, 4}}}),
	} {
		o := outcome{orders: map[int]int64{7: 3}, effects: effects, firstTick: 60, lastTick: 60}
		if got := strings.Join(o.findFaults(), "; "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
