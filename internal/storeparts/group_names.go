package storeparts

import (
	"slices"

	"github.com/rheo-go/rheo/store"
)

// WithoutGroups returns the groups that are not in others. It runs in linear time, since the lists can contain
// thousands of names. Several stores use it in FindDue and FindQuiet, where the database returns the complement of the
// wanted set.
func WithoutGroups(groups, others []store.GroupName) []store.GroupName {
	isOther := make(map[store.GroupName]bool, len(others))
	for _, g := range others {
		isOther[g] = true
	}
	return slices.DeleteFunc(slices.Clone(groups), func(g store.GroupName) bool { return isOther[g] })
}
