package rheocopy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/excerpt"
	"github.com/rheo-go/rheo/internal/jsonscan"
)

// An import collects lines of the same kind into a page and stores them together. Events keep their IDs, which makes an
// import idempotent.

// ImportOptions configures [Import].
type ImportOptions struct {
	// KeepPartitions appends each event to its original partition. Set it if your program assigns partitions
	// itself. Default: events are partitioned by key, or by ID if they have no key.
	KeepPartitions bool
}

// Import adds the lines written by [Export] to an existing stream. It is idempotent, so you can retry it after an
// error. The iterator may reuse its buffer from one line to the next.
//
// If the stream contains an event that the export lists as erased, Import erases it. Import briefly pauses the
// stream's groups while it adds erased IDs. If it fails or is killed at that moment, they stay paused until you run
// it again, but for no more than 10 minutes.
//
// It returns [rheo.ErrInvalid] for a line that is not in the export format or has damaged text, such as a lone
// surrogate, and [rheo.ErrAmbiguous] if it was interrupted. After an error, the stream keeps whatever was imported so
// far.
func Import(ctx context.Context, to rheo.Store, stream string, lines iter.Seq2[[]byte, error], options *ImportOptions) (Result, error) {
	im := &importer{to: newSide(to, stream, slog.Default())}
	if options != nil {
		im.options = *options
	}
	info, err := im.to.stream.Info(ctx)
	if err != nil {
		return Result{}, err
	}
	im.partitions = info.Config.Partitions
	for text, err := range lines {
		if err == nil {
			err = im.addLine(ctx, text)
		}
		if err != nil {
			return im.result, markAmbiguous(err, im.mayHaveWritten)
		}
	}
	err = im.storeLines(ctx)
	if err == nil {
		err = im.to.resumeLeftPaused(ctx)
	}
	return im.result, markAmbiguous(err, im.mayHaveWritten)
}

type importer struct {
	to         *side
	options    ImportOptions
	partitions int
	lines      []line // the current page, not yet stored
	size       int    // of the current page, in bytes
	result     Result

	mayHaveWritten bool
}

func decodeLine(text []byte) (l line, err error) {
	const notExported = "%w: this is not an exported event"
	if err := json.Unmarshal(text, &l); err != nil {
		return l, fmt.Errorf(notExported+": %s", rheo.ErrInvalid, excerpt.Of(err.Error()))
	}
	if err := jsonscan.ValidateText(text); err != nil {
		return l, fmt.Errorf("%w: the line has damaged text: %w", rheo.ErrInvalid, err)
	}
	switch {
	case l.Event != nil && l.ID != "" && l.Payload != nil:
		return line{Event: l.Event}, nil
	case l.Scheduled != nil && l.Scheduled.ID != "":
		return line{Scheduled: l.Scheduled}, nil
	case l.Erased != nil && l.Erased.ID != "" && l.Erased.Partition >= 0 && l.Erased.Partition < l.Erased.Partitions:
		return line{Erased: l.Erased}, nil
	}
	return l, fmt.Errorf(notExported+", because it has no ID or no payload; for other JSON, use rheo append", rheo.ErrInvalid)
}

// isLike reports whether the two lines can share a page.
func (l *line) isLike(other *line) bool {
	if l.Erased != nil && other.Erased != nil {
		return l.Erased.Partitions == other.Erased.Partitions
	}
	return l.Event != nil && other.Event != nil || l.Scheduled != nil && other.Scheduled != nil
}

func (im *importer) addLine(ctx context.Context, text []byte) error {
	l, err := decodeLine(text)
	if err != nil {
		return err
	}
	if n := len(im.lines); n == pageEvents || n > 0 && (im.size+len(text) > pageBytes || !l.isLike(&im.lines[0])) {
		if err := im.storeLines(ctx); err != nil {
			return err
		}
	}
	im.lines = append(im.lines, l)
	im.size += len(text)
	return nil
}

func (im *importer) storeLines(ctx context.Context) error {
	im.mayHaveWritten = true
	lines := im.lines
	im.lines = nil
	im.size = 0
	var events []rheo.Event
	var scheduled []rheo.ScheduledEvent
	for _, l := range lines {
		switch {
		case l.Scheduled != nil:
			scheduled = append(scheduled, *l.Scheduled)
		case l.Erased != nil:
			events = append(events, rheo.Event{ID: l.Erased.ID, Type: l.Erased.Type, Timestamp: l.Erased.Timestamp, Partition: l.Erased.Partition})
		default:
			events = append(events, *l.Event)
		}
	}
	switch {
	case len(lines) == 0:
		return nil
	case lines[0].Scheduled != nil:
		return im.to.scheduleEvents(ctx, scheduled, &im.result)
	case lines[0].Erased != nil:
		im.result.Erased += int64(len(events))
		return (&eraser{to: im.to, fromCount: lines[0].Erased.Partitions, toCount: im.partitions}).addErased(ctx, events)
	}
	return im.appendEvents(ctx, events)
}

func (im *importer) appendEvents(ctx context.Context, events []rheo.Event) (err error) {
	before := im.to.counter.duplicates
	if im.options.KeepPartitions {
		byPartition := make(map[int][]rheo.Event)
		for i := range events {
			byPartition[events[i].Partition] = append(byPartition[events[i].Partition], events[i])
		}
		for _, p := range slices.Sorted(maps.Keys(byPartition)) {
			if _, err := im.to.stream.AppendTo(ctx, p, byPartition[p]...); err != nil {
				return err
			}
		}
	} else if _, err = im.to.stream.Append(ctx, events...); errors.Is(err, rheo.ErrConflict) {
		return fmt.Errorf("%w; if the export has this ID in several partitions, keep them and their number", err)
	} else if err != nil {
		return err
	}
	duplicates := im.to.counter.duplicates - before
	im.result.Events += int64(len(events)) - duplicates
	im.result.Duplicates += duplicates
	return nil
}
