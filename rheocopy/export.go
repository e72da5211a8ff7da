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
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// An export has one JSON object per line, so that tools such as jq can read it. Events come first, then scheduled
// events, then the IDs of erased events. import.go reads the format back.

// line is one line of an export, with exactly one field set. Scheduled events and erased IDs are nested so that other
// programs don't mistake them for events.
type line struct {
	*rheo.Event
	Scheduled *rheo.ScheduledEvent `json:"scheduled,omitempty"`
	Erased    *erasedID            `json:"erased,omitempty"`
}

// erasedID has the fields that survive an erasure.
type erasedID struct {
	ID        string    `json:"id"`
	Type      string    `json:"type"`
	Timestamp time.Time `json:"timestamp"`
	Partition int       `json:"partition"`
	// Partitions is the exported stream's partition count.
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
// "scheduled" for a scheduled event, or "erased" for the ID of an erased one. Groups and the records of jobs are not
// exported, and neither are jobs that are waiting for a batch.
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
	through map[int]int64 // how far each partition has been exported
	result  Result

	streamID   string
	isSelected func(*rheo.Event) bool // filter, compiled to a function
	leftOut    int64                  // retained copies omitted because their ID was reused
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
	// Export the newly appended events too. A scheduled event that became due between the two reads above was missed by
	// both.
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
	x.result.WaitingJobs, err = x.from.countWaitingJobs(ctx, &now)
	x.from.warnOfWaitingJobs(ctx, "export", x.result.WaitingJobs, err) // a broken job table must not prevent an export
	return x.exportErased(ctx, &now)
}

// exportErased must run last. Otherwise, on import, an erased ID could suppress an event that has the same ID but
// another key.
func (x *exporter) exportErased(ctx context.Context, info *rheo.StreamInfo) error {
	blocks, err := x.findBlocks(ctx, info)
	if err != nil {
		return err
	}
	return x.from.readErased(ctx, blocks, func(page []rheo.Event) error {
		for _, e := range page {
			if err := ctx.Err(); err != nil { // a long filter takes its time
				return err
			}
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

// findBlocks returns the parts of the log that may contain erased events matching the filter.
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
		return nil, storeparts.ErrNoStream
	}
	blocks, err := marks.FindBlocks(ctx, marks.Log{Marks: log, First: info.First, Last: info.Last}, all, times)
	if errors.Is(err, rheo.ErrRefused) { // the database role may not be allowed to read time marks
		return all, nil
	}
	return blocks, err
}
