package cli

import (
	"context"
	"errors"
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
literally: there are no wildcards or prefixes.

` + queueHelp

func (a *app) newGroupPauseCommand() *cobra.Command {
	var reason string
	var keys []string
	var length time.Duration
	cmd := a.newGroupsCommand("pause", "Pause delivery to a group, or for one key", nil,
		func(ctx context.Context, c *connection, groups groupList) error {
			var until time.Time
			if length > 0 {
				until = time.Now().Add(length)
			}
			if len(keys) == 0 {
				return a.changePause(ctx, groups, func(_ int, g *rheo.Group) error { return a.replacePause(ctx, g, reason, until) })
			}
			return a.changeKeys(ctx, c, groups, keys, describePauseEnd(reason, until), func(g *rheo.Group, key string) error {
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
whole group. Paused keys stay paused. With --key, it does the same for that key.

` + queueHelp

func (a *app) newGroupResumeCommand() *cobra.Command {
	var keys []string
	cmd := a.newGroupsCommand("resume", "Resume delivery to a group, or for one key", nil,
		func(ctx context.Context, c *connection, groups groupList) error {
			if len(keys) == 0 {
				return a.changePause(ctx, groups, func(_ int, g *rheo.Group) error { return g.Resume(ctx) })
			}
			return a.changeKeys(ctx, c, groups, keys, "is not paused", func(g *rheo.Group, key string) error { return g.ResumeKey(ctx, key) })
		})
	cmd.Long = resumeHelp
	cmd.Flags().StringArrayVar(&keys, "key", nil, "resume only this `KEY`; you can repeat it")
	return a.refuseEmptyFlags(cmd)
}

// replacePause pauses a group, and warns if that makes an earlier pause end sooner.
func (a *app) replacePause(ctx context.Context, group *rheo.Group, reason string, until time.Time) error {
	if until.IsZero() {
		return group.Pause(ctx, reason, until)
	}
	before, err := group.Info(ctx)
	if err != nil {
		return err
	}
	if err := group.Pause(ctx, reason, until); err != nil {
		return err
	}
	if before.Paused != "" && (before.PausedUntil.IsZero() || before.PausedUntil.After(until)) {
		a.printNote("This replaces a longer pause of %s: %q", nameAlone(ctx, group)[0], before.Paused)
	}
	return nil
}

// changeKeys pauses or resumes keys. state describes the result, as in "is not paused".
func (a *app) changeKeys(
	ctx context.Context, c *connection, groups groupList, keys []string, state string, change func(g *rheo.Group, key string) error,
) error {
	a.notePatterns(keys)
	for _, key := range keys {
		if key != strings.TrimSpace(key) {
			a.printNote("The key %q begins or ends with a space, so this does not affect the key %q.", key, strings.TrimSpace(key))
		}
		err := groups.changeEach(func(_ int, g *rheo.Group) error {
			if err := change(g, key); err != nil || a.json {
				return err
			}
			return a.printText("key %q of group %s of stream %s %s", key, g.Name(), g.Stream().Name(), state)
		})
		if err != nil {
			return err
		}
	}
	infos, err := groups.readInfos(ctx)
	if err != nil {
		return err
	}
	if a.json {
		return a.writeGroupJSON(ctx, c, infos, nil)
	}
	for i := range infos {
		if infos[i].Paused != "" {
			err = errors.Join(err, a.printText("%s", describePause(&infos[i])))
		}
	}
	return err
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

func (a *app) changePause(ctx context.Context, groups groupList, change func(int, *rheo.Group) error) error {
	if err := groups.changeEach(change); err != nil {
		return err
	}
	infos, err := groups.readInfos(ctx)
	if err != nil {
		return err
	}
	var lines []string
	for i := range infos {
		lines = append(lines, describePause(&infos[i]))
	}
	total := sumGroups(infos)
	err = a.printResult(total, "%s\n%s unfinished, %s of them in flight",
		strings.Join(lines, "\n"), countOf(total.Unfinished, "event"), formatNumber(total.InFlight))
	for i, group := range groups {
		if infos[i].Paused == "" { // resuming the group leaves its keys paused
			a.notePauses(ctx, group, reasons.ReadPauses(ctx, group, &infos[i]))
		}
	}
	return err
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
