package maintenance

import (
	"maps"
	"slices"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/store"
)

func (c *Config) listRunningStreams() []string {
	runs := c.Client.ListRuns()
	names := make([]string, 0, len(runs))
	for _, r := range runs {
		names = append(names, r.Name.Stream)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// GroupsOf returns the runs' groups, without duplicates.
func GroupsOf(runs []*consumer.Run) []store.GroupName {
	groups := make(map[store.GroupName]bool, len(runs))
	for _, r := range runs {
		groups[r.Name] = true
	}
	return slices.Collect(maps.Keys(groups))
}

func setOf(groups []store.GroupName) map[store.GroupName]bool {
	set := make(map[store.GroupName]bool, len(groups))
	for _, g := range groups {
		set[g] = true
	}
	return set
}
