package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/cmd/rheo/internal/records"
)

const importHelp = `Appends the events of a file that "rheo export" has written, with their IDs,
keys, types, times and metadata. Importing a file twice adds nothing. So you can
repeat an import that was interrupted, and move a stream to another store:

  rheo --store file:data export orders orders.ndjson.gz
  rheo --store postgres://... stream create orders --partitions 16
  rheo --store postgres://... import orders orders.ndjson.gz

The key decides about the partition, as for new events. If your program chooses
partitions itself, add --keep-partitions.`

// importer appends events that were exported.
type importer struct {
	stream         *rheo.Stream
	keepPartitions bool
}

func (a *app) newImportCommand() *cobra.Command {
	var keepPartitions bool
	cmd := a.newCommand("import STREAM [FILE|-] [flags]", "Append events that were exported", cobra.RangeArgs(1, 2),
		func(ctx context.Context, args []string) error {
			return a.withStore(ctx, func(c *connection) error {
				var counter appendCounter
				stream := rheo.New(c.store, &rheo.Options{Logger: a.newLogger(), Observer: &counter}).Stream(args[0])
				if _, err := stream.Info(ctx); err != nil {
					return err
				}
				if err := a.importFile(ctx, &importer{stream, keepPartitions}, inputName(args)); err != nil {
					return fmt.Errorf("%w; %s of the file are in the stream, and you can repeat the import",
						err, countOf(counter.appended.Load()+counter.duplicates.Load(), "event"))
				}
				r := appendResult{Stream: args[0], Appended: counter.appended.Load(), Duplicates: counter.duplicates.Load()}
				return a.printResult(r, "imported %s into stream %s; %s were there already", countOf(r.Appended, "event"), r.Stream, formatNumber(r.Duplicates))
			})
		})
	cmd.Long = importHelp
	cmd.Flags().BoolVar(&keepPartitions, "keep-partitions", false, "append each event to the partition that it had")
	return cmd
}

func (a *app) importFile(ctx context.Context, im *importer, file string) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	in, err := a.openInput(file)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, in.close()) }()
	bar := a.showProgress("importing "+in.name, in.size, in.read.Load)
	defer bar.stop()
	events := make([]rheo.Event, 0, defaultBatchSize)
	for l := range readAhead(ctx, records.NewReader(in, records.Options{Format: records.JSON, MaxBytes: 1 << 30}).Next) {
		event, err := readExported(l)
		if err != nil {
			return fmt.Errorf("%s:%d: %w", in.name, l.Line, err)
		}
		events = append(events, event)
		if len(events) == cap(events) {
			if err := im.appendEvents(ctx, events); err != nil {
				return fmt.Errorf("%s:%d: %w", in.name, l.Line, err)
			}
			events = events[:0]
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return im.appendEvents(ctx, events)
}

func readExported(l readResult) (event rheo.Event, err error) {
	if l.err != nil {
		return event, l.err
	}
	if err := json.Unmarshal(l.JSON, &event); err != nil {
		return event, fmt.Errorf("this is no event that was exported: %w", err)
	}
	if event.ID == "" || event.Payload == nil {
		return event, errors.New("this is no event that was exported, because it has no ID or no payload; for other JSON, use rheo append")
	}
	return event, nil
}

func (im *importer) appendEvents(ctx context.Context, events []rheo.Event) error {
	if len(events) == 0 {
		return nil
	}
	if !im.keepPartitions {
		_, err := im.stream.Append(ctx, events...)
		return err
	}
	byPartition := make(map[int][]rheo.Event)
	for i := range events {
		byPartition[events[i].Partition] = append(byPartition[events[i].Partition], events[i])
	}
	for _, p := range slices.Sorted(maps.Keys(byPartition)) {
		if _, err := im.stream.AppendTo(ctx, p, byPartition[p]...); err != nil {
			return err
		}
	}
	return nil
}
