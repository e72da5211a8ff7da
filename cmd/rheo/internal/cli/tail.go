package cli

import (
	"context"
	"errors"
	"math"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
)

const tailHelp = `Prints events as they arrive, until you press Ctrl-C. It needs no group and
changes nothing. At the end it prints a position. To continue there later, pass
it to --start.

` + positionHelp + "\n\n" + filterHelp

func (a *app) newTailCommand() *cobra.Command {
	var filter rheo.Filter
	start := rheo.End
	limit := 0
	cmd := a.newCommand("tail STREAM [flags]", "Print events as they arrive", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			return a.withStore(ctx, func(c *connection) error {
				return a.tailStream(ctx, c.Stream(args[0]), filter, start, limit)
			})
		})
	cmd.Long = tailHelp
	cmd.Example = `  rheo tail quakes --where 'payload.properties.mag >= 5'
  rheo tail quakes --start 2018-02-01 --json`
	cmd.Flags().Var(positionFlag{&start}, "start", "where to start (default end: only new events)")
	addInt(cmd, &limit, "limit", 0, 1, math.MaxInt, "stop after this many events")
	addFilter(cmd, &filter)
	return cmd
}

func (a *app) tailStream(ctx context.Context, stream *rheo.Stream, filter rheo.Filter, at rheo.Position, limit int) error {
	printer := &eventPrinter{app: a, w: a.stdout}
	printed := 0
	for event, err := range stream.Tail(ctx, filter, &at) {
		if err == nil {
			err = printer.printEvent(&event)
		}
		if err != nil {
			if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
				break
			}
			return err
		}
		printed++
		if printed == limit {
			break
		}
	}
	if printed > 0 {
		a.suggest("To continue here", "tail", []string{stream.Name()}, "--start", string(at))
	}
	return nil
}
