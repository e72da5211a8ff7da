package cli

import (
	"context"
	"errors"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
)

const lagHelp = `Shows the backlog of all groups, those of one stream, or each partition of one
group.

  UNFINISHED  how many events are left
  IN FLIGHT   how many of them are leased by consumers
  WAITING     how many of them wait for a time, such as a retry, or for their
              key; see "rheo pending". The others wait only for a consumer.
  OLDEST      the age of the oldest unfinished event
  LAG         how far the oldest is from the end of its partition. One event
              that fails keeps it high, even if all later ones are finished.

Below the table, it lists problems and what to do about them, worst first.

` + sampleHelp

func (a *app) newLagCommand() *cobra.Command {
	cmd := a.newCommand("lag [STREAM [GROUP]]", "Show each group's backlog", cobra.MaximumNArgs(2),
		func(ctx context.Context, args []string) error {
			return a.withStore(ctx, func(c *connection) error {
				if len(args) == 2 {
					return a.printGroupLag(ctx, c.Stream(args[0]).Group(args[1]))
				}
				groups, err := a.diagnoseGroups(ctx, c.Client, func() ([]rheo.GroupInfo, error) { return listGroups(ctx, c, args) })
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
				t := newTable("STREAM", "GROUP", ">UNFINISHED", ">IN FLIGHT", ">WAITING", ">OLDEST", ">LAG", ">DEAD LETTERS")
				for i := range groups {
					g := &groups[i]
					t.add(g.Stream, g.Name, formatNumber(g.Unfinished), formatNumber(g.InFlight), formatNumber(g.WaitingForTime+g.WaitingForKey),
						g.formatAge(g.OldestUnfinished), formatNumber(g.Lag), formatNumber(g.DeadLetters))
				}
				return errors.Join(a.printTable(t), a.printCurrentFindings(groups...))
			})
		})
	cmd.Long = lagHelp
	return a.addSample(cmd)
}

func listGroups(ctx context.Context, c *connection, names []string) ([]rheo.GroupInfo, error) {
	if len(names) == 0 {
		return c.Groups(ctx)
	}
	return c.Stream(names[0]).Groups(ctx)
}

func (a *app) printGroupLag(ctx context.Context, group *rheo.Group) error {
	info, err := a.diagnoseGroup(ctx, group)
	if err != nil {
		return err
	}
	if a.json {
		return writeJSON(a.stdout, info)
	}
	t := newTable(">PARTITION", ">UNFINISHED", ">IN FLIGHT", ">WAITING", ">OLDEST", ">LAG")
	for i := range info.Partitions {
		p := &info.Partitions[i]
		t.add(strconv.Itoa(p.Partition), formatNumber(p.Unfinished), formatNumber(p.InFlight), formatNumber(p.WaitingForTime+p.WaitingForKey),
			info.formatAge(p.OldestUnfinished), formatNumber(p.Lag))
	}
	t.add("all", formatNumber(info.Unfinished), formatNumber(info.InFlight), formatNumber(info.WaitingForTime+info.WaitingForKey),
		info.formatAge(info.OldestUnfinished), formatNumber(info.Lag))
	return errors.Join(a.printTable(t), a.printText("%s", describeUnfinished(&info.GroupInfo)), a.printCurrentFindings(*info))
}
