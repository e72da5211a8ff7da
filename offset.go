package rheo

import (
	"cmp"
	"slices"

	"github.com/rheo-go/rheo/store"
)

// offset identifies an event within a stream. Unlike a Kafka offset, it includes the partition.
type offset struct {
	partition int
	sequence  int64
}

func compareOffsets(a, b offset) int {
	return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.sequence, b.sequence))
}

// sortOffsets sorts the slice in place into log order, and returns it without duplicates.
func sortOffsets(offsets []offset) []offset {
	slices.SortFunc(offsets, compareOffsets)
	return slices.Compact(offsets)
}

// rangesOf merges the offsets into ranges per partition. It sorts the slice in place.
func rangesOf(offsets []offset) map[int][]store.Range {
	ranges := make(map[int][]store.Range)
	for _, p := range sortOffsets(offsets) {
		ranges[p.partition] = store.ExtendRanges(ranges[p.partition], p.sequence)
	}
	return ranges
}

// findInPages looks up sorted offsets in a sorted, paginated list. Each page starts at the next offset still wanted,
// which skips the stretches in between. A page with fewer than limit elements ends the list.
func findInPages[T any](offsets []offset, limit int, readPage func(after offset) ([]T, error), offsetOf func(*T) offset) (map[offset]T, error) {
	found := make(map[offset]T)
	for len(offsets) > 0 {
		page, err := readPage(offset{offsets[0].partition, offsets[0].sequence - 1})
		if err != nil {
			return nil, err
		}
		for i := range page {
			at := offsetOf(&page[i])
			next, isWanted := slices.BinarySearchFunc(offsets, at, compareOffsets)
			if isWanted {
				found[at] = page[i]
				next++
			}
			offsets = offsets[next:]
		}
		if len(page) < limit {
			break
		}
	}
	return found, nil
}

// eventID identifies an event by its ID. A later event can reuse the ID once the store has forgotten it.
type eventID struct {
	partition int
	id        string
}

func idOf(e *Event) eventID { return eventID{e.Partition, e.ID} }
