package cli

import (
	"context"
	"errors"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
)

const lagHelp = `Shows how much the groups still have to do: all groups, those of one stream, or
each partition of one group.

  UNFINISHED  how many events are left
  IN FLIGHT   how many of them consumers work on now
  RETRYING    how many of them wait for the next attempt, or for their turn
              under a rate; see "rheo pending"
  OLDEST      how long ago the oldest of them happened
  LAG         how far the oldest is from the end of its partition. One event
              that fails keeps it high, also if all later ones are finished.`

func (a *app) newLagCommand() *cobra.Command {
	cmd := a.newCommand("lag [STREAM [GROUP]]", "Show how much the groups still have to do", cobra.MaximumNArgs(2),
		func(ctx context.Context, args []string) error {
			return a.withStore(ctx, func(c *connection) error {
				if len(args) == 2 {
					return a.printGroupLag(ctx, c, c.Stream(args[0]).Group(args[1]))
				}
				groups, err := listGroups(ctx, c, args)
				if err != nil {
					return err
				}
				if a.json {
					return printEach(a.stdout, groups)
				}
				if len(groups) == 0 {
					a.printNote("no groups")
					return nil
				}
				t := newTable("STREAM", "GROUP", ">UNFINISHED", ">IN FLIGHT", ">RETRYING", ">OLDEST", ">LAG", ">DEAD LETTERS")
				for i := range groups {
					g := &groups[i]
					t.add(g.Stream, g.Name, formatNumber(g.Unfinished), formatNumber(g.InFlight), formatNumber(g.Retrying),
						formatAge(g.OldestUnfinished), formatNumber(g.Lag), formatNumber(g.DeadLetters))
				}
				return errors.Join(a.printTable(t), a.printPauses(groups...), a.printHoldLines(groups...), a.printLimitLines(ctx, c, groups...))
			})
		})
	cmd.Long = lagHelp
	return cmd
}

// listGroups returns the groups of the named stream, or of all streams if there is no name.
func listGroups(ctx context.Context, c *connection, names []string) ([]rheo.GroupInfo, error) {
	if len(names) == 0 {
		return c.Groups(ctx)
	}
	return c.Stream(names[0]).Groups(ctx)
}

func (a *app) printGroupLag(ctx context.Context, c *connection, group *rheo.Group) error {
	info, err := group.Info(ctx)
	if err != nil {
		return err
	}
	if a.json {
		return writeJSON(a.stdout, info)
	}
	t := newTable(">PARTITION", ">UNFINISHED", ">IN FLIGHT", ">RETRYING", ">OLDEST", ">LAG")
	for i := range info.Partitions {
		p := &info.Partitions[i]
		t.add(strconv.Itoa(p.Partition), formatNumber(p.Unfinished), formatNumber(p.InFlight), formatNumber(p.Retrying),
			formatAge(p.OldestUnfinished), formatNumber(p.Lag))
	}
	t.add("all", formatNumber(info.Unfinished), formatNumber(info.InFlight), formatNumber(info.Retrying),
		formatAge(info.OldestUnfinished), formatNumber(info.Lag))
	return errors.Join(a.printTable(t), a.printPauses(info), a.printHoldLines(info), a.printLimitLines(ctx, c, info))
}
