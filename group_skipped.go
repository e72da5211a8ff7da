package rheo

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/internal/skipped"
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/store"
)

// SkippedPeriod is a period in which a group's filter had lost events that it selects again now. For example, an
// operator removed a type from the filter by mistake, and put it back later.
type SkippedPeriod struct {
	// Began and Ended are the times at which the filter changed. They are zero if unknown.
	Began time.Time `json:"began,omitzero"`
	Ended time.Time `json:"ended,omitzero"`
	// Events is the number of events that [Group.ReplaySkipped] would redeliver, and Types lists their types.
	Events int64    `json:"events"`
	Types  []string `json:"types,omitempty"`
	// MayRepeat is how many of these events the group may have handled already. They were unfinished or being fetched
	// when the filter changed, or lie within the range of a later replay.
	MayRepeat int64 `json:"may_repeat,omitempty"`
	// Unrecorded lists the types for which the history lacks the beginning or the end of the period, because the
	// history was full or an older version of Rheo changed the filter. Their events are neither counted nor replayed.
	Unrecorded []string `json:"unrecorded,omitempty"`
	// IsTrimmed is true if retention has removed a part of the period.
	IsTrimmed bool `json:"trimmed,omitempty"`
	// PrecedesGap is true if the history lacks a later change of the filter, so that there may be a more recent period.
	PrecedesGap bool `json:"precedes_gap,omitempty"`

	groupID string
	end     int // the number of the filter change that ended the period
}

// SkippedPeriods returns the periods in which the group's filter skipped events that it had selected before and selects
// again now, latest first. Pass one to [Group.ReplaySkipped]. A period is no longer listed once you have replayed it.
//
// SkippedPeriods reads each period's part of the log. If that fails, it also returns the periods so far, of which the
// last has only been counted in part. It returns [ErrUnsupported] if the store does not implement
// [store.HistoryKeeper].
func (g *Group) SkippedPeriods(ctx context.Context) ([]SkippedPeriod, error) {
	periods, err := g.listSkippedPeriods(ctx)
	return periods, g.wrapError("list the skipped periods of", err)
}

func (g *Group) listSkippedPeriods(ctx context.Context) ([]SkippedPeriod, error) {
	info, periods, err := g.readPeriods(ctx)
	if err != nil {
		return nil, err
	}
	var described []SkippedPeriod
	for i := range periods {
		period, err := g.describePeriod(ctx, &info, &periods[i], math.MaxInt64)
		if err != nil {
			return append(described, period), err
		}
		if period.Events > 0 || len(period.Unrecorded) > 0 || period.IsTrimmed {
			described = append(described, period)
		}
	}
	return described, nil
}

// ReplaySkipped redelivers the events of a period from [Group.SkippedPeriods], and returns their number. It misses none
// that is still in the log, and repeats a handled event only if the period's MayRepeat says so. In all other respects
// it works like [Group.Replay], so the handler sees these events after newer ones.
//
// It returns [ErrNotFound] if the period has already been replayed, or if the history lacks it.
func (g *Group) ReplaySkipped(ctx context.Context, period SkippedPeriod) (int64, error) {
	n, err := g.replayPeriod(ctx, &period)
	return n, g.wrapError("replay the skipped events of", err)
}

func (g *Group) replayPeriod(ctx context.Context, described *SkippedPeriod) (int64, error) {
	info, periods, err := g.readPeriods(ctx)
	if err != nil {
		return 0, err
	}
	at := slices.IndexFunc(periods, func(p skipped.Period) bool { return p.End().Number == described.end })
	if at < 0 || info.ID != described.groupID {
		return 0, fmt.Errorf("%w: the period has been replayed, or the filter has changed; call SkippedPeriods again", ErrNotFound)
	}
	if described.Events == 0 && len(described.Unrecorded) > 0 {
		return 0, fmt.Errorf("%w: the history lacks the beginning or the end of the period; select its events for Replay yourself", ErrNotFound)
	}
	period := &periods[at]
	n, err := g.repairInSteps(ctx, store.Replay, func(yield func(offset, error) bool) {
		for event, err := range g.readPeriod(ctx, &info, period) {
			if err != nil {
				yield(offset{}, err)
				return
			}
			verdict := period.Judge((*match.Event)(&event))
			isSelected := verdict == skipped.Skipped || verdict == skipped.Uncertain
			if isSelected && !yield(offset{event.Partition, event.Sequence}, nil) {
				return
			}
		}
	})
	if err != nil {
		return n, err
	}
	filters := changes.ListFilters(&info.History)
	err = g.changeHistory(ctx, store.HistoryChange{Cleared: described.end, LastFilter: filters[len(filters)-1].Number})
	return n, markAmbiguous(err, n > 0)
}

func (g *Group) readPeriods(ctx context.Context) (GroupInfo, []skipped.Period, error) {
	if !g.stream.client.store.keepsHistory() {
		return GroupInfo{}, nil, fmt.Errorf("%w: this store keeps no history; select the events for Replay yourself", ErrUnsupported)
	}
	info, err := g.readInfo(store.AllowPending(ctx))
	periods := skipped.List(parseFilterChanges(&info))
	return info, periods, err
}

// describePeriod counts a period's events, until it has found enough that were certainly skipped. If it fails, it
// returns the counts so far.
func (g *Group) describePeriod(ctx context.Context, info *GroupInfo, period *skipped.Period, enough int64) (SkippedPeriod, error) {
	described := SkippedPeriod{
		Began: period.Began(), Ended: period.End().Time, PrecedesGap: period.PrecedesGap(), groupID: info.ID, end: period.End().Number,
	}
	isReplayedByHand := false
	for event, err := range g.readPeriod(ctx, info, period) {
		if err != nil {
			return described, err
		}
		verdict := period.Judge((*match.Event)(&event))
		switch verdict {
		case skipped.Outside:
		case skipped.Unrecorded:
			described.Unrecorded = addType(described.Unrecorded, event.Type)
			isReplayedByHand = isReplayedByHand || period.MayBeReplayed((*match.Event)(&event))
		case skipped.Skipped, skipped.Uncertain:
			described.Events++
			described.Types = addType(described.Types, event.Type)
		}
		if verdict == skipped.Uncertain {
			described.MayRepeat++
		}
		if described.Events-described.MayRepeat >= enough {
			break
		}
	}
	if isReplayedByHand {
		described.Unrecorded = nil
	}
	stream, err := g.stream.readInfo(store.AllowPending(ctx), g.stream.client.store)
	for partition, first := range stream.First {
		bounds := period.Bounds(partition)
		if bounds.First <= bounds.Last && bounds.First < first {
			described.IsTrimmed = true
		}
	}
	return described, err
}

func addType(types []string, name string) []string {
	if slices.Contains(types, name) {
		return types
	}
	return changes.UniteTypes(types, []string{name})
}

// readPeriod yields the events that may belong to a period, in log order.
func (g *Group) readPeriod(ctx context.Context, info *GroupInfo, period *skipped.Period) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		for partition, cursor := range listCursors(info) {
			bounds := period.Bounds(partition)
			bounds.Last = min(bounds.Last, cursor)
			if bounds.First > bounds.Last {
				continue
			}
			filter := Filter{Types: period.Types, Where: []Condition{
				{Field: "partition", Op: "=", Value: partition},
				{Field: "sequence", Op: ">=", Value: bounds.First},
				{Field: "sequence", Op: "<=", Value: bounds.Last},
			}}
			for event, err := range g.stream.query(store.AllowPending(ctx), filter, QueryOptions{}) {
				if !yield(event, err) || err != nil {
					return
				}
			}
		}
	}
}

// warnOfSkipped logs a warning if the filter change with the given number has brought back events that the group has
// skipped. Because a process is waiting to start, it may stop before it has counted them all.
func (g *Group) warnOfSkipped(ctx context.Context, number int) {
	limited, cancel := limitExtraWork(ctx)
	defer cancel()
	info, periods, err := g.readPeriods(limited)
	if err != nil || len(periods) == 0 || periods[0].End().Number != number {
		return
	}
	const enough = 1000
	period, err := g.describePeriod(limited, &info, &periods[0], enough)
	certain := period.Events - period.MayRepeat
	message := "the filter selects events again that the group may have skipped; check them with the command"
	switch {
	case certain > 0:
		message = "the filter selects events again that the group has skipped; if you need them, run the command"
	case err == nil && period.Events == 0 && len(period.Unrecorded) == 0:
		return
	}
	command := fmt.Sprintf("rheo replay %s %s --skipped", wording.ShellWord(g.stream.name), wording.ShellWord(g.name))
	g.newLogger().LogAttrs(ctx, slog.LevelWarn, message,
		slog.Any("types", changes.UniteTypes(period.Types, period.Unrecorded)), slog.Int64("skipped_at_least", certain), slog.String("command", command))
}
