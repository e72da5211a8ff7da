package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
)

const pauseHelp = `Stops the delivery of events to a group, in all processes. Consumers keep
running, and finish the events that they have already. New events wait in the
stream until the time is over, or until you run "rheo group resume".`

func (a *app) newGroupPauseCommand() *cobra.Command {
	var reason string
	var length time.Duration
	cmd := a.newCommand("pause STREAM GROUP [flags]", "Stop the delivery of events to a group", cobra.ExactArgs(2),
		func(ctx context.Context, args []string) error {
			var until time.Time
			if length > 0 {
				until = time.Now().Add(length)
			}
			return a.changePause(ctx, args, func(g *rheo.Group) error { return g.Pause(ctx, reason, until) })
		})
	cmd.Long = pauseHelp
	cmd.Example = `  rheo group pause orders billing --reason 'the bank is down' --for 2h`
	cmd.Flags().StringVar(&reason, "reason", "no reason given", "a `TEXT` for people who look at the group")
	cmd.Flags().Var(durationFlag{&length, time.Second, maxAge}, "for", "end the pause after this time (default never)")
	return cmd
}

func (a *app) newGroupResumeCommand() *cobra.Command {
	return a.newCommand("resume STREAM GROUP", "End the pause of a group", cobra.ExactArgs(2), func(ctx context.Context, args []string) error {
		return a.changePause(ctx, args, func(g *rheo.Group) error { return g.Resume(ctx) })
	})
}

// changePause pauses or resumes the group that args names, and prints its new state.
func (a *app) changePause(ctx context.Context, args []string, change func(*rheo.Group) error) error {
	return a.withStore(ctx, func(c *connection) error {
		group := c.Stream(args[0]).Group(args[1])
		if err := change(group); err != nil {
			return err
		}
		info, err := group.Info(ctx)
		if err != nil {
			return err
		}
		return a.printResult(info, "%s\n%s unfinished, %s of them in flight",
			describePause(&info), countOf(info.Unfinished, "event"), formatNumber(info.InFlight))
	})
}

// printPauses prints a line for each of the groups that is paused.
func (a *app) printPauses(groups ...rheo.GroupInfo) error {
	for i := range groups {
		if groups[i].Paused == "" {
			continue
		}
		if err := a.printText("%s", describePause(&groups[i])); err != nil {
			return err
		}
	}
	return nil
}

func describePause(g *rheo.GroupInfo) string {
	group := fmt.Sprintf("group %s of stream %s", g.Name, g.Stream)
	switch {
	case g.Paused == "":
		return group + " is not paused"
	case g.PausedUntil.IsZero():
		return fmt.Sprintf("%s is paused: %q", group, g.Paused)
	}
	return fmt.Sprintf("%s is paused until %s: %q", group, formatTime(g.PausedUntil), g.Paused)
}
