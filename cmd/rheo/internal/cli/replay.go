package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
)

const replayHelp = `Redelivers the selected events to the group, starting with attempt 1.
It does not matter whether they were finished, failed or dead letters. Other
groups are not affected. To preview the selection, use the same flags
with "rheo query".

` + filterHelp

func (a *app) newReplayCommand() *cobra.Command {
	var filter rheo.Filter
	advice := func(args []string) string {
		return "--since or --where; to start over from the beginning:\n  " +
			a.formatCommand("group seek", quoteWord(args[0]), quoteWord(args[1]), "beginning", "--confirm")
	}
	cmd := a.newFilterCommand("replay STREAM GROUP FILTER...", "Redeliver events to a group", cobra.ExactArgs(2), &filter, advice,
		func(ctx context.Context, args []string) error {
			return a.withStore(ctx, func(c *connection) error {
				if err := refuseUnknownPaths(ctx, c.Stream(args[0]), filter); err != nil {
					return err
				}
				n, err := a.changeInSteps(ctx, "replaying", countOnly, func(ctx context.Context) (int64, error) {
					return c.Stream(args[0]).Group(args[1]).Replay(ctx, filter)
				})
				if err != nil {
					return err
				}
				result := map[string]any{"stream": args[0], "group": args[1], "replayed": n}
				var removedBefore time.Time
				if len(filter.IDs) == 0 || n < int64(len(filter.IDs)) {
					removedBefore = a.noteRemoved(ctx, c.Stream(args[0]), filter.Since, filter.Before)
				}
				if !removedBefore.IsZero() {
					result["removed_before"] = removedBefore
				}
				isAllRemoved := !removedBefore.IsZero() && removedBefore.Equal(filter.Before)
				if n == 0 && !isAllRemoved {
					a.printNote("The filter matches no event that the group has already received. Events that it has not reached yet need no replay.")
					a.notePatterns(filter.Keys)
					a.explainNoMatch(ctx, c.Stream(args[0]), filter)
				}
				return a.printResult(result, "%s of stream %s will be delivered to group %s again", countOf(n, "event"), args[0], args[1])
			})
		})
	cmd.Long = replayHelp
	cmd.Example = `  rheo replay quakes alarms --since 24h
  rheo replay quakes alarms --where 'payload.properties.mag >= 6'`
	return cmd
}
