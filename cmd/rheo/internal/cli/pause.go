package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
)

const pauseHelp = `Stops the delivery of events to a group, in all processes. Consumers keep
running, and finish the events that they already have. New events wait in the
stream until the pause expires or until you run "rheo group resume".

With --key, only the events with that key wait, and the others continue. With
partition ordering, the events behind them wait, too. Keys are matched
literally: there are no wildcards or prefixes.`

func (a *app) newGroupPauseCommand() *cobra.Command {
	var reason string
	var keys []string
	var length time.Duration
	cmd := a.newCommand("pause STREAM GROUP [flags]", "Pause delivery to a group, or for one key", cobra.ExactArgs(2),
		func(ctx context.Context, args []string) error {
			var until time.Time
			if length > 0 {
				until = time.Now().Add(length)
			}
			if len(keys) == 0 {
				return a.changePause(ctx, args, func(g *rheo.Group) error { return g.Pause(ctx, reason, until) })
			}
			return a.changeKeys(ctx, args, keys, describePauseEnd(reason, until), func(g *rheo.Group, key string) error {
				return g.PauseKey(ctx, key, reason, until)
			})
		})
	cmd.Long = pauseHelp
	cmd.Example = `  rheo group pause orders billing --reason 'the bank is down' --for 2h
  rheo group pause orders billing --key acme --reason 'has not paid'`
	cmd.Flags().StringVar(&reason, "reason", "no reason given", "`TEXT` that tells others the reason for the pause")
	cmd.Flags().Var(durationFlag{&length, time.Second, maxAge}, "for", "end the pause after this time (default never)")
	cmd.Flags().StringArrayVar(&keys, "key", nil, "pause only this `KEY`; you can repeat it")
	return a.refuseEmptyFlags(cmd)
}

const resumeHelp = `Resumes a paused group, and lifts any throttle that a handler has put on the
whole group. Paused keys stay paused. With --key, it does the same for that key.`

func (a *app) newGroupResumeCommand() *cobra.Command {
	var keys []string
	cmd := a.newCommand("resume STREAM GROUP [flags]", "Resume delivery to a group, or for one key", cobra.ExactArgs(2),
		func(ctx context.Context, args []string) error {
			if len(keys) == 0 {
				return a.changePause(ctx, args, func(g *rheo.Group) error { return g.Resume(ctx) })
			}
			return a.changeKeys(ctx, args, keys, "is not paused", func(g *rheo.Group, key string) error { return g.ResumeKey(ctx, key) })
		})
	cmd.Long = resumeHelp
	cmd.Flags().StringArrayVar(&keys, "key", nil, "resume only this `KEY`; you can repeat it")
	return a.refuseEmptyFlags(cmd)
}

// changeKeys pauses or resumes keys of the group named in args. state describes the result, as in "is not paused".
func (a *app) changeKeys(ctx context.Context, args, keys []string, state string, change func(g *rheo.Group, key string) error) error {
	return a.withStore(ctx, func(c *connection) error {
		group := c.Stream(args[0]).Group(args[1])
		a.notePatterns(keys)
		for _, key := range keys {
			if key != strings.TrimSpace(key) {
				a.printNote("The key %q begins or ends with a space, so this does not affect the key %q.", key, strings.TrimSpace(key))
			}
			err := change(group, key)
			if err == nil && !a.json {
				err = a.printText("key %q of group %s of stream %s %s", key, args[1], args[0], state)
			}
			if err != nil {
				return err
			}
		}
		info, err := group.Info(ctx)
		if err != nil {
			return err
		}
		if a.json {
			return a.writeGroupJSON(ctx, c, &info, nil)
		}
		if info.Paused == "" {
			return nil
		}
		return a.printText("%s", describePause(&info))
	})
}

// notePatterns warns about keys that look like wildcard patterns. They are valid keys, so we can't reject them.
func (a *app) notePatterns(keys []string) {
	for _, key := range keys {
		if strings.ContainsAny(key, "*?%[") || strings.HasSuffix(key, "/") {
			a.printNote("Keys are matched literally, without wildcards or prefixes, so this only affects events whose key is exactly %q. "+
				"Repeat --key to name several keys.", key)
		}
	}
}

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
		if info.Paused == "" { // resuming the group leaves its keys paused
			defer a.notePauses(group, reasons.ReadPauses(ctx, group, &info))
		}
		return a.printResult(info, "%s\n%s unfinished, %s of them in flight",
			describePause(&info), countOf(info.Unfinished, "event"), formatNumber(info.InFlight))
	})
}

func describePause(g *rheo.GroupInfo) string {
	group := fmt.Sprintf("group %s of stream %s", g.Name, g.Stream)
	if g.Paused == "" {
		return group + " is not paused"
	}
	return group + " " + describePauseEnd(g.Paused, g.PausedUntil)
}

func describePauseEnd(reason string, until time.Time) string {
	if until.IsZero() {
		return fmt.Sprintf("is paused: %q", reason)
	}
	return fmt.Sprintf("is paused until %s: %q", formatTime(until), reason)
}
