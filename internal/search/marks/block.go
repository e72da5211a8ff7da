package marks

import (
	"math"

	"github.com/rheo-go/rheo/store"
)

// Blocks have fixed sizes and boundaries, so that all processes agree on them. They contain 256 events, 4,096, 65,536
// and so on, counted from sequence 1. A search starts with the largest blocks that cover the log. For 8,500 events,
// these are 1..4096, 4097..8192, 8193..8448, and a remainder that has no mark.

// Stored marks depend on these sizes, so they must not change.
const (
	smallestSize = 256
	fanOut       = 16 // how many blocks make up one block of the next size
	largestSize  = smallestSize * fanOut * fanOut * fanOut * fanOut * fanOut
)

// Times is an inclusive range of timestamps, in Unix microseconds.
type Times struct{ Oldest, Newest int64 }

// AllTimes contains every timestamp.
var AllTimes = Times{Oldest: math.MinInt64, Newest: math.MaxInt64}

var noTimes = Times{Oldest: math.MaxInt64, Newest: math.MinInt64}

func (t Times) isEmpty() bool { return t.Oldest > t.Newest }

// Intersect returns the overlap of two ranges.
func (t Times) Intersect(other Times) Times {
	return Times{Oldest: max(t.Oldest, other.Oldest), Newest: min(t.Newest, other.Newest)}
}

func (t Times) join(other Times) Times {
	if other.isEmpty() {
		return t
	}
	return Times{Oldest: min(t.Oldest, other.Oldest), Newest: max(t.Newest, other.Newest)}
}

// Candidate is a block that may contain events that a search wants.
type Candidate struct {
	store.Block       // the part of the block that is still to be searched
	Times       Times // bounds the timestamps of the block's events

	whole   store.Block
	hasMark bool // whether the block has a standard size and position, so that it can have a stored mark
	isExact bool // whether Times was measured or read from an exact mark, rather than inherited or estimated
	parent  *parent
}

// parent is a large block whose mark is missing. It accumulates the time ranges of its parts, and once they are all
// known, the result becomes its mark.
type parent struct {
	whole   store.Block
	times   Times
	missing int // how many parts still have unknown times
	round   int // the parts' times are discarded if [Finder.Pause] starts a new round
	parent  *parent
}

// Size returns the number of sequence numbers in a block.
func Size(b store.Block) int64 { return max(b.Last-b.First+1, 0) }

// Count returns the total size of the candidates.
func Count(candidates []*Candidate) (events int64) {
	for _, c := range candidates {
		events += Size(c.Block)
	}
	return events
}

func (c *Candidate) isSmall() bool { return Size(c.whole) <= smallestSize }

func (c *Candidate) newPart(first, last int64, hasMark bool) *Candidate {
	return &Candidate{
		Block:   store.Block{Partition: c.Partition, First: max(c.First, first), Last: min(c.Last, last)},
		Times:   c.Times,
		whole:   store.Block{Partition: c.Partition, First: first, Last: last},
		hasMark: hasMark,
	}
}

// cover returns the largest blocks that together cover the wanted events, in a partition that ends at last.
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
