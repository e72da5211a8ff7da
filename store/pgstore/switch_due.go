package pgstore

import (
	"context"
	"fmt"

	"github.com/rheo-go/rheo/store"
)

// This file advises the operator to switch groups from ledgers to the faster row layout. Rheo never switches on its
// own, because earlier releases can't consume a group in rows, and only the operator knows when they have all stopped.

// findDueSwitch returns a single warning that covers all groups still in ledgers, if there are any.
func (p *pgStore) findDueSwitch(ctx context.Context) ([]store.Defect, error) {
	groups, err := p.listGroupsToSwitch(ctx, Rows)
	if err != nil || len(groups) == 0 {
		return nil, err
	}
	subject := fmt.Sprintf("The group %q of the stream %q keeps its", groups[0].Group, groups[0].Stream)
	if len(groups) > 1 {
		subject = fmt.Sprintf("%d groups, such as %q of the stream %q, keep their", len(groups), groups[0].Group, groups[0].Stream)
	}
	return []store.Defect{{
		Severity: store.SeverityWarning,
		Text:     subject + " progress in ledgers. With many processes, that is much slower than rows.",
		Remedy: "A switch pauses each group, for a few seconds if 100,000 events are waiting. " +
			"When no process of an earlier release consumes such a group any more, call Store.Switch, or run:",
		Command: "rheo switch rows",
	}}, nil
}

// logDueSwitch logs the advice to switch. Every fetch from a group in ledgers calls it, so it checks only once per
// store.
func (p *pgStore) logDueSwitch(ctx context.Context) {
	if p.hasCheckedSwitch.Swap(true) {
		return
	}
	defects, _ := p.findDueSwitch(ctx) // failing to give advice must not fail the caller
	for _, d := range defects {
		p.logger().InfoContext(ctx, d.String())
	}
}
