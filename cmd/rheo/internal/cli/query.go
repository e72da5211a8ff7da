package cli

import (
	"bufio"
	"context"
	"math"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
)

func (a *app) newQueryCommand() *cobra.Command {
	var filter rheo.Filter
	var options rheo.QueryOptions
	var onlyKept bool
	var ranges []sequenceRange
	cmd := a.newCommand("query STREAM [flags]", "Find events", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			return a.withStore(ctx, func(c *connection) error {
				if onlyKept {
					events := joinEvents(options.Limit, c.Stream(args[0]).KeptEvents(ctx, filter))
					return printEvents(a, events, 0, "kept events", (*eventPrinter).printEvent)
				}
				if len(ranges) > 0 {
					events := queryRanges(ctx, c.Stream(args[0]), filter, ranges, options.Limit)
					return printEvents(a, events, 0, "events", (*eventPrinter).printEvent)
				}
				return a.queryEvents(ctx, c.Stream(args[0]), filter, &options)
			})
		})
	cmd.Long = "Prints the events that you select, partition by partition, in the order of the\n" +
		"log. Without a filter, it prints all events.\n\n" + filterHelp
	cmd.Example = `  rheo query quakes --where 'payload.properties.mag >= 5' --type earthquake
  rheo query quakes --since 24h --by-time --descending --limit 10`
	addFilter(cmd, &filter)
	cmd.Flags().BoolVar(&options.ByTime, "by-time", false, "sort the events of all partitions by their time")
	cmd.Flags().BoolVar(&options.Descending, "descending", false, "print the last events first")
	addInt(cmd, &options.Limit, "limit", 0, 1, math.MaxInt, "print at most this many events")
	cmd.Flags().BoolVar(&onlyKept, "kept", false, "print only the old events that are retained outside the log for a group")
	addSequences(cmd, &ranges)
	cmd.MarkFlagsMutuallyExclusive("kept", "sequence", "by-time")
	cmd.MarkFlagsMutuallyExclusive("kept", "sequence", "descending")
	return cmd
}

func (a *app) queryEvents(ctx context.Context, stream *rheo.Stream, filter rheo.Filter, options *rheo.QueryOptions) error {
	isEmpty := true
	searching, bar := a.showSearch(ctx, "searching")
	events := bar.makeRoomFor(stream.Query(searching, filter, options))
	err := printEvents(a, events, 0, "events", func(p *eventPrinter, e *rheo.Event) error {
		if out, ok := p.w.(*bufio.Writer); ok && isEmpty {
			bar.prepare = func() { _ = out.Flush() } // the next write reports any error
		}
		isEmpty = false
		return p.printEvent(e)
	})
	if err != nil {
		return err
	}
	hasKept := a.noteKept(ctx, stream, filter)
	if isEmpty && !hasKept {
		a.explainNoMatch(ctx, stream, filter)
	}
	return nil
}
