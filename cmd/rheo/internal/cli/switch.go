package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/pgstore"
)

const switchOverview = `Changes how a database stores its data. You need this command after you have
upgraded from an older release of Rheo, or before you roll back to one.
PostgreSQL and MySQL switch between rows and ledgers, and MongoDB between staged
and direct. Running processes need no restart.`

const switchHelp = `Changes how groups store their progress in PostgreSQL or MySQL. You need this
command only for a database that an older release of Rheo created, or before you
roll back to such a release. There are two layouts:

  rows      the layout of a new database, in which processes work in parallel
  ledgers   one shared row per partition, which is much slower when many
            processes compete for it (on MySQL, only for transactional handlers)

Switch to rows once no process of the older release consumes the groups, and
back to ledgers before you roll back. Without STREAM and GROUP, the command
switches all groups, and also sets the layout for new ones.

Consumers need no restart. On MySQL they keep their leases, and the first switch
of an older database needs the ALTER privilege.

On PostgreSQL, each group pauses: for a moment, or for a few seconds if 100,000
events are waiting. Its in-flight events are redelivered without using up an
attempt. With ordering or a concurrency limit, a slow handler keeps the group
paused until its lease would have expired.

If the command fails or is killed, the groups resume automatically. Run it again
to switch the remaining groups.`

func (a *app) newSwitchCommand() *cobra.Command {
	cmd := newParentCommand("switch", "Change how an upgraded database stores its data",
		a.newSwitchToCommand(pgstore.Rows, "Use the faster row layout, after an upgrade"),
		a.newSwitchToCommand(pgstore.Ledgers, "Return to the older ledger layout, before a rollback"),
		a.newSwitchStagingCommand(staged, "On MongoDB, stop transactions from conflicting, after an upgrade"),
		a.newSwitchStagingCommand(direct, "On MongoDB, stop staging events, before a rollback"))
	cmd.Long = switchOverview
	return cmd
}

func (a *app) newSwitchToCommand(layout pgstore.Layout, short string) *cobra.Command {
	cmd := a.newCommand(string(layout)+" [STREAM GROUP]", short, cobra.MaximumNArgs(2), func(ctx context.Context, args []string) error {
		var groups []store.GroupName
		switch len(args) {
		case 1:
			return usagef("name a stream and a group, or neither of them to switch all groups")
		case 2:
			groups = []store.GroupName{{Stream: args[0], Group: args[1]}}
		}
		return a.withStore(ctx, func(c *connection) error { return a.switchGroups(ctx, c, layout, groups) })
	})
	cmd.Long = switchHelp
	return cmd
}

// switchedGroup is a line of the --json output.
type switchedGroup struct {
	Stream string         `json:"stream"`
	Group  string         `json:"group"`
	Layout pgstore.Layout `json:"layout"`
}

func (a *app) switchGroups(ctx context.Context, c *connection, to pgstore.Layout, groups []store.GroupName) error {
	var switched []store.GroupName
	var failure error
	switch s := c.store.(type) {
	case *pgstore.Store:
		switched, failure = s.Switch(ctx, to, groups...)
	case *mysqlstore.Store:
		switched, failure = s.Switch(ctx, mysqlstore.Layout(to), groups...)
	case *mongostore.Store:
		return usagef("only PostgreSQL and MySQL have rows and ledgers; on MongoDB, use rheo switch staged or rheo switch direct")
	default:
		return usagef("only PostgreSQL and MySQL have rows and ledgers; this store needs no switch")
	}
	for _, name := range switched {
		err := a.printResult(switchedGroup{name.Stream, name.Group, to}, "switched group %s of stream %s to %s", name.Group, name.Stream, to)
		if err != nil {
			return errors.Join(failure, err)
		}
	}
	switch {
	case failure != nil || a.json:
		return failure
	case len(groups) == 0:
		return a.printText("all groups use %s, and new ones will", to)
	case len(switched) == 0:
		return a.printText("group %s of stream %s already uses %s", groups[0].Group, groups[0].Stream, to)
	}
	return nil
}
