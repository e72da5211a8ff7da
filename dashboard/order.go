package dashboard

import (
	"context"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/redriveplan"
)

// orderWarning warns that a redrive would break a group's order, and suggests a command that preserves it.
type orderWarning struct{ Text, Command string }

func isOrdered(c *rheo.GroupConfig) bool {
	return c.Ordering == rheo.OrderingKey || c.Ordering == rheo.OrderingPartition
}

// warnOfOrder returns nil if redriving the group's dead letters would not break any order.
func (v *view) warnOfOrder(ctx context.Context, id groupID) *orderWarning {
	g, err := v.findGroup(ctx, id)
	if err != nil {
		return nil
	}
	plan := redriveplan.New(g)
	if plan == nil {
		return nil
	}
	warning := plan.Fallback()
	found, err := v.sampleLetters(ctx, g)
	if err == nil && !found.isSample && !found.isCut {
		for i := range found.failures {
			f := &found.failures[i]
			plan.Add(f.Partition, f.Sequence, f.Key)
		}
		warning = plan.Warning()
	}
	if warning == nil {
		return nil
	}
	return &orderWarning{Text: warning.Text, Command: v.Command(warning.Command, warning.Arguments, warning.Flags...)}
}
