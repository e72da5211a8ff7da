package rheo

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/heartbeat"
	"github.com/rheo-go/rheo/store"
)

// This file has the store calls with which consumers follow the rollback of a group's first filter.
// internal/consumer/provisional.go explains the rule.

// findDispute tells whether the program's consumers have to lift the group's filter, or to restore it.
func (g *Group) findDispute(info *GroupInfo, filters []changes.FilterChange) consumer.Dispute {
	own := g.stream.client.ownFilters.find(g.storeName())
	switch {
	case own.wantsAll && changes.IsProvisional(filters, info.FilterSetBy, info.Config.Revision) && !info.Config.Filter.covers(&Filter{}):
		return consumer.WantsNoFilter
	case len(own.where) > 0 && changes.IsLifted(filters):
		return consumer.WantsOwnFilter
	}
	return consumer.NoDispute
}

func (g consumedGroup) FindFilterUse(ctx context.Context) (consumer.FilterUse, error) {
	records, now, err := g.stream.client.store.Heartbeats(ctx)
	if lacksHeartbeats(err) { // nothing can show that the filter is unused
		return consumer.FilterUse{IsInUse: true}, nil
	}
	if err != nil {
		return consumer.FilterUse{}, err
	}
	group := heartbeat.Describe([]store.GroupName{g.storeName()}, records, now)[0]
	// A killed process stays listed for much longer, and the group would skip events all that time.
	const longestSilence = heartbeat.Interval + 2*time.Second
	usesFilter := func(p heartbeat.Process) bool { return p.HasFilter && now.Sub(p.SeenAt) < longestSilence }
	return consumer.FilterUse{IsInUse: slices.ContainsFunc(group.Processes, usesFilter), UnusedFor: now.Sub(group.FilterSeenAt)}, nil
}

func (g consumedGroup) EndDispute(ctx context.Context) error {
	ctx = store.AllowPending(ctx)
	info, err := g.readInfo(ctx)
	if err != nil {
		return err
	}
	var config GroupConfig
	switch g.findDispute(&info, changes.ListFilters(&info.History)) {
	case consumer.NoDispute: // another process was quicker
		return nil
	case consumer.WantsNoFilter:
		g.newLogger().InfoContext(ctx, "removing the group's first filter, because this program has none and no running process uses it")
		ctx = changes.WithRole(ctx, changes.Lifter)
		config.Filter = FilterFor()
	case consumer.WantsOwnFilter:
		filter, _ := changes.DecodeFilter[Filter](g.stream.client.ownFilters.find(g.storeName()).encoded)
		config.Filter = *filter
	}
	if err := g.noteWantedFilter(ctx, &info, &config); err != nil {
		return err
	}
	_, err = g.storeConfig(ctx, &config, listCursors(&info), &info)
	return err
}
