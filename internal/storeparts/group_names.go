package storeparts

import (
	"slices"

	"github.com/rheo-go/rheo/store"
)

// WithoutGroups returns the groups that are not among the others. It takes time in proportion to the lists, which can
// have thousands of names. FindDue and FindQuiet of several stores use it, because their databases answer the opposite
// question.
func WithoutGroups(groups, others []store.GroupName) []store.GroupName {
	isOther := make(map[store.GroupName]bool, len(others))
	for _, g := range others {
		isOther[g] = true
	}
	return slices.DeleteFunc(slices.Clone(groups), func(g store.GroupName) bool { return isOther[g] })
}
