package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
)

// A replay can redeliver millions of events, so this page lets the user narrow them down with a search, and counts them
// before the user confirms.

type replayPage struct {
	groupID
	Title   string
	Warning string
	Search  search
	Count   int64
	IsMore  bool // counting timed out, so Count is a lower bound
	URL     string
	Command string
	Skipped skippedJobs
}

// loadReplay returns the confirmation for a replay. Without a search, it suggests the last hour.
func (v *view) loadReplay(ctx context.Context) (any, error) {
	id := v.groupID()
	g, err := v.findGroup(ctx, id)
	if err != nil {
		return nil, err
	}
	page := &replayPage{groupID: id, Title: "Replay events to " + id.Group, Search: parseSearch(v.Query)}
	if page.Search.IsEmpty() {
		page.Search.Since = "1h"
	}
	page.Command = v.Command("replay", []string{id.Stream, id.Group}, page.Search.flags()...)
	// Pin the time range, so that the replay covers the events we counted and not those that arrive while the user
	// decides. For an ordered group, leave the end open, because the replayed events would otherwise overwrite the
	// effects of newer ones.
	fixed := page.Search.withFixedTimes()
	if !isOrdered(&g.Config) {
		fixed.Before = cmp.Or(fixed.Before, time.Now().UTC().Format(time.RFC3339Nano))
	}
	filter, err := v.parseReplay(&fixed)
	if err != nil {
		return nil, err
	}
	q := fixed.query(id.Stream)
	q.Set("group", id.Group)
	page.URL = replay + "?" + q.Encode()
	retained, err := v.client.Stream(id.Stream).RetainedSince(ctx)
	if err != nil {
		return nil, err
	}
	if filter.Since.Before(retained) {
		page.Warning = "Retention has removed the events before " + formatTime(retained) + ", so they cannot be replayed."
	}
	hasJobs := slices.Contains(v.Progress.findStream(id.Stream).jobGroups(), id.Group)
	var eventIDs []string
	page.IsMore, err = v.visitReplayed(ctx, g, filter, func(e *rheo.Event) {
		page.Count++
		if hasJobs {
			eventIDs = append(eventIDs, e.ID)
		}
	})
	if err == nil && hasJobs {
		page.Skipped = v.describeSkippedJobs(ctx, id, &fixed, eventIDs, page.IsMore)
	}
	return page, err
}

// parseReplay converts a search to a replay filter. The store evaluates that filter, so it can't refer to errors or to
// payloads that Options.ShowPayload transforms.
func (v *view) parseReplay(s *search) (rheo.Filter, error) {
	switch {
	case s.IsEmpty() || s.Error != "":
		return rheo.Filter{}, fmt.Errorf("%w: choose the events to replay by their type, key, time or other fields", rheo.ErrInvalid)
	case v.searchesShownPayload(s):
		return rheo.Filter{}, fmt.Errorf("%w: this dashboard does not show payloads as they are stored, so it cannot replay by their fields; "+
			"choose the events by their type, key, time or metadata", rheo.ErrInvalid)
	}
	return s.filter()
}

// visitReplayed calls visit for each event that a replay would redeliver. If that takes too long, it stops and sets
// isMore.
func (v *view) visitReplayed(ctx context.Context, g *rheo.GroupInfo, filter rheo.Filter, visit func(e *rheo.Event)) (isMore bool, err error) {
	const patience = 5 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	filter.Where = append(asConditions(&g.Config.Filter), filter.Where...)
	for e, err := range v.client.Stream(g.Stream).Query(ctx, filter, nil) {
		if errors.Is(err, context.DeadlineExceeded) {
			return true, nil
		}
		if err != nil {
			return false, err
		}
		if p := &g.Partitions[e.Partition]; e.Sequence <= p.Last-countWaitingIn(p) { // already reached
			visit(&e)
		}
	}
	err = visitKept(ctx, v.client.Stream(g.Stream).Group(g.Name), filter, visit)
	if errors.Is(err, context.DeadlineExceeded) {
		return true, nil
	}
	return false, err
}

// visitKept visits the matching events that retention has trimmed from the log, but that the group still has as pending
// events or dead letters.
func visitKept(ctx context.Context, group *rheo.Group, filter rheo.Filter, visit func(e *rheo.Event)) error {
	isKept := make(map[position]bool)
	for e, err := range group.Stream().KeptEvents(ctx, filter) {
		if err != nil {
			return err
		}
		isKept[positionOf(&e)] = true
	}
	if len(isKept) == 0 {
		return nil
	}
	for pending, err := range group.Pending(ctx) {
		if err != nil {
			return err
		}
		if isKept[positionOf(&pending.Event)] {
			visit(&pending.Event)
		}
	}
	for letter, err := range group.DeadLetters(ctx, filter) {
		if err != nil {
			return err
		}
		if isKept[positionOf(&letter.Event)] {
			visit(&letter.Event)
		}
	}
	return nil
}

// asConditions converts a filter to an equivalent list of conditions, so that it can be combined with another filter.
func asConditions(f *rheo.Filter) []rheo.Condition {
	all := slices.Clone(f.Where)
	for field, values := range map[string][]string{"id": f.IDs, "key": f.Keys, "type": f.Types} {
		if len(values) > 0 {
			all = append(all, rheo.Condition{Field: field, Op: "in", Value: values})
		}
	}
	for op, t := range map[string]time.Time{">=": f.Since, "<": f.Before} {
		if !t.IsZero() {
			all = append(all, rheo.Condition{Field: "timestamp", Op: op, Value: t})
		}
	}
	return all
}

func (v *view) runReplay(ctx context.Context, id groupID) (int, error) {
	search := parseSearch(v.Query)
	filter, err := v.parseReplay(&search)
	if err != nil {
		return 0, err
	}
	n, err := v.group(id).Replay(ctx, filter)
	if err != nil {
		return int(n), fmt.Errorf("stopped after %s: %w", countOf(n, "event"), err)
	}
	return int(n), nil
}
