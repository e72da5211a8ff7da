package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

func (a *app) newStreamCommand() *cobra.Command {
	return newParentCommand("stream", "Create, change, list, describe and delete streams",
		a.newStreamCreateCommand(), a.newStreamSetCommand(), a.addWatch(a.newStreamListCommand()), a.addWatch(a.newStreamInfoCommand()),
		a.newStreamDeleteCommand())
}

const limitsHelp = `--max-age and --max-events remove old events in small steps while consumers run.
Events that a group has not finished stay, unless the group has had no consumer
for longer than --abandoned-after. To remove a limit, set it to none.`

func (a *app) newStreamCreateCommand() *cobra.Command {
	var config rheo.StreamConfig
	cmd := a.newCommand("create STREAM [flags]", "Create a stream", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			return a.withStoreFor(ctx, creating, func(c *connection) error { return a.ensureStream(ctx, c, args[0], &config, createMissing) })
		})
	cmd.Long = `Creates a stream, and the store if it does not exist. If the stream already
exists, the command changes its limits, as "rheo stream set" does.

Events with the same key are in the same partition. A group with --ordering
partition handles one event of each partition at a time, so it needs several.
Other groups do not. The number of partitions cannot be changed later.

With --index-keys, a query by key reads only the events of that key. Appends
become slower. You cannot add the index later.

` + limitsHelp
	cmd.Example = `  rheo stream create orders --partitions 16 --max-age 30d`
	addInt(cmd, &config.Partitions, "partitions", 0, 1, store.MaxPartitions, "how many partitions (default 1)")
	cmd.Flags().BoolVar(&config.IndexKeys, "index-keys", false, "keep an index by key")
	addLimits(cmd, &config)
	return cmd
}

func addLimits(cmd *cobra.Command, config *rheo.StreamConfig) {
	addAge(cmd, &config.MaxAge, time.Second, "max-age", "keep events for this long, such as 12h or 30d (default: forever)")
	addCount(cmd, &config.MaxEvents, "max-events", "keep this many events (default: all)")
	addAge(cmd, &config.AbandonedAfter, 10*time.Minute, "abandoned-after", "ignore groups without a consumer for this long (default: never)")
}

func (a *app) newStreamSetCommand() *cobra.Command {
	var config rheo.StreamConfig
	cmd := a.newCommand("set STREAM [flags]", "Change the limits of a stream", cobra.ExactArgs(1), func(ctx context.Context, args []string) error {
		return a.withStore(ctx, func(c *connection) error { return a.setLimits(ctx, c, args[0], &config) })
	})
	cmd.Long = `Changes the limits of an existing stream. Limits that you omit stay as
they are. The name of a job queue covers each priority that has not been given
that limit by its own name, such as mail:high. The normal priority always has
the queue's limits, so mail:normal makes the others keep their present ones.

` + limitsHelp + "\n\n" + revisionHelp
	cmd.Example = `  rheo stream set orders --max-age 30d
  rheo stream set orders --max-events none`
	addLimits(cmd, &config)
	return a.asSetCommand(cmd)
}

func (a *app) ensureStream(ctx context.Context, c *connection, name string, config *rheo.StreamConfig, ifMissing whenMissing) error {
	before, err := c.Stream(name).Info(ctx)
	if err != nil && ifMissing == refuseMissing {
		return err
	}
	existed := err == nil
	stream, err := c.EnsureStream(ctx, name, config)
	if errors.Is(err, rheo.ErrConflict) {
		flag := "--partitions"
		if config.Partitions == 0 || config.Partitions == before.Config.Partitions {
			flag = "--index-keys"
		}
		return withAdvice(err, "Choose another name, or leave out %s to use the stream as it is.", flag)
	}
	if err != nil {
		return err
	}
	info, err := stream.Info(ctx)
	if err != nil {
		return err
	}
	text := "created stream %s with %s"
	switch {
	case existed && before.Config != info.Config:
		text = "changed the limits of stream %s with %s"
		defer a.noteStreamRevision(info.Config.Revision)
	case ifMissing == refuseMissing:
		text = "stream %s with %s already has these limits"
	case existed:
		text = "stream %s already exists, with %s"
	}
	return a.printResult(info, text, name, countOf(info.Config.Partitions, "partition"))
}

func (a *app) newStreamListCommand() *cobra.Command {
	return a.newCommand("list", "List the streams", cobra.NoArgs, func(ctx context.Context, _ []string) error {
		return a.withStore(ctx, func(c *connection) error {
			streams, err := c.Streams(ctx)
			if err != nil {
				return err
			}
			if a.json {
				return printEach(a.stdout, streams)
			}
			t := newTable("STREAM", ">PARTITIONS", ">EVENTS", "CREATED")
			for i := range streams {
				s := &streams[i]
				t.add(s.Name, strconv.Itoa(s.Config.Partitions), formatNumber(s.Events), formatTime(s.CreatedAt))
			}
			return a.printTable(t)
		})
	})
}

func (a *app) newStreamInfoCommand() *cobra.Command {
	return a.newCommand("info STREAM", "Describe a stream", cobra.ExactArgs(1), func(ctx context.Context, args []string) error {
		return a.withStore(ctx, func(c *connection) error {
			info, err := c.Stream(args[0]).Info(ctx)
			if err != nil {
				return err
			}
			if err := a.printResult(info, "stream %s: %s in %s, created %s", info.Name, countOf(info.Events, "event"),
				countOf(info.Config.Partitions, "partition"), formatTime(info.CreatedAt)); err != nil || a.json {
				return err
			}
			if limits := describeLimits(&info.Config); limits != "" {
				if err := a.printText("%s", limits); err != nil {
					return err
				}
			}
			if info.Config.IndexKeys {
				if err := a.printText("has an index by key"); err != nil {
					return err
				}
			}
			for _, table := range info.JobTables {
				if err := a.printText("has jobs in the table %s, which group %s runs", table.Name, table.Group); err != nil {
					return err
				}
			}
			if err := a.printLastChange(info.Config.Revision, info.LastChange); err != nil {
				return err
			}
			if info.Kept > 0 {
				if err := a.printText("also has %s outside the log, waiting or dead-lettered", countOf(info.Kept, "older event")); err != nil {
					return err
				}
			}
			a.noteOverdue(ctx, c.Stream(args[0]), &info)
			if n := countScheduled(ctx, c.Stream(args[0])); n > 0 {
				a.suggest(countOf(n, "scheduled event")+" not included", "scheduled", args)
			}
			t := newTable(">PARTITION", ">FIRST SEQUENCE", ">LAST SEQUENCE")
			for partition, last := range info.Last {
				t.add(strconv.Itoa(partition), formatNumber(info.First[partition]), formatNumber(last))
			}
			return a.printTable(t)
		})
	})
}

// describeLimits describes the retention policy, or returns "" if events are kept forever.
func describeLimits(c *rheo.StreamConfig) string {
	var limits []string
	if c.MaxEvents > 0 {
		limits = append(limits, countOf(c.MaxEvents, "event"))
	}
	if c.MaxAge > 0 {
		limits = append(limits, "events for "+formatDuration(c.MaxAge))
	}
	if len(limits) == 0 {
		return ""
	}
	text := "keeps " + strings.Join(limits, ", and ")
	if c.AbandonedAfter > 0 {
		text += "; ignores groups that had no consumer for " + formatDuration(c.AbandonedAfter)
	}
	return text
}

// noteOverdue tells the user which group is blocking retention.
func (a *app) noteOverdue(ctx context.Context, stream *rheo.Stream, info *rheo.StreamInfo) {
	if info.Overdue == 0 {
		return
	}
	group, err := stream.Group(info.HeldBy).Info(ctx)
	if err == nil && isHeldByWaiting(info, &group) {
		a.printNote("too old, but in the log because over a tenth of them wait in group %s: %s", info.HeldBy, countOf(info.Overdue, "event"))
		return
	}
	a.printNote("too old, but kept because group %s has not finished them: %s", info.HeldBy, countOf(info.Overdue, "event"))
}

// isHeldByWaiting reports whether a group blocks retention with old events that it has read but not finished, as
// opposed to events that it has not read yet.
func isHeldByWaiting(stream *rheo.StreamInfo, group *rheo.GroupInfo) bool {
	return group.Retrying > 0 && group.NotReached < stream.Overdue
}

func (a *app) newStreamDeleteCommand() *cobra.Command {
	var confirmed bool
	cmd := a.newCommand("delete STREAM [--confirm]", "Delete a stream with its events, groups and jobs", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			return a.withStore(ctx, func(c *connection) error {
				stream := c.Stream(args[0])
				info, err := stream.Info(ctx)
				if err != nil {
					return err
				}
				groups, err := stream.Groups(ctx)
				if err != nil {
					return err
				}
				if err := checkNoClasses(ctx, stream, &info); err != nil {
					return err
				}
				a.noteConsumers(groups...)
				a.logLevel = slog.LevelError // the library would log the same warning
				if !confirmed {
					a.noteUnfinished(groups)
					events := countOf(info.Events, "event")
					if n := countScheduled(ctx, stream); n > 0 {
						events += ", " + countOf(n, "scheduled event")
					}
					if len(info.JobTables) > 0 {
						events += ", the records of its jobs"
					}
					warning := fmt.Sprintf("this deletes stream %s with %s and %s for good", args[0], events, countOf(len(groups), "group"))
					if err := a.confirm(ctx, warning); err != nil {
						return err
					}
				}
				bar := a.showProgress("deleting", 0, nil)
				err = stream.Delete(ctx)
				bar.stop()
				if err != nil {
					return err
				}
				contents := countOf(info.Events, "event")
				if len(info.JobTables) > 0 {
					contents += " and the records of its jobs"
				}
				return a.printResult(map[string]any{"deleted": args[0], "events": info.Events}, "deleted stream %s with %s", args[0], contents)
			})
		})
	addConfirm(cmd, &confirmed)
	return a.refuseEmptyFlags(cmd)
}
