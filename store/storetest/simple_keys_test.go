package storetest_test

import (
	"math"
	"slices"

	"github.com/rheo-go/rheo"
)

// keyLimit returns how many events of a key may be in flight. In order is true if a fetch must also keep them in order.
func (f *simpleFetch) keyLimit() (limit int, inOrder bool) {
	switch c := f.group.config; {
	case f.has("keys are ignored"):
	case c.Ordering == rheo.OrderingKey:
		return 1, true
	case c.MaxPerKey > 0 && !f.has("MaxPerKey is ignored"):
		return c.MaxPerKey, false
	}
	return math.MaxInt, false
}

// keyCount counts the events of each key that hold back others.
type keyCount struct {
	fetch   *simpleFetch
	p       int
	held    map[string]int
	limit   int
	inOrder bool
}

func (f *simpleFetch) countKeys(p int) *keyCount {
	c := &keyCount{fetch: f, p: p, held: make(map[string]int)}
	c.limit, c.inOrder = f.keyLimit()
	for _, sequence := range f.group.openSequences(p) {
		if e := f.group.events[place{p, sequence}]; e.leased && f.now().Before(e.at) {
			c.held[c.keyOf(sequence)]++
		}
	}
	return c
}

func (c *keyCount) keyOf(sequence int64) string {
	return c.fetch.findEvent(c.fetch.stream, place{c.p, sequence}).Key
}

func (c *keyCount) isFree(sequence int64) bool {
	key := c.keyOf(sequence)
	return key == "" || c.held[key] < c.limit
}

// followsAny reports whether an event must come after one of the earlier ones.
func (c *keyCount) followsAny(sequence int64, earlier []int64) bool {
	key := c.keyOf(sequence)
	return c.inOrder && key != "" && slices.ContainsFunc(earlier, func(other int64) bool { return c.keyOf(other) == key })
}

// add notes that the fetch leases the event, or that it stays available.
func (c *keyCount) add(sequence int64, leased bool) {
	if c.inOrder != leased && !(c.inOrder && c.fetch.has("an event that fails frees its key")) {
		c.held[c.keyOf(sequence)]++
	}
}

// choose returns up to limit new events whose key is free. The events before them become available, and wait.
func (c *keyCount) choose(fresh []int64, limit int) (free []int64) {
	for _, sequence := range fresh {
		if len(free) >= limit {
			break
		}
		isFree := c.isFree(sequence)
		c.add(sequence, isFree)
		switch {
		case isFree:
			free = append(free, sequence)
		case c.fetch.has("a busy key holds up everything"):
			return free
		default:
			g := c.fetch.group
			g.cursor[c.p] = max(g.cursor[c.p], sequence)
			if !c.fetch.has("passed events are lost") {
				g.events[place{c.p, sequence}] = &simpleEvent{}
			}
		}
	}
	return free
}

// endOldLeases ends leases that have expired, if they belong to later events of a key that the fetch has leased.
func (f *simpleFetch) endOldLeases(at place) {
	limit, inOrder := f.keyLimit()
	key := f.findEvent(f.stream, at).Key
	if key == "" || limit == math.MaxInt || !inOrder || f.has("a lost key can be kept") {
		return
	}
	for other, e := range f.group.events {
		if other.partition == at.partition && other.sequence > at.sequence && e.leased && !f.now().Before(e.at) && f.findEvent(f.stream, other).Key == key {
			e.expire(f.countStrikes(e))
		}
	}
}
