package rheo

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/store"
)

// warnOfLostTypes logs the scheduled and unhandled events that the group will skip because its filter has lost their
// type, for example after a rename. before describes the group just before the change. Because a process is waiting to
// start, the function reads only a sample and ignores errors, so its counts are lower bounds.
func (g *Group) warnOfLostTypes(ctx context.Context, before *GroupInfo, after *Filter) {
	const (
		sample      = 1000 // events of each kind
		longestWait = time.Second
	)
	old := &before.Config.Filter
	if len(after.Types) == 0 || len(old.Types) > 0 && len(subtractTypes(old.Types, after.Types)) == 0 {
		return
	}
	where, _ := old.parse()
	where = slices.DeleteFunc(where, isOnPayload)
	var types []string
	count := func(n *int, e *Event) {
		if !slices.Contains(after.Types, e.Type) && meetsAll(where, e) {
			*n++
			types = append(types, e.Type)
		}
	}
	limited, cancel := context.WithTimeout(store.AllowPending(ctx), longestWait)
	defer cancel()

	var scheduled, unhandled int
	s := g.stream.client.store
	page, _ := s.Scheduled(limited, store.ScheduledRequest{
		Stream: g.stream.name, Until: endTimestamp.Add(-time.Second), Limit: sample, Bytes: scheduledPageBytes,
	})
	for i := range page {
		page[i].setTimestamp(page[i].At)
		count(&scheduled, &page[i].Event)
	}
	limited = storehook.AllowOmittedPayloads(store.AllowShortPage(limited))
	left := sample
	for event, err := range g.pendingEvents(limited, 0) {
		if err != nil || left == 0 {
			break
		}
		left--
		if event.Sequence <= cursorOf(&before.Partitions[event.Partition]) {
			count(&unhandled, &event.Event)
		}
	}
	left = sample
	for i := range before.Partitions {
		p := &before.Partitions[i]
		if p.NotReached == 0 || left <= 0 || limited.Err() != nil {
			continue
		}
		events, _ := s.Read(limited, store.ReadRequest{Stream: g.stream.name, Partition: p.Partition, After: cursorOf(p), Limit: left})
		left -= len(events)
		for j := range events {
			count(&unhandled, &events[j])
		}
	}
	if len(types) > 0 {
		g.newLogger().LogAttrs(ctx, slog.LevelWarn, "the filter has lost types that still have events, which the group will skip; "+
			"if you need them, keep handling these types, for example with rheo.Upgrade, and replay the skipped events",
			slog.Any("types", changes.UniteTypes(types)), slog.Int("scheduled_at_least", scheduled), slog.Int("unhandled_at_least", unhandled))
	}
}
