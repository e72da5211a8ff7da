package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
)

// A group skips the events that its filter excludes, including those that were already waiting when the filter changed.
// A typo such as --type mial can therefore skip a whole backlog, so on a terminal we count such events and ask first.

// noFilter is how you remove a filter, because a group keeps its filter if the new one is empty.
const noFilter = "--where 'sequence > 0'"

// confirmFilter asks before wanted replaces the group's filter, unless that skips none of the group's waiting events.
func (a *app) confirmFilter(ctx context.Context, group *rheo.Group, info *rheo.GroupInfo, wanted *rheo.Filter) error {
	const longestCount = 5 * time.Second
	isWanted, err := wanted.Matcher()
	if err != nil {
		return err
	}
	if keepsAllEvents(&info.Config.Filter, wanted) {
		return nil
	}
	isSelected, err := info.Config.Filter.Matcher()
	if err != nil {
		return err
	}
	c := &skipCounter{group: group, info: info, isSkipped: func(e *rheo.Event) bool { return isSelected(e) && !isWanted(e) }}
	limited, cancel := context.WithTimeout(ctx, longestCount)
	defer cancel()
	err = c.countAll(limited)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	isComplete := err == nil
	if isComplete && c.waiting+c.scheduled == 0 {
		return nil
	}
	if !isComplete && limited.Err() == nil {
		a.printNote("Cannot check all waiting events: %s", err)
	}
	if slices.Contains(wanted.Types, "none") || slices.Contains(wanted.Keys, "none") {
		a.printNote("In a filter, \"none\" is an ordinary type or key. To remove the filter instead:\n  %s",
			a.formatCommand("group set", quoteWord(info.Stream), quoteWord(info.Name), noFilter))
	}
	return a.confirm(ctx, fmt.Sprintf("with the new filter, group %s %s", info.Name, c.describeSkipped(isComplete)))
}

// keepsAllEvents recognizes the usual changes that need no count: no new filter, the same filter, and noFilter.
func keepsAllEvents(stored, wanted *rheo.Filter) bool {
	all := rheo.Filter{Where: []rheo.Condition{{Field: "sequence", Op: ">", Value: 0}}}
	isWanted := func(f rheo.Filter) bool { return bytes.Equal(rheo.JSON(f), rheo.JSON(wanted)) }
	return isWanted(rheo.Filter{}) || isWanted(*stored) || isWanted(all)
}

// skipCounter counts the events that a group has yet to handle, and would skip under a new filter.
type skipCounter struct {
	group              *rheo.Group
	info               *rheo.GroupInfo
	isSkipped          func(e *rheo.Event) bool
	waiting, scheduled int
}

func (c *skipCounter) countAll(ctx context.Context) error {
	for i := range c.info.Partitions {
		if err := c.countNotReached(ctx, &c.info.Partitions[i]); err != nil {
			return err
		}
	}
	if err := c.countPending(ctx); err != nil {
		return err
	}
	return c.countScheduled(ctx)
}

func (c *skipCounter) countNotReached(ctx context.Context, p *rheo.PartitionInfo) error {
	if p.NotReached == 0 {
		return nil
	}
	filter := c.info.Config.Filter
	filter.Where = slices.Concat(filter.Where, []rheo.Condition{
		{Field: "partition", Op: "=", Value: p.Partition},
		{Field: "sequence", Op: ">", Value: p.Cursor()},
	})
	for event, err := range c.group.Stream().Query(ctx, filter, nil) {
		if err != nil {
			return err
		}
		if c.isSkipped(&event) {
			c.waiting++
		}
	}
	return nil
}

func (c *skipCounter) countPending(ctx context.Context) error {
	for event, err := range c.group.Pending(ctx) {
		if err != nil {
			return err
		}
		p := &c.info.Partitions[event.Partition]
		isCounted := event.Sequence > p.Cursor() // a consumer has reached it since we read info
		if !isCounted && event.Consumer == "" && c.isSkipped(&event.Event) {
			c.waiting++
		}
	}
	return nil
}

func (c *skipCounter) countScheduled(ctx context.Context) error {
	for event, err := range c.group.Stream().Scheduled(ctx, rheo.Filter{}) {
		if errors.Is(err, rheo.ErrUnsupported) {
			return nil
		}
		if err != nil {
			return err
		}
		event.Sequence = c.info.Partitions[event.Partition].Last + 1 // the lowest that it can get
		if c.isSkipped(&event.Event) {
			c.scheduled++
		}
	}
	return nil
}

// describeSkipped returns a phrase such as "skips 200 waiting events".
func (c *skipCounter) describeSkipped(isComplete bool) string {
	var counts []string
	if c.waiting > 0 {
		counts = append(counts, countOf(c.waiting, "waiting event"))
	}
	if c.scheduled > 0 {
		counts = append(counts, countOf(c.scheduled, "scheduled event"))
	}
	switch {
	case len(counts) == 0:
		return "may skip waiting events; not all of them could be checked"
	case !isComplete:
		return "skips at least " + strings.Join(counts, " and ")
	}
	return "skips " + strings.Join(counts, " and ")
}
