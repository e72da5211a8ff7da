package jobs

import (
	"context"
	"errors"
	"iter"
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

// listRowless yields a row that isn't stored for each matching job that has none. Its ID is empty if another job has
// taken the ID of a scheduled event.
func (s *selection) listRowless(ctx context.Context, withScheduled bool) iter.Seq2[*jobtable.Row, error] {
	return func(yield func(*jobtable.Row, error) bool) {
		for _, source := range s.search.Sources {
			for _, queue := range source.Stream.Queues {
				if queue.Name != source.Table.Name {
					continue
				}
				rows, err := s.findRowless(ctx, source, queue.Group, withScheduled)
				if err != nil && !errors.Is(err, rheo.ErrNotFound) { // the group may have been deleted
					yield(nil, err)
					return
				}
				for _, r := range rows {
					if !yield(r, nil) {
						return
					}
				}
			}
		}
	}
}

// chooseEventFilter returns false if the selection has only the IDs of inserted jobs, which always have rows.
func (s *selection) chooseEventFilter(stream *jobtable.Stream) (filter rheo.Filter, ok bool) {
	filter = s.filter.Filter
	filter.IDs = nil
	for _, id := range s.filter.IDs {
		if !jobtable.IsInserted(stream.Name, id) && jobtable.IsText(id) {
			filter.IDs = append(filter.IDs, id, strings.TrimPrefix(id, stream.Name+"/"), strings.TrimPrefix(id, stream.ChoosePrefix(id)+"/"))
		}
	}
	filter.IDs = slices.Compact(filter.IDs)
	return filter, len(filter.IDs) > 0 || len(s.filter.IDs) == 0
}

func (s *selection) findRowless(ctx context.Context, source jobtable.Source, group string, withScheduled bool) (rows []*jobtable.Row, err error) {
	filter, ok := s.chooseEventFilter(source.Stream)
	if !ok {
		return nil, nil
	}
	client, err := rheohook.Jobs.DescribeClient(s.client, ctx)
	if err != nil {
		return nil, err
	}
	var stream *jobtable.Stream // with what a new row needs
	var page []*match.Event
	lookUp := func() (err error) {
		if len(page) > 0 && stream == nil {
			stream, err = client.Pool.FindStream(ctx, source.Stream.Name)
		}
		if len(page) == 0 || err != nil {
			return err
		}
		slots, err := source.Table.FindSlots(ctx, stream, group, page)
		for i, slot := range slots {
			if slot.Row == nil && !slot.IsDuplicate {
				r := source.Table.NewRow(stream, group, slot.ID, page[i], page[i].Timestamp)
				r.Locate(page[i])
				r.UpdatedAt = min(r.RunAt, time.Now().UnixMicro())
				rows = append(rows, r)
			}
		}
		page = nil
		return err
	}
	for e, err := range rheohook.Jobs.ListUnfinished(s.client.Stream(source.Stream.Name).Group(group), ctx, filter, withScheduled) {
		if err != nil {
			return nil, err
		}
		if !jobtable.IsInserted(source.Stream.Name, e.ID) {
			page = append(page, (*match.Event)(&e))
		}
		if len(page) == jobtable.ListSize {
			if err := lookUp(); err != nil {
				return nil, err
			}
		}
	}
	return rows, lookUp()
}
