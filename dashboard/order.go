package dashboard

import (
	"context"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/wording"
)

// orderWarning warns that a redrive would break a group's order, and suggests a command that preserves it.
type orderWarning struct{ Text, Command string }

func isOrdered(c *rheo.GroupConfig) bool {
	return c.Ordering == rheo.OrderingKey || c.Ordering == rheo.OrderingPartition
}

// warnOfOrder returns nil if redriving the group's dead letters would not break any order.
func (v *view) warnOfOrder(ctx context.Context, id groupID) *orderWarning {
	g, err := v.findGroup(ctx, id)
	if err != nil || !isOrdered(&g.Config) {
		return nil
	}
	warning := &orderWarning{Text: wording.RedriveWarning(id.Group, g.Config.StrictOrder)}
	names := []string{id.Stream, id.Group}
	found, err := v.sampleLetters(ctx, g)
	if err != nil || found.isSample || found.isCut {
		warning.Text += " this command reads all the dead letters, and tells you how."
		warning.Command = v.Command("dead-letters", names)
		return warning
	}
	frontiers := make([]int64, len(g.Partitions))
	for i := range g.Partitions {
		frontiers[i] = g.Partitions[i].Frontier
	}
	letters := make([]wording.DeadLetter, len(found.failures))
	for i := range found.failures {
		f := &found.failures[i]
		letters[i] = wording.DeadLetter{Partition: f.Partition, Sequence: f.Sequence, Key: f.Key}
	}
	name, arguments, flags := wording.RedeliverInOrder(string(g.Config.Ordering), frontiers, letters)
	if name == "" {
		return nil
	}
	warning.Command = v.Command(name, append(names, arguments...), flags...)
	return warning
}
