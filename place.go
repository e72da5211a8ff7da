package rheo

import (
	"cmp"
	"slices"

	"github.com/rheo-go/rheo/store"
)

// place identifies an event within a stream.
type place struct {
	partition int
	sequence  int64
}

func comparePlaces(a, b place) int {
	return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.sequence, b.sequence))
}

// sortPlaces sorts the slice in place into log order, and returns it without duplicates.
func sortPlaces(places []place) []place {
	slices.SortFunc(places, comparePlaces)
	return slices.Compact(places)
}

// rangesOf merges the offsets into ranges per partition. It sorts the slice in place.
func rangesOf(places []place) map[int][]store.Range {
	ranges := make(map[int][]store.Range)
	for _, p := range sortPlaces(places) {
		ranges[p.partition] = store.ExtendRanges(ranges[p.partition], p.sequence)
	}
	return ranges
}

// findInPages looks up sorted offsets in a sorted, paginated list. Each page starts at the next offset still wanted,
// which skips the stretches in between. A page with fewer than limit elements ends the list.
func findInPages[T any](places []place, limit int, readPage func(after place) ([]T, error), placeOf func(*T) place) (map[place]T, error) {
	found := make(map[place]T)
	for len(places) > 0 {
		page, err := readPage(place{places[0].partition, places[0].sequence - 1})
		if err != nil {
			return nil, err
		}
		for i := range page {
			at := placeOf(&page[i])
			next, isWanted := slices.BinarySearchFunc(places, at, comparePlaces)
			if isWanted {
				found[at] = page[i]
				next++
			}
			places = places[next:]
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
