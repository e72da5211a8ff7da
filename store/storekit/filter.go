package storekit

import "github.com/rheo-go/rheo/store"

// FilterOf returns the filter to use for a fetch, given the group's currently stored filter. The stored filter
// takes precedence, because the caller's copy may be outdated and would skip events that the group wants.
func FilterOf(r store.FetchRequest, stored []store.Predicate) []store.Predicate {
	if r.StoredFilter || len(stored) > 0 {
		return stored
	}
	return r.Where
}
