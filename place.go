package rheo

import (
	"cmp"
	"slices"

	"github.com/rheo-go/rheo/store"
)

// This file has the two ways to name an event of a stream, by its place and by its ID, and helpers for lists of places.

// place names an event within a stream.
type place struct {
	partition int
	sequence  int64
}

func comparePlaces(a, b place) int {
	return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.sequence, b.sequence))
}

// sortPlaces sorts the places in the order of the log, and returns them without repeats.
func sortPlaces(places []place) []place {
	slices.SortFunc(places, comparePlaces)
	return slices.Compact(places)
}

// rangesOf returns the places as ranges of each partition. It sorts the places.
func rangesOf(places []place) map[int][]store.Range {
	ranges := make(map[int][]store.Range)
	for _, p := range sortPlaces(places) {
		ranges[p.partition] = store.ExtendRanges(ranges[p.partition], p.sequence)
	}
	return ranges
}

// findInPages returns the elements of a sorted list that are at the sorted places. Each page begins at the first place that no earlier page has
// reached, so a long list is not read as a whole. A page with fewer than limit elements is the end of the list.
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

// eventID names an event by its ID. Once the store has forgotten the ID, a later event can have it, too.
type eventID struct {
	partition int
	id        string
}

func idOf(e *Event) eventID { return eventID{e.Partition, e.ID} }
