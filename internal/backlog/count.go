// Package backlog counts the events of some keys or types that a group has yet to handle. Giving up affects only the
// events that the group has reached, so the command line and the dashboard use the count to say what they have left.
package backlog

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/wording"
)

// An operator is waiting for the count, and the backlog may have millions of events.
const (
	mostEvents  = 10_000 // of each kind
	longestWait = 5 * time.Second
)

// Left is what remains of the selected events.
type Left struct {
	// NotReached counts the events beyond the group's cursor that its filter selects.
	NotReached int `json:"not_reached"`
	// Pending counts the events that the group has reached, such as those in flight.
	Pending int `json:"pending"`
	// Scheduled counts the events that are not in the log yet, whatever the group's filter is.
	Scheduled int `json:"scheduled"`
	// IsPartial is true if the counts are lower bounds, because counting reached a limit or failed.
	IsPartial bool `json:"at_least"`
}

// Count counts the events with one of the keys and one of the types, where an empty list matches anything. It also
// returns the description of the group on which the count is based. If the store fails, the result is partial.
//
// An event moves from the schedule to the log, and then becomes pending. Count visits these places in the same order,
// so that it misses no event that moves in the meantime.
func Count(ctx context.Context, group *rheo.Group, keys, types []string) (Left, rheo.GroupInfo) {
	var left Left
	selection := rheo.Filter{Keys: keys, Types: types}
	scheduleCtx, cancelSchedule := context.WithTimeout(ctx, longestWait)
	defer cancelSchedule()
	left.IsPartial = !countInto(&left.Scheduled, group.Stream().Scheduled(scheduleCtx, selection))

	ctx, cancel := context.WithTimeout(ctx, longestWait)
	defer cancel()
	info, err := group.Info(ctx)
	if err != nil {
		left.IsPartial = true
		return left, info
	}
	isComplete := countInto(&left.NotReached, findNotReached(ctx, group, &info, selection)) &&
		countInto(&left.Pending, findPending(ctx, group, &info, selection))
	left.IsPartial = left.IsPartial || !isComplete
	return left, info
}

func countInto[E any](n *int, events iter.Seq2[E, error]) (isComplete bool) {
	for _, err := range events {
		if err != nil {
			return errors.Is(err, rheo.ErrUnsupported) // such a store has no events of this kind
		}
		if *n == mostEvents {
			return false
		}
		*n++
	}
	return true
}

func findNotReached(ctx context.Context, group *rheo.Group, info *rheo.GroupInfo, selection rheo.Filter) iter.Seq2[rheo.Event, error] {
	return func(yield func(rheo.Event, error) bool) {
		for i := range info.Partitions {
			p := &info.Partitions[i]
			if p.NotReached == 0 {
				continue
			}
			selection.Where = append(ListConditions(&info.Config.Filter),
				rheo.Condition{Field: "partition", Op: "=", Value: p.Partition},
				rheo.Condition{Field: "sequence", Op: ">", Value: p.Cursor()})
			for event, err := range group.Stream().Query(ctx, selection, &rheo.QueryOptions{Limit: mostEvents + 1}) {
				if !yield(event, err) {
					return
				}
			}
		}
	}
}

// findPending omits the events beyond the cursors in info, because findNotReached has found those.
func findPending(ctx context.Context, group *rheo.Group, info *rheo.GroupInfo, selection rheo.Filter) iter.Seq2[rheo.Event, error] {
	allows := func(list []string, value string) bool { return len(list) == 0 || slices.Contains(list, value) }
	return func(yield func(rheo.Event, error) bool) {
		for e, err := range group.Pending(ctx) {
			if err != nil {
				yield(rheo.Event{}, err)
				return
			}
			wasReached := e.Partition < len(info.Partitions) && e.Sequence <= info.Partitions[e.Partition].Cursor()
			isSelected := allows(selection.Keys, e.Key) && allows(selection.Types, e.Type)
			if wasReached && isSelected && !e.GivenUp && !yield(e.Event, nil) {
				return
			}
		}
	}
}

// ListConditions expresses a whole filter as conditions, so that it can be combined with another filter.
func ListConditions(f *rheo.Filter) []rheo.Condition {
	var where []rheo.Condition
	addList := func(field string, values []string) {
		if len(values) > 0 {
			where = append(where, rheo.Condition{Field: field, Op: "in", Value: values})
		}
	}
	addList("id", f.IDs)
	addList("key", f.Keys)
	addList("type", f.Types)
	if !f.Since.IsZero() {
		where = append(where, rheo.Condition{Field: "timestamp", Op: ">=", Value: f.Since})
	}
	if !f.Before.IsZero() {
		where = append(where, rheo.Condition{Field: "timestamp", Op: "<", Value: f.Before})
	}
	return append(where, f.Where...)
}

// String returns a sentence about the events that are left, or "" if there certainly are none.
func (l Left) String() string {
	var parts []string
	add := func(n int, one, many string) {
		switch {
		case n == 0:
		case l.IsPartial:
			parts = append(parts, "at least "+wording.CountVerb(int64(n), "matching event", one, many))
		default:
			parts = append(parts, wording.CountVerb(int64(n), "matching event", one, many))
		}
	}
	add(l.NotReached, "that the group has not reached yet", "that the group has not reached yet")
	add(l.Pending, "that is in flight or was just fetched", "that are in flight or were just fetched")
	add(l.Scheduled, "that is scheduled", "that are scheduled")
	switch {
	case len(parts) > 0:
		return "This leaves " + strings.Join(parts, ", and ") + "."
	case l.IsPartial:
		return "This may leave matching events that the group has not reached yet; they could not be counted."
	}
	return ""
}
