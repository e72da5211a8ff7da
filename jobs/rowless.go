package jobs

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// A job from Append, Schedule or Repeat gets its row when it is first delivered. Until then, only its event says that it
// exists. This file finds such jobs among the events that a group has yet to finish.

// listRowless returns a row that isn't stored for each matching job that has none. Its ID is empty if another job has
// taken the ID of a scheduled event. Scheduled events are left out if due is nil.
func (s *selection) listRowless(ctx context.Context, due *jobtable.DueTimes) (all []*jobtable.Row, err error) {
	for _, source := range s.search.Sources {
		filter, ok := s.chooseEventFilter(source.Stream)
		for _, queue := range source.Stream.Queues {
			if !ok || queue.Name != source.Table.Name {
				continue
			}
			rows, _, err := findUnfinished(ctx, source.Table, s.client.Stream(source.Stream.Name).Group(queue.Group), filter, due)
			if err != nil && !errors.Is(err, rheo.ErrNotFound) { // the group may have been deleted
				return nil, err
			}
			all = append(all, rows...)
		}
	}
	return all, nil
}

// chooseEventFilter returns false if the selection has only inserted jobs, such as a batch's members, which always have rows.
func (s *selection) chooseEventFilter(stream *jobtable.Stream) (filter rheo.Filter, ok bool) {
	filter = s.filter.Filter
	filter.IDs = nil
	for _, id := range s.filter.IDs {
		if !jobtable.IsInserted(stream.Name, id) && jobtable.IsText(id) {
			filter.IDs = append(filter.IDs, id, strings.TrimPrefix(id, stream.Name+"/"), strings.TrimPrefix(id, stream.ChoosePrefix(id)+"/"))
		}
	}
	filter.IDs = slices.Compact(filter.IDs)
	return filter, s.filter.BatchID == "" && (len(filter.IDs) > 0 || len(s.filter.IDs) == 0)
}

// findUnfinished returns the jobs of a group's unfinished events, other than inserted ones: a new row for each that has
// none, and the stored rows of the rest.
func findUnfinished(
	ctx context.Context, table *jobtable.Table, group *rheo.Group, filter rheo.Filter, due *jobtable.DueTimes,
) (rowless, stored []*jobtable.Row, err error) {
	var events []*match.Event
	for e, err := range rheohook.Jobs.ListUnfinished(group, ctx, filter, due) {
		if err != nil {
			return nil, nil, err
		}
		if !jobtable.IsInserted(group.Stream().Name(), e.ID) {
			events = append(events, (*match.Event)(&e))
		}
	}
	if len(events) == 0 {
		return nil, nil, nil
	}
	client, err := rheohook.Jobs.DescribeClient(group.Stream().Client(), ctx)
	if err != nil {
		return nil, nil, err
	}
	stream, err := client.Pool.FindStream(ctx, group.Stream().Name()) // with what a new row needs
	if err != nil {
		return nil, nil, err
	}
	slots, err := table.FindSlots(ctx, stream, group.Name(), events)
	for i, slot := range slots {
		if slot.Row != nil {
			stored = append(stored, slot.Row)
		} else if !slot.IsDuplicate {
			r := table.NewRow(stream, group.Name(), slot.ID, events[i], events[i].Timestamp)
			r.Locate(events[i])
			r.UpdatedAt = min(r.RunAt, time.Now().UnixMicro())
			rowless = append(rowless, r)
		}
	}
	return rowless, stored, err
}
