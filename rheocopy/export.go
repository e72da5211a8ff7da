package rheocopy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/search/marks"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// An export has one JSON object on each line, so that tools such as jq can read it. The events come first, then the
// scheduled events, then the IDs of erased events. import.go reads it back.

// line is a line of an export: an event, or one of the other fields. They are nested, so that no program takes them for events.
type line struct {
	*rheo.Event
	Scheduled *rheo.ScheduledEvent `json:"scheduled,omitempty"`
	Erased    *erasedID            `json:"erased,omitempty"`
}

// erasedID has the fields that an erased event keeps.
type erasedID struct {
	ID        string    `json:"id"`
	Type      string    `json:"type"`
	Timestamp time.Time `json:"timestamp"`
	Partition int       `json:"partition"`
	// Partitions is the number that the stream had.
	Partitions int `json:"partitions"`
}

// ExportOptions configures [Export].
type ExportOptions struct {
	// Filter selects what to export. An erased event can be matched only by its ID, type, timestamp and position.
	// Default: everything.
	Filter rheo.Filter
	// Logger receives warnings. Default: [slog.Default].
	Logger *slog.Logger
}

// Export writes a stream as JSON Lines for [Import] to read. Most lines are events. The rest have a single field:
// "scheduled" for a scheduled event, or "erased" for the ID of an erased one. Groups are not exported.
//
// The export includes [rheo.Stream.KeptEvents]. If such an event's ID has since been reused, Export omits it and
// logs a warning, because a stream could not import both events.
func Export(ctx context.Context, from rheo.Store, stream string, to io.Writer, options *ExportOptions) (Result, error) {
	var o ExportOptions
	if options != nil {
		o = *options
	}
	x := &exporter{from: newSide(from, stream, cmp.Or(o.Logger, slog.Default())), filter: o.Filter, encoder: json.NewEncoder(to)}
	x.encoder.SetEscapeHTML(false)
	err := x.exportAll(ctx)
	return x.result, err
}

type exporter struct {
	from    *side
	filter  rheo.Filter
	encoder *json.Encoder
	through map[int]int64 // the last event of each partition that was looked at
	result  Result

	streamID   string
	isSelected func(*rheo.Event) bool // by the filter
	leftOut    int64                  // kept events
}

func (x *exporter) exportAll(ctx context.Context) error {
	before, err := x.from.stream.Info(ctx)
	if err != nil {
		return err
	}
	x.isSelected, err = x.filter.Matcher()
	if err != nil {
		return err
	}
	x.streamID = cmp.Or(before.ID, before.CreatedAt.String())
	x.through = make(map[int]int64)
	if err := x.exportLog(ctx); err != nil {
		return err
	}
	err = x.from.readScheduled(ctx, x.filter, func(page []rheo.ScheduledEvent) (err error) {
		for i := 0; i < len(page) && err == nil; i++ {
			err = x.encoder.Encode(line{Scheduled: &page[i]})
		}
		x.result.Scheduled += int64(len(page))
		return err
	})
	if err != nil {
		return err
	}
	// An event that has become due meanwhile is no longer scheduled, and was not in the log yet.
	now, err := x.from.readInfo(ctx)
	for p := 0; p < min(len(now.Last), len(before.Last)) && err == nil; p++ {
		if after := max(before.Last[p], x.through[p]); now.Last[p] > after {
			err = x.exportLog(ctx, selectRange(p, after, now.Last[p])...)
		}
	}
	if err != nil {
		return err
	}
	if err := x.exportLastKept(ctx); err != nil {
		return err
	}
	if x.leftOut > 0 {
		x.from.logger.WarnContext(ctx, "the export leaves out kept events that share an ID with another event; "+
			"to see them, use rheo query --kept", "stream", x.from.name, "left_out", x.leftOut)
	}
	return x.exportErased(ctx, &now)
}

// exportErased comes last. In a new stream, an erased ID must not hide an event of another key that has the same ID.
func (x *exporter) exportErased(ctx context.Context, info *rheo.StreamInfo) error {
	blocks, err := x.findBlocks(ctx, info)
	if err != nil {
		return err
	}
	return x.from.readErased(ctx, blocks, func(page []rheo.Event) error {
		for _, e := range page {
			e.Payload = []byte("null")
			if !x.isSelected(&e) {
				continue
			}
			if err := x.encoder.Encode(line{Erased: &erasedID{e.ID, e.Type, e.Timestamp, e.Partition, info.Config.Partitions}}); err != nil {
				return err
			}
			x.result.Erased++
		}
		return nil
	})
}

// findBlocks returns the parts of the log in which the filter can select an erased event.
func (x *exporter) findBlocks(ctx context.Context, info *rheo.StreamInfo) ([]store.Block, error) {
	if len(x.filter.Keys) > 0 && !slices.Contains(x.filter.Keys, "") { // an erased event has no key
		return nil, nil
	}
	times := marks.AllTimes
	if !x.filter.Since.IsZero() {
		times.Oldest = x.filter.Since.UnixMicro()
	}
	if !x.filter.Before.IsZero() {
		times.Newest = x.filter.Before.UnixMicro()
	}
	all := listPartitions(info)
	if times == marks.AllTimes || !x.from.store.Capabilities().MarksErased {
		return all, nil
	}
	log, err := x.from.counter.OpenLog(ctx, x.from.name)
	if errors.Is(err, rheo.ErrUnsupported) {
		return all, nil
	}
	if err != nil {
		return nil, err
	}
	if log.StreamID() != info.ID {
		return nil, storekit.ErrNoStream
	}
	blocks, err := marks.FindBlocks(ctx, marks.Log{Marks: log, First: info.First, Last: info.Last}, all, times)
	if errors.Is(err, rheo.ErrRefused) { // the role may not read marks
		return all, nil
	}
	return blocks, err
}
