package cli

import (
	"context"
	"errors"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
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

The name of a job queue, such as mail, covers all its priorities. For one
priority, write mail:high, mail:normal or mail:low.

` + sampleHelp

func (a *app) newLagCommand() *cobra.Command {
	cmd := a.newCommand("lag [STREAM [GROUP]]", "Show each group's backlog", cobra.MaximumNArgs(2),
		func(ctx context.Context, args []string) error {
			return a.withStore(ctx, func(c *connection) error {
				if len(args) == 2 {
					return a.printGroupLag(ctx, c, args)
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
	streams, err := resolveStreams(ctx, c.Client, names[0])
	if err != nil {
		return nil, err
	}
	if len(streams) > 1 {
		return c.Groups(ctx, listStreamNames(streams)...)
	}
	return streams[0].Groups(ctx) // fails if the stream doesn't exist
}

func (a *app) printGroupLag(ctx context.Context, c *connection, args []string) error {
	groups, err := a.resolveGroups(ctx, c.Client, args, false)
	if err != nil {
		return err
	}
	diagnosed, err := a.diagnoseGroups(ctx, c.Client, func() ([]rheo.GroupInfo, error) { return groups.readInfos(ctx) })
	if err != nil {
		return err
	}
	total := sumDiagnosed(diagnosed)
	if a.json {
		return writeJSON(a.stdout, total)
	}
	t := newTable("PRIORITY", ">PARTITION", ">UNFINISHED", ">IN FLIGHT", ">WAITING", ">OLDEST", ">LAG")
	for i := range diagnosed {
		g := &diagnosed[i]
		for j := range g.Partitions {
			p := &g.Partitions[j]
			t.add(groups.namePriority(g.Stream), strconv.Itoa(p.Partition), formatNumber(p.Unfinished), formatNumber(p.InFlight),
				formatNumber(p.WaitingForTime+p.WaitingForKey), g.formatAge(p.OldestUnfinished), formatNumber(p.Lag))
		}
	}
	t.add("all", "all", formatNumber(total.Unfinished), formatNumber(total.InFlight), formatNumber(total.WaitingForTime+total.WaitingForKey),
		total.formatAge(total.OldestUnfinished), formatNumber(total.Lag))
	if len(groups) == 1 {
		t.dropFirstColumn()
	}
	return errors.Join(a.printTable(t), a.printText("%s", describeUnfinished(&total.GroupInfo)), a.printCurrentFindings(diagnosed...))
}

// sumDiagnosed is like sumGroups. The result has the worst verdict, and the findings of all groups.
func sumDiagnosed(groups []diagnosedGroup) diagnosedGroup {
	total := groups[0]
	var infos []rheo.GroupInfo
	keepsUp := true
	for i := range groups {
		infos = append(infos, groups[i].GroupInfo)
		report := &groups[i].Diagnosis
		keepsUp = keepsUp && report.KeepsUp
		if report.Verdict == diagnosis.Critical || total.Diagnosis.Verdict == "" && (report.Verdict != "" || !report.KeepsUp) {
			total.Diagnosis = *report
		}
	}
	total.groupTotal = sumGroups(infos)
	total.Diagnosis.KeepsUp = keepsUp
	total.Diagnosis.Findings = nil
	for _, f := range sortFindings(groups...) {
		total.Diagnosis.Findings = append(total.Diagnosis.Findings, f.Finding)
	}
	return total
}
