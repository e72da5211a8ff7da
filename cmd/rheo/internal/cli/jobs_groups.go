package cli

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
	"github.com/rheo-go/rheo/jobs"
)

// This file has what the commands share that cover all priorities of a queue. They work on a list of groups, which has
// only one element for any other stream.

const queueHelp = `The name of a job queue, such as mail, covers all its priorities, and needs no
GROUP. For one priority, write mail:high, mail:normal or mail:low.`

// groupList has a group of a stream, followed by its namesakes in the queue's other priorities.
type groupList []*rheo.Group

// newGroupsCommand returns a command whose arguments are STREAM [GROUP]. isByPosition tells whether its flags select by
// partition or sequence, and may be nil.
func (a *app) newGroupsCommand(
	name, short string, isByPosition func() bool, run func(ctx context.Context, c *connection, groups groupList) error,
) *cobra.Command {
	return a.newCommand(name+" STREAM [GROUP] [flags]", short, cobra.RangeArgs(1, 2), func(ctx context.Context, args []string) error {
		return a.withStore(ctx, func(c *connection) error {
			groups, err := a.resolveGroups(ctx, c.Client, args, isByPosition != nil && isByPosition())
			if err != nil {
				return err
			}
			return run(ctx, c, groups)
		})
	})
}

// resolveGroups returns the groups that the arguments STREAM [GROUP] cover.
func (a *app) resolveGroups(ctx context.Context, client *rheo.Client, args []string, isByPosition bool) (groupList, error) {
	tables, err := reasons.ReadJobTables(ctx, client, args[0])
	if err != nil {
		return nil, err
	}
	name, err := chooseGroup(tables, args)
	if err != nil {
		return nil, err
	}
	streams := tables.Resolve(args[0], name)
	groups := groupList{client.Stream(streams[0]).Group(name)}
	if len(streams) == 1 {
		return groups, nil
	}
	if isByPosition {
		a.notePosition(streams)
		return groups, nil
	}
	others, err := client.Groups(ctx, streams[1:]...) // a priority's group may have been deleted
	for i := range others {
		if others[i].Name == name {
			groups = append(groups, client.Stream(others[i].Stream).Group(name))
		}
	}
	return groups, err
}

// chooseGroup returns the group in the arguments, or else the queue's only one.
func chooseGroup(lookUp reasons.JobTables, args []string) (string, error) {
	if len(args) > 1 {
		return args[1], nil
	}
	tables, _ := lookUp(lookUp.Resolve(args[0], "")[0])
	if len(tables) == 0 {
		return "", usagef("there is no job queue %q; for any other stream, also name the group", args[0])
	}
	if slices.ContainsFunc(tables, func(t rheo.JobTable) bool { return t.Group != tables[0].Group }) {
		return "", usagef("several groups run the jobs of %q, so name one, such as %s", args[0], quoteWord(tables[0].Group))
	}
	return tables[0].Group, nil
}

func (l groupList) listStreams() (streams []*rheo.Stream) {
	for _, group := range l {
		streams = append(streams, group.Stream())
	}
	return streams
}

// namePriority returns the priority that one of the list's streams holds, or "" if the list has no other.
func (l groupList) namePriority(stream string) string {
	if len(l) == 1 {
		return ""
	}
	if priority, isClass := strings.CutPrefix(stream, l[0].Stream().Name()+":"); isClass {
		return priority
	}
	return string(jobs.Normal)
}

// labelWithPriority takes the result of namePriority.
func labelWithPriority(priority, text string) string {
	if priority == "" {
		return text
	}
	return "Priority " + priority + ": " + text
}

// changeEach stops at the first error, and adds to it how far it has got.
func (l groupList) changeEach(change func(i int, group *rheo.Group) error) error {
	var priorities []string
	for _, group := range l {
		priorities = append(priorities, l.namePriority(group.Stream().Name()))
	}
	for i, group := range l {
		err := change(i, group)
		switch {
		case err == nil:
		case len(l) == 1:
			return err
		case i == 0:
			return fmt.Errorf("failed in the %s priority, before changing any other: %w", priorities[i], err)
		default:
			return fmt.Errorf("failed in the %s priority, after changing %s: %w", priorities[i], joinWithAnd(priorities[:i]), err)
		}
	}
	return nil
}

func (l groupList) readInfos(ctx context.Context) (infos []rheo.GroupInfo, err error) {
	for _, group := range l {
		info, err := group.Info(ctx)
		if err != nil {
			return nil, err
		}
		infos = append(infos, info)
	}
	return infos, nil
}

// findInEach concatenates what find yields for each group, and stops at the first error.
func findInEach[T any](groups groupList, find func(*rheo.Group) iter.Seq2[T, error]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for _, group := range groups {
			for value, err := range find(group) {
				if !yield(value, err) || err != nil {
					return
				}
			}
		}
	}
}

// groupTotal is the --json output for a groupList. It describes the first group, but has the counts of all.
type groupTotal struct {
	rheo.GroupInfo
	Priorities []rheo.GroupInfo `json:"priorities,omitempty"` // empty if there is only one group
}

func sumGroups(infos []rheo.GroupInfo) groupTotal {
	total := groupTotal{GroupInfo: infos[0]}
	for i := 1; i < len(infos); i++ {
		g := &infos[i]
		total.Priorities = infos
		total.Unfinished += g.Unfinished
		total.NotReached += g.NotReached
		total.Ready += g.Ready
		total.InFlight += g.InFlight
		total.WaitingForTime += g.WaitingForTime
		total.WaitingForKey += g.WaitingForKey
		total.Claimable += g.Claimable
		total.Retrying += g.Retrying
		total.Behind += g.Behind
		total.PutOff += g.PutOff
		total.DeadLetters += g.DeadLetters
		total.Missed += g.Missed
		total.Lag += g.Lag
		total.Estimated = total.Estimated || g.Estimated
		if g.LastFailedAt.After(total.LastFailedAt) {
			total.LastFailedAt = g.LastFailedAt
		}
		if total.OldestUnfinished.IsZero() || !g.OldestUnfinished.IsZero() && g.OldestUnfinished.Before(total.OldestUnfinished) {
			total.OldestUnfinished = g.OldestUnfinished
		}
		if g.Paused == "" { // a queue is paused only if every priority is
			total.Paused = ""
			total.PausedUntil = g.PausedUntil
		}
	}
	return total
}
