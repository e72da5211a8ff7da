package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
)

func (a *app) newGroupCommand() *cobra.Command {
	return newParentCommand("group", "Create, change, list, describe, pause, move and delete groups",
		a.newGroupCreateCommand(), a.newGroupSetCommand(), a.addWatch(a.addSample(a.newGroupListCommand())), a.addWatch(a.newGroupInfoCommand()),
		a.newGroupPauseCommand(), a.newGroupResumeCommand(), a.newGroupSeekCommand(), a.newGroupDeleteCommand())
}

const groupCreateHelp = `Creates a group: a reader of the stream that remembers which events it has
finished. Groups do not affect each other. If the group already exists, the
command changes its settings, as "rheo group set" does.

` + groupSettingsHelp + "\n\n" + positionHelp

const groupSetHelp = `Changes the settings of an existing group. Settings that you omit stay as they
are, but --type, --key and --where together replace the whole filter. Handlers
then receive every event that the new filter selects, even if their program asks
for fewer. Running consumers pick up the change within two minutes.

If a new filter would skip events that are waiting, the command asks first on a
terminal; in a script it only warns. To remove the filter, replace it with one
that every event meets: ` + noFilter + `.

A new --ordering applies to the events that consumers fetch from now on.
Switching to --ordering key or --ordering partition also removes any
--max-per-key limit, because the group then handles one event per key at a time.
To add that limit to a group that has delivered in order, pass --ordering none.

` + groupSettingsHelp + "\n\n" + revisionHelp

const groupSettingsHelp = `A new group handles the events of each key in order. If a key stands for a
tenant whose events may run in parallel, pass --ordering none or --max-per-key.

With --type, --key and --where, the group gets only events that match all of
them. Skipping the others costs next to nothing. "rheo query --help" explains
conditions.

If a handler fails, the event is redelivered after the retry delay, which
doubles each time. After --max-attempts it becomes a dead letter, and in an
ordered group the later events continue without it. With --strict-order, they
wait until it succeeds or you run "rheo give-up --id", even if it was rejected.
To turn --strict-order off again, set --max-attempts to a number.

--rate and --rate-per-key count retries, too. Under a rate or --max-concurrent,
keys take turns. A change takes effect within seconds, and "none" removes a
limit.`

func (a *app) newGroupCreateCommand() *cobra.Command {
	var config rheo.GroupConfig
	var ordering string
	var confirmed bool
	cmd := a.newCommand("create STREAM GROUP [flags]", "Create a group", cobra.ExactArgs(2),
		func(ctx context.Context, args []string) error {
			config.Ordering = rheo.Ordering(ordering)
			return a.withStore(ctx, func(c *connection) error {
				return a.ensureGroup(ctx, c.Stream(args[0]), args[1], &config, createMissing, confirmed)
			})
		})
	cmd.Long = groupCreateHelp
	cmd.Flags().Var(positionFlag{&config.Start}, "start", "where the group starts (default beginning)")
	addGroupSettings(cmd, &config, &ordering)
	addConfirm(cmd, &confirmed)
	return cmd
}

func (a *app) newGroupSetCommand() *cobra.Command {
	var config rheo.GroupConfig
	var ordering string
	var confirmed bool
	cmd := a.newCommand("set STREAM GROUP [flags]", "Change the settings of a group", cobra.ExactArgs(2),
		func(ctx context.Context, args []string) error {
			config.Ordering = rheo.Ordering(ordering)
			return a.withStore(ctx, func(c *connection) error {
				return a.ensureGroup(ctx, c.Stream(args[0]), args[1], &config, refuseMissing, confirmed)
			})
		})
	cmd.Long = groupSetHelp
	cmd.Example = `  rheo group set orders billing --max-attempts 50
  rheo group set orders billing ` + noFilter
	addGroupSettings(cmd, &config, &ordering)
	addConfirm(cmd, &confirmed)
	return a.asSetCommand(cmd)
}

// addGroupSettings adds the flags for the settings that can change after a group is created.
func addGroupSettings(cmd *cobra.Command, config *rheo.GroupConfig, ordering *string) {
	const (
		mostAttempts = 1_000_000
		mostAtOnce   = 10_000
	)
	addChoice(cmd, ordering, "ordering", []string{string(rheo.OrderingKey), string(rheo.OrderingPartition), string(rheo.OrderingNone)},
		"handle the events of each key or each partition in order, one at a time (default key)")
	cmd.Flags().BoolVar(&config.StrictOrder, "strict-order", false, "retry a failed event forever, so that it blocks its key or partition")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if cmd.Flags().Changed("strict-order") && !config.StrictOrder {
			return usagef("to turn --strict-order off, set a limit instead, such as --max-attempts 25")
		}
		return nil
	}
	cmd.Flags().Var(limitFlag{intFlag{&config.MaxPerKey, 1, mostAtOnce}, func() { config.MaxPerKey = -1 }}, "max-per-key",
		"handle at most this many events per key at the same time, in any order (default no limit)")
	cmd.Flags().Var(limitFlag{intFlag{&config.MaxConcurrent, 1, mostAtOnce}, func() { config.MaxConcurrent = -1 }}, "max-concurrent",
		"run at most this many handlers at the same time across all processes (default no limit)")
	cmd.Flags().Var(rateFlag{&config.Rate}, "rate", "rate limit across all processes, such as 10/s (default no limit)")
	cmd.Flags().Var(rateFlag{&config.RatePerKey}, "rate-per-key", "rate limit per key, such as 100/m (default no limit)")
	cmd.Flags().Var(limitFlag{intFlag{&config.MaxAttempts, 1, mostAttempts}, func() { config.MaxAttempts = -1 }}, "max-attempts",
		"dead-letter an event after this many attempts (default 25)")
	cmd.Flags().StringArrayVar(&config.Filter.Types, "type", nil, "deliver only events of this `TYPE`; can be repeated")
	cmd.Flags().StringArrayVar(&config.Filter.Keys, "key", nil, "deliver only events with this `KEY`; can be repeated")
	cmd.Flags().Var(whereFlag{&config.Filter.Where}, "where", "deliver only events that meet this condition")
	addDelay(cmd, &config.MinRetryDelay, "min-retry-delay", "the delay before the first retry (default 1s)")
	addDelay(cmd, &config.MaxRetryDelay, "max-retry-delay", "the maximum delay between retries (default 1h)")
}

func (a *app) ensureGroup(
	ctx context.Context, stream *rheo.Stream, name string, config *rheo.GroupConfig, ifMissing whenMissing, confirmed bool,
) error {
	before, err := stream.Group(name).Info(ctx)
	if err != nil && ifMissing == refuseMissing {
		return err
	}
	existed := err == nil
	ordering := cmp.Or(config.Ordering, before.Config.Ordering, rheo.OrderingKey)
	if config.StrictOrder && ordering == rheo.OrderingNone {
		return usagef("--strict-order needs --ordering key or --ordering partition")
	}
	if config.StrictOrder && config.MaxAttempts > 0 {
		return usagef("--strict-order retries forever, so leave out --max-attempts")
	}
	if existed && !confirmed && a.canAsk {
		if err := a.confirmFilter(ctx, stream.Group(name), &before, &config.Filter); err != nil {
			return err
		}
	}
	if existed && config.Ordering != "" {
		if err := changeOrdering(ctx, stream, &before, config); err != nil {
			return err
		}
	}
	if config.StrictOrder {
		config.Ordering = ordering
	}
	group, err := stream.EnsureGroup(ctx, name, config)
	if errors.Is(err, rheo.ErrConflict) {
		return withAdvice(err, "Leave out --max-per-key, or add --ordering none.")
	}
	if err != nil {
		return err
	}
	info, err := group.Info(ctx)
	if err != nil {
		return err
	}
	text := "created group %s of stream %s: %s unfinished"
	switch {
	case existed && !reflect.DeepEqual(before.Config, info.Config):
		text = "changed group %s of stream %s: %s unfinished"
		defer a.noteRevision(info.Config.Revision)
	case ifMissing == refuseMissing:
		text = "group %s of stream %s already has these settings: %s unfinished"
	case existed:
		text = "group %s of stream %s already exists: %s unfinished"
	}
	return a.printResult(info, text, name, stream.Name(), countOf(info.Unfinished, "event"))
}

// changeOrdering sets an existing group's ordering to config.Ordering. It checks MaxPerKey and the filter first, so
// that an invalid command isn't half applied.
func changeOrdering(ctx context.Context, stream *rheo.Stream, before *rheo.GroupInfo, config *rheo.GroupConfig) error {
	if config.MaxPerKey > 0 && config.Ordering != rheo.OrderingNone {
		return nil // EnsureGroup will report the conflict
	}
	if _, err := config.Filter.Predicates(); err != nil {
		return err
	}
	// Set the ordering even if it looks unchanged, because an earlier attempt may have been interrupted.
	return stream.Group(before.Name).SetOrdering(ctx, config.Ordering)
}

func (a *app) newGroupListCommand() *cobra.Command {
	return a.newCommand("list STREAM", "List the groups of a stream", cobra.ExactArgs(1), func(ctx context.Context, args []string) error {
		return a.withStore(ctx, func(c *connection) error {
			groups, err := a.diagnoseGroups(ctx, c.Client, func() ([]rheo.GroupInfo, error) { return c.Stream(args[0]).Groups(ctx) })
			if err != nil {
				return err
			}
			if a.json {
				return printEach(a.stdout, groups)
			}
			t := newTable("GROUP", ">UNFINISHED", ">IN FLIGHT", ">WAITING", ">DEAD LETTERS", "CREATED")
			for i := range groups {
				g := &groups[i]
				t.add(g.Name, formatNumber(g.Unfinished), formatNumber(g.InFlight), formatNumber(g.WaitingForTime+g.WaitingForKey), formatNumber(g.DeadLetters),
					formatTime(g.CreatedAt))
			}
			return errors.Join(a.printTable(t), a.printCurrentFindings(groups...))
		})
	})
}

const groupInfoHelp = `Describes a group: whether it is keeping up, what is wrong and what to do, its
settings, and what its events are waiting for. Each unfinished event is in one
of these states:

  not reached            no consumer has fetched this far yet
  ready                  it only needs a consumer, such as a retry that is due
  in flight              a consumer has leased it
  waiting for a time     its retry is not due, or a handler has deferred it
  waiting for their key  behind another event of its key or ordered partition,
                         or because the key is paused or at its limit

"about" marks a count that is an estimate.

` + sampleHelp

func (a *app) newGroupInfoCommand() *cobra.Command {
	cmd := a.newCommand("info STREAM GROUP", "Describe a group", cobra.ExactArgs(2), func(ctx context.Context, args []string) error {
		return a.withStore(ctx, func(c *connection) error {
			group := c.Stream(args[0]).Group(args[1])
			diagnosed, err := a.diagnoseGroup(ctx, group)
			if err != nil {
				return err
			}
			info := &diagnosed.GroupInfo
			if a.json {
				return a.writeGroupJSON(ctx, c, []rheo.GroupInfo{*info}, &diagnosed.Diagnosis)
			}
			return errors.Join(
				a.printVerdict(diagnosed),
				a.printFindings(sortFindings(*diagnosed)),
				a.printSkipped(ctx, group, info),
				a.describeGroup(diagnosed),
				a.printProcesses(info),
				a.printLimits(ctx, c, info),
				a.printHolds(ctx, group, info, diagnosed.Diagnosis.MayGiveUp),
				a.printWaiting(ctx, group, info, readWaiting(ctx, group, info)),
			)
		})
	})
	cmd.Long = groupInfoHelp
	return a.addSample(cmd)
}

func describeAttempts(most int) string {
	if most < 0 {
		return "any number of attempts"
	}
	return "at most " + countOf(most, "attempt") + ", then a dead letter"
}

func (a *app) printVerdict(g *diagnosedGroup) error {
	return a.printText("group %s of stream %s, created %s\n%s\n%s; %s", g.Name, g.Stream, formatTime(g.CreatedAt),
		formatText(g.Diagnosis.VerdictText), describeUnfinished(&g.GroupInfo), countOf(g.DeadLetters, "dead letter"))
}

func (a *app) describeGroup(g *diagnosedGroup) error {
	if err := a.printText("\n%s; retries after %s to %s; ordering %s", describeAttempts(g.Config.MaxAttempts),
		formatDuration(g.Config.MinRetryDelay), formatDuration(g.Config.MaxRetryDelay), g.Config.Ordering,
	); err != nil {
		return err
	}
	if g.Config.StrictOrder {
		if err := a.printText("strict order: a failed or rejected event blocks its %s", g.Config.Ordering); err != nil {
			return err
		}
	}
	if err := a.printRates(&g.Config); err != nil {
		return err
	}
	if filter := string(rheo.JSON(g.Config.Filter)); filter != "{}" {
		if err := a.printText("gets only events that meet %s", filter); err != nil {
			return err
		}
	}
	if err := a.printLastChange(g.Config.Revision, g.LastChange); err != nil {
		return err
	}
	t := newTable(">PARTITION", ">UNFINISHED", ">LAG", ">FRONTIER", ">LAST", ">OLDEST")
	for i := range g.Partitions {
		p := &g.Partitions[i]
		t.add(strconv.Itoa(p.Partition), formatNumber(p.Unfinished),
			formatNumber(p.Lag), formatNumber(p.Frontier), formatNumber(p.Last), g.formatAge(p.OldestUnfinished))
	}
	return a.printTable(t)
}

const seekHelp = `Moves a group to a position. Events after it are delivered, even if the group
has finished them before. Events before it are not, so "end" skips all
unfinished events, and "beginning" starts over.

Consumers lose their leases on the group's in-flight events. Dead letters after
the position are removed, because their events are delivered again. To redeliver
only some events, use "rheo replay". Jobs that have succeeded or were cancelled
do not run again; use "rheo jobs retry" for those.

To rebuild a table, pause the group and seek before you empty the table, because
the question tells you if retention has removed events that you would need.

` + positionHelp

func (a *app) newGroupSeekCommand() *cobra.Command {
	var confirmed bool
	cmd := a.newCommand("seek STREAM GROUP POSITION [flags]", "Move a group to another position", cobra.ExactArgs(3),
		func(ctx context.Context, args []string) error {
			position, err := parsePosition(args[2])
			if err != nil {
				return usagef("the position %q %v", args[2], err)
			}
			return a.withStore(ctx, func(c *connection) error {
				group := c.Stream(args[0]).Group(args[1])
				if err := a.confirmSeek(ctx, group, position, confirmed); err != nil {
					return err
				}
				if err := group.Seek(ctx, position); err != nil {
					return err
				}
				info, err := group.Info(ctx)
				if err != nil {
					return err
				}
				if info.Unfinished > 0 {
					defer a.notePauses(ctx, group, reasons.ReadPauses(ctx, group, &info))
				}
				return a.printResult(info, "moved group %s of stream %s: %s unfinished", args[1], args[0], countOf(info.Unfinished, "event"))
			})
		})
	cmd.Long = seekHelp
	cmd.Example = `  rheo group seek quakes alarms 24h --confirm`
	addConfirm(cmd, &confirmed)
	return a.refuseEmptyFlags(cmd)
}

// confirmSeek warns about what a seek will skip, discard or be unable to redeliver, and asks for confirmation unless
// --confirm was given.
func (a *app) confirmSeek(ctx context.Context, group *rheo.Group, position rheo.Position, confirmed bool) error {
	info, err := group.Info(ctx)
	if err != nil && !errors.Is(err, rheo.ErrRefused) { // a seek can repair a group whose progress is unreadable
		return err
	}
	a.noteRemovedAfter(ctx, group.Stream(), position)
	if position != rheo.End && runsJobs(ctx, group) {
		a.printNote(finishedJobsRule)
	}
	if confirmed {
		return nil
	}
	after, err := group.Stream().ResolvePosition(ctx, position)
	if err != nil {
		return err
	}
	var skips, redelivers bool
	for i := range min(len(after), len(info.Partitions)) {
		p := &info.Partitions[i]
		skips = skips || p.Unfinished > 0 && after[i] > p.Frontier
		redelivers = redelivers || after[i] < p.Last
	}
	if skips {
		a.printNote("The group has %s, and will skip any that come before the position.", countOf(info.Unfinished, "unfinished event"))
	}
	if redelivers && info.DeadLetters > 0 {
		a.printNote("The group has %s. Any that come after the position are redelivered, and their reasons are lost.",
			countOf(info.DeadLetters, "dead letter"))
	}
	return a.confirm(ctx, fmt.Sprintf("after this, group %s gets all events after the position again, and none before it", group.Name()))
}

func (a *app) newGroupDeleteCommand() *cobra.Command {
	var confirmed bool
	cmd := a.newCommand("delete STREAM GROUP [--confirm]", "Delete a group", cobra.ExactArgs(2),
		func(ctx context.Context, args []string) error {
			return a.withStore(ctx, func(c *connection) error {
				group := c.Stream(args[0]).Group(args[1])
				info, err := group.Info(ctx)
				if err != nil {
					return err
				}
				a.noteConsumers(info)
				a.logLevel = slog.LevelError // the library would log the same warning
				if !confirmed {
					warning := fmt.Sprintf("this deletes group %s, with %s unfinished and %s", args[1],
						countOf(info.Unfinished, "event"), countOf(info.DeadLetters, "dead letter"))
					if err := a.confirm(ctx, warning); err != nil {
						return err
					}
				}
				if err := group.Delete(ctx); err != nil {
					return err
				}
				return a.printResult(map[string]any{"stream": args[0], "deleted": args[1]}, "deleted group %s of stream %s", args[1], args[0])
			})
		})
	cmd.Long = "Deletes a group. The stream's events and its other groups are not affected.\nThe group's consumers stop with an error and may recreate it when they restart,\nso first deploy a version that does not use the group."
	addConfirm(cmd, &confirmed)
	return a.refuseEmptyFlags(cmd)
}
