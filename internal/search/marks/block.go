package marks

import (
	"math"

	"github.com/rheo-go/rheo/store"
)

// Blocks have fixed sizes and places, so that all processes agree on them: 256 events, 4,096, 65,536 and so on, counted
// from sequence 1. A search begins with the largest blocks that cover the log. For 8,500 events these are 1..4096,
// 4097..8192, 8193..8448, and the rest, which has no mark.

// Stored marks have these sizes, so they must not change.
const (
	smallestSize = 256
	fanOut       = 16 // how many blocks form the next larger one
	largestSize  = smallestSize * fanOut * fanOut * fanOut * fanOut * fanOut
)

// Times is a range of timestamps, in microseconds since 1970. It includes both ends.
type Times struct{ Oldest, Newest int64 }

// AllTimes has every timestamp.
var AllTimes = Times{Oldest: math.MinInt64, Newest: math.MaxInt64}

var noTimes = Times{Oldest: math.MaxInt64, Newest: math.MinInt64}

func (t Times) isEmpty() bool { return t.Oldest > t.Newest }

// Intersect returns the timestamps that both ranges have.
func (t Times) Intersect(other Times) Times {
	return Times{Oldest: max(t.Oldest, other.Oldest), Newest: min(t.Newest, other.Newest)}
}

// join returns a range that has the timestamps of both.
func (t Times) join(other Times) Times {
	if other.isEmpty() {
		return t
	}
	return Times{Oldest: min(t.Oldest, other.Oldest), Newest: max(t.Newest, other.Newest)}
}

// Candidate is a block that may have events which a search wants.
type Candidate struct {
	store.Block       // the part of the block that is still to be searched
	Times       Times // each event of the block has one of these timestamps

	whole   store.Block
	hasMark bool // whether the block is one of those that stores keep a mark for
	isExact bool // whether Times is from a mark, or was measured
	parent  *parent
}

// parent is a large block without a mark. It collects the times of its parts, until it has all.
type parent struct {
	whole   store.Block
	times   Times
	missing int // the number of parts
	round   int // see [Finder.Pause]
	parent  *parent
}

// Size returns the number of sequences in a block.
func Size(b store.Block) int64 { return max(b.Last-b.First+1, 0) }

// Count returns the number of sequences in the candidates.
func Count(candidates []*Candidate) (events int64) {
	for _, c := range candidates {
		events += Size(c.Block)
	}
	return events
}

func (c *Candidate) isSmall() bool { return Size(c.whole) <= smallestSize }

// newPart returns a candidate for a part of the block.
func (c *Candidate) newPart(first, last int64, hasMark bool) *Candidate {
	return &Candidate{
		Block:   store.Block{Partition: c.Partition, First: max(c.First, first), Last: min(c.Last, last)},
		Times:   c.Times,
		whole:   store.Block{Partition: c.Partition, First: first, Last: last},
		hasMark: hasMark,
	}
}

// cover returns the largest blocks that together have the wanted events, in a partition with this last sequence.
func cover(wanted store.Block, last int64) []*Candidate {
	all := &Candidate{Block: wanted, Times: AllTimes}
	var parts []*Candidate
	next := int64(1)
	for size := int64(largestSize); size >= smallestSize; size /= fanOut {
		for ; last-next+1 >= size; next += size {
			if next <= wanted.Last && next+size > wanted.First {
				parts = append(parts, all.newPart(next, next+size-1, true))
			}
		}
	}
	if next <= wanted.Last {
		parts = append(parts, all.newPart(next, last, false))
	}
	return parts
}
