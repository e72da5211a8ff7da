package rheocopy

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/rates/ratestate"
	"github.com/rheo-go/rheo/internal/wrapped"
	"github.com/rheo-go/rheo/store"
)

// copyLimits copies the group's per-key throttles and pauses, so that a paused customer doesn't start receiving events
// after the move. If there are too many, it omits those that expire soonest.
func (g *groupCopier) copyLimits(ctx context.Context) error {
	const most = 100_000
	if !g.group.HasLimits {
		return nil
	}
	from, isSourceKeeper := wrapped.As[store.LimitKeeper](g.from.store)
	to, isTargetKeeper := wrapped.As[store.LimitKeeper](g.to.store)
	if !isSourceKeeper || !isTargetKeeper {
		return fmt.Errorf("%w: the group has a rate limit or waiting keys, so both stores must be a store.LimitKeeper", rheo.ErrUnsupported)
	}
	source := store.LimitGroup{Stream: g.from.name, Group: g.group.Name}
	records, _, err := from.ReadLimits(ctx, store.ReadLimitsRequest{LimitGroup: source, Latest: most})
	if err != nil {
		return err
	}
	isCut := len(records) == most
	// Skip the MaxConcurrent slots, which are leased by the source's processes.
	records = slices.DeleteFunc(records, func(r store.LimitRecord) bool { return r.ID == ratestate.PlacesRecord })
	var announcement store.Announcement
	swaps := make([]store.LimitSwap, len(records))
	for i, record := range records {
		swaps[i].LimitRecord = record
		if record.Expires >= rates.Never {
			announcement.Pause = record.Version // any random number will do
		} else {
			announcement.WaitsUntil = max(announcement.WaitsUntil, record.Expires)
		}
	}
	if isCut && announcement.WaitsUntil == 0 {
		return fmt.Errorf("%w: the group has %d paused keys or more; resume some, and copy again", rheo.ErrUnsupported, most)
	}
	slices.SortFunc(swaps, func(a, b store.LimitSwap) int { return cmp.Compare(a.ID, b.ID) })
	target := store.LimitGroup{Stream: g.to.name, Group: g.group.Name}
	for some := range slices.Chunk(swaps, pageEvents) {
		if _, err := to.SwapLimits(ctx, target, some); err != nil {
			return err
		}
	}
	return to.AnnounceLimits(ctx, target, announcement)
}
