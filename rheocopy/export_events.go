package rheocopy

import (
	"context"
	"errors"
	"iter"
	"math"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// An export lists each partition's events in order, including kept events, the retained copies of trimmed events that a
// group still needs. A concurrent trim can move events from the log to the retained copies, but never back. The export
// therefore reads a page of the log first, then asks where the log starts, and fills any gap before that position from
// the retained copies.

// exportLog exports the events that match where, along with the retained copies that precede them.
func (x *exporter) exportLog(ctx context.Context, where ...rheo.Condition) error {
	events := x.from.stream.Query(ctx, x.narrowFilter(where...), nil)
	return readInPages(events, func(page []rheo.Event) error {
		info, err := x.from.readInfo(ctx)
		if err != nil {
			return err
		}
		for i := range page {
			e := &page[i]
			if err := x.exportKept(ctx, &info, e.Partition, e.Sequence-1); err != nil {
				return err
			}
			if err := x.writeEvent(e); err != nil {
				return err
			}
			x.through[e.Partition] = e.Sequence
		}
		return nil
	})
}

// exportLastKept exports the remaining retained copies, which exportLog missed because no matching event follows them.
func (x *exporter) exportLastKept(ctx context.Context) error {
	info, err := x.from.readInfo(ctx)
	for p := 0; p < len(info.First) && err == nil; p++ {
		err = x.exportKept(ctx, &info, p, math.MaxInt64)
	}
	return err
}

// exportKept exports a partition's retained copies up to last, skipping what has already been exported.
func (x *exporter) exportKept(ctx context.Context, info *rheo.StreamInfo, partition int, last int64) error {
	if info.ID != x.streamID {
		return storeparts.ErrNoStream
	}
	after := x.through[partition]
	last = min(last, info.First[partition]-1)
	if last <= after {
		return nil
	}
	x.through[partition] = last
	isTaken := make(map[string]bool)
	events := x.from.stream.KeptEvents(ctx, x.narrowFilter(selectRange(partition, after, last)...))
	return readInPages(events, func(page []rheo.Event) error {
		later, err := x.findInLog(ctx, page)
		if err != nil {
			return err
		}
		for i := range later {
			if later[i].Sequence > last && later[i].Payload != nil && x.isSelected(&later[i]) {
				isTaken[later[i].ID] = true
			}
		}
		for i := range page {
			if isTaken[page[i].ID] { // an import would fail on the second event with this ID
				x.leftOut++
				continue
			}
			isTaken[page[i].ID] = true
			if err := x.writeEvent(&page[i]); err != nil {
				return err
			}
		}
		return nil
	})
}

// findInLog returns the events in the log that share an ID with one of kept, which must all be from one partition.
func (x *exporter) findInLog(ctx context.Context, kept []rheo.Event) ([]rheo.Event, error) {
	partition := kept[0].Partition
	ids := slices.Compact(slices.Sorted(slices.Values(listIDs(kept))))
	if x.from.scheduler != nil { // unlike a query, FindIDs never scans the whole log
		found, err := x.from.scheduler.FindIDs(ctx, x.from.name, map[int][]string{partition: ids})
		if !errors.Is(err, rheo.ErrUnsupported) {
			return found, err
		}
	}
	filter := rheo.Filter{IDs: ids, Where: []rheo.Condition{{Field: "partition", Op: "=", Value: partition}}}
	return rheo.Collect(x.from.stream.Query(ctx, filter, nil))
}

func (x *exporter) writeEvent(e *rheo.Event) error {
	if err := x.encoder.Encode(e); err != nil {
		return err
	}
	x.result.Events++
	return nil
}

func (x *exporter) narrowFilter(where ...rheo.Condition) rheo.Filter {
	filter := x.filter
	filter.Where = slices.Concat(filter.Where, where)
	return filter
}

func selectRange(partition int, after, last int64) []rheo.Condition {
	return []rheo.Condition{
		{Field: "partition", Op: "=", Value: partition},
		{Field: "sequence", Op: ">", Value: after},
		{Field: "sequence", Op: "<=", Value: last},
	}
}

// readInPages passes the events to use in non-empty pages of bounded size.
func readInPages(events iter.Seq2[rheo.Event, error], use func([]rheo.Event) error) error {
	var page []rheo.Event
	size := 0
	for e, err := range events {
		if err != nil {
			return err
		}
		page = append(page, e)
		size += len(e.Payload)
		if len(page) == pageEvents || size >= pageBytes {
			if err := use(page); err != nil {
				return err
			}
			page = nil
			size = 0
		}
	}
	if len(page) == 0 {
		return nil
	}
	return use(page)
}
