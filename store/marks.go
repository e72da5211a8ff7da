package store

import (
	"context"
	"errors"
	"math"
)

// The log has no timestamp index, so searches by time use marks such as "events 257 to 512 of partition 0 are from
// 09:14 to 09:20". Package internal/search/marks decides which blocks to mark.

// TimeMarks is a sparse timestamp index for a stream. Each mark records the earliest and latest timestamp in a
// block of consecutive events, which lets Rheo find an hour's events without scanning a year's. The store only
// measures and saves the marks; Rheo decides which blocks to mark, and when. See rheo.Searcher.
type TimeMarks interface {
	// ReadMarks returns the saved marks of the blocks, in any order. If a block has no saved mark, ReadMarks either
	// omits the block or returns an estimate for it.
	ReadMarks(ctx context.Context, blocks []Block) ([]TimeMark, error)
	// MeasureMarks reads the events of the blocks, and returns their marks, in any order. It leaves out blocks that end
	// after the last event of their partition. A mark may include the timestamps of erased events only if
	// [Block.CountsErased] is true for its block.
	MeasureMarks(ctx context.Context, blocks []Block) ([]TimeMark, error)
	// SaveMarks saves the marks, except those of blocks that end after the last event of their partition. It need
	// not wait for them to reach the disk. In the same partitions, it also removes the marks of blocks that Trim
	// has removed.
	SaveMarks(ctx context.Context, marks []TimeMark) error
}

// Block is an inclusive range of events in a partition.
type Block struct {
	Partition   int
	First, Last int64
}

// CountsErased reports whether the block's mark should include the timestamps of erased events. An export relies on
// those timestamps to find the erased events. The result is false for a small block, because Rheo measures small blocks
// to locate a single event, and that event must not be an erased one.
func (b Block) CountsErased() bool {
	const smallestSaved = 256
	return b.Last-b.First+1 >= smallestSaved
}

// TimeMark records that every timestamp in a block lies between Oldest and Newest inclusive, in Unix microseconds.
// For a block with no events, Oldest is greater than Newest.
type TimeMark struct {
	Block
	Oldest, Newest int64
	// IsEstimate is true if the bounds are valid but may be much wider than those that MeasureMarks would find.
	IsEstimate bool `json:",omitzero"`
}

// EmptyMark returns the mark of a block without events.
func EmptyMark(b Block) TimeMark {
	return TimeMark{Block: b, Oldest: math.MaxInt64, Newest: math.MinInt64}
}

// Include widens the mark to cover the timestamp.
func (m *TimeMark) Include(timestamp int64) {
	m.Oldest = min(m.Oldest, timestamp)
	m.Newest = max(m.Newest, timestamp)
}

// ErrStatementTimeout means that the database cancelled a statement because it took too long. A store wraps it
// together with rheo.ErrUnavailable. A search then continues in smaller steps.
var ErrStatementTimeout = errors.New("statement timeout")
