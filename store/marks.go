package store

import (
	"context"
	"errors"
	"math"
)

// The log has no index on the time. To search by time, a store keeps time marks in its place, such as "the events 257
// to 512 of partition 0 are from 09:14 to 09:20". Package internal/search/marks decides which blocks get a mark.

// TimeMarks are the time marks of a stream: the earliest and the latest timestamp of blocks of events in a row. With them, Rheo finds the
// events of an hour without reading those of a year. A store only measures and keeps the marks. Rheo chooses the blocks, and decides when.
// See rheo.Searcher.
type TimeMarks interface {
	// ReadMarks returns the saved marks of the blocks, in any order. It leaves out blocks that have none, or returns estimates for them.
	ReadMarks(ctx context.Context, blocks []Block) ([]TimeMark, error)
	// MeasureMarks reads the events of the blocks, and returns their marks, in any order. It leaves out blocks that end after the last
	// event of their partition. Erased events may count only if [Block.CountsErased] says so.
	MeasureMarks(ctx context.Context, blocks []Block) ([]TimeMark, error)
	// SaveMarks saves the marks, except those of blocks that end after the last event of their partition. It may do so without waiting for the
	// disk. In the partitions of these marks, it also removes the marks of blocks that Trim has removed.
	SaveMarks(ctx context.Context, marks []TimeMark) error
}

// Block is a range of events in a partition. It includes both ends.
type Block struct {
	Partition   int
	First, Last int64
}

// CountsErased reports whether the mark of the block should have the timestamps of erased events, too. An export finds those by the saved marks.
// Smaller blocks are measured to find a single event, which must not be an erased one.
func (b Block) CountsErased() bool {
	const smallestSaved = 256
	return b.Last-b.First+1 >= smallestSaved
}

// TimeMark says that each event of a block has a timestamp from Oldest to Newest, in microseconds since 1970. If the block has no events,
// Oldest is greater than Newest.
type TimeMark struct {
	Block
	Oldest, Newest int64
	// IsEstimate is true if the limits hold, but may be much wider than those that MeasureMarks would find.
	IsEstimate bool `json:",omitzero"`
}

// EmptyMark returns the mark of a block without events.
func EmptyMark(b Block) TimeMark {
	return TimeMark{Block: b, Oldest: math.MaxInt64, Newest: math.MinInt64}
}

// Include widens the mark, so that it has a timestamp.
func (m *TimeMark) Include(timestamp int64) {
	m.Oldest = min(m.Oldest, timestamp)
	m.Newest = max(m.Newest, timestamp)
}

// ErrStatementTimeout means that the database has ended a statement because it took too long. A store wraps it together with
// rheo.ErrUnavailable. A search then goes on in smaller steps.
var ErrStatementTimeout = errors.New("statement timeout")
