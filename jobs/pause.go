package jobs

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
)

// Pause stops the queue's jobs from starting, whatever their priority and in all processes, until you call [Table.Resume]
// or the given time has come. Pass the zero time for a pause without an end. The reason is required, and tells others why.
//
// A pause takes effect within five seconds. Running jobs finish, and you can still insert jobs. A priority that is added
// meanwhile starts paused, and an earlier pause of any priority is replaced.
//
// After an error, some priorities may be paused, so call Pause again.
func (t *Table[X]) Pause(ctx context.Context, reason string, until time.Time) error {
	err := t.queue.changeGroups(ctx, func(g *rheo.Group) error { return g.Pause(ctx, reason, until) })
	return wrapError("pause the queue "+t.own.stream.Name(), err)
}

// Resume ends the pauses of all the queue's priorities. It does nothing if there are none.
func (t *Table[X]) Resume(ctx context.Context) error {
	err := t.queue.changeGroups(ctx, func(g *rheo.Group) error { return g.Resume(ctx) })
	return wrapError("resume the queue "+t.own.stream.Name(), err)
}

// changeGroups changes the queue's own group before it looks for the others, so that a class that is created meanwhile
// can copy the change.
func (q *queue) changeGroups(ctx context.Context, change func(*rheo.Group) error) error {
	own := q.byPriority[Normal]
	if err := change(own.group); err != nil {
		return err
	}
	sources, err := q.listSources(ctx)
	if err != nil {
		return err
	}
	for _, source := range sources {
		if source.Stream.Name == own.stream.Name() {
			continue
		}
		if err := change(own.stream.Client().Stream(source.Stream.Name).Group(own.group.Name())); err != nil {
			return err
		}
	}
	return nil
}
