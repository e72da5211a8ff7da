package storeparts

import (
	"cmp"
	"context"
	"slices"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// MeasureMarks implements [store.TimeMarks.MeasureMarks] by walking through the source.
func MeasureMarks(ctx context.Context, source storekit.Source, blocks []store.Block) (marks []store.TimeMark, err error) {
	for _, b := range blocks {
		last, err := source.Last(ctx, b.Partition)
		if err != nil {
			return nil, err
		}
		if b.Last > last {
			continue
		}
		mark := store.EmptyMark(b)
		for e, err := range source.Walk(ctx, b.Partition, b.First, b.Last, false) {
			if err != nil {
				return nil, err
			}
			if e.Payload != nil || b.CountsErased() {
				mark.Include(e.Timestamp.UnixMicro())
			}
		}
		marks = append(marks, mark)
	}
	return marks, ctx.Err()
}

// GroupMarks groups marks by partition.
func GroupMarks(marks []store.TimeMark) map[int][]store.TimeMark {
	byPartition := make(map[int][]store.TimeMark)
	for _, mark := range marks {
		byPartition[mark.Partition] = append(byPartition[mark.Partition], mark)
	}
	return byPartition
}

// Measurement implements [store.TimeMarks.MeasureMarks] for a store that reads the timestamps of several blocks at
// once.
type Measurement struct {
	marks []store.TimeMark // sorted by partition and sequence
}

// NewMeasurement starts measuring the blocks, which must not overlap. It skips blocks that extend past the end of their
// partition.
func NewMeasurement(blocks []store.Block, last func(partition int) int64) *Measurement {
	m := new(Measurement)
	for _, b := range blocks {
		if b.Last <= last(b.Partition) {
			m.marks = append(m.marks, store.EmptyMark(b))
		}
	}
	slices.SortFunc(m.marks, func(a, b store.TimeMark) int { return compareEnd(a, b.Block) })
	return m
}

func compareEnd(a store.TimeMark, b store.Block) int {
	return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Last, b.Last))
}

// Ranges returns the events to read, by partition.
func (m *Measurement) Ranges() map[int][]store.Range {
	ranges := make(map[int][]store.Range)
	for _, mark := range m.marks {
		own := store.ExtendRanges(ranges[mark.Partition], mark.First)
		own[len(own)-1].To = mark.Last
		ranges[mark.Partition] = own
	}
	return ranges
}

// Add records an event's timestamp. It ignores events outside the blocks.
func (m *Measurement) Add(partition int, sequence, timestamp int64, isErased bool) {
	i, _ := slices.BinarySearchFunc(m.marks, store.Block{Partition: partition, Last: sequence}, compareEnd)
	if i < len(m.marks) && m.marks[i].Partition == partition && m.marks[i].First <= sequence && (!isErased || m.marks[i].CountsErased()) {
		m.marks[i].Include(timestamp)
	}
}

// Marks returns the result.
func (m *Measurement) Marks() []store.TimeMark { return m.marks }
