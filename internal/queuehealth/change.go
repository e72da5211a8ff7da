package queuehealth

import (
	"context"
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
)

// ChangeGroups pauses or resumes all priorities of a queue. It changes the queue's own group before it looks for the
// others, so that a priority that is added meanwhile can copy the change.
func ChangeGroups(ctx context.Context, own *rheo.Group, change func(*rheo.Group) error) error {
	if err := change(own); err != nil {
		return err
	}
	if err := changeOthers(ctx, own, change); err != nil {
		return fmt.Errorf("%w: only some of the queue's priorities have changed, so try again: %w", rheo.ErrAmbiguous, err)
	}
	return nil
}

func changeOthers(ctx context.Context, own *rheo.Group, change func(*rheo.Group) error) error {
	client := own.Stream().Client()
	tables, err := reasons.ReadJobTables(ctx, client, own.Stream().Name())
	if err != nil {
		return err
	}
	for _, stream := range tables.Resolve(own.Stream().Name(), own.Name())[1:] {
		if err := change(client.Stream(stream).Group(own.Name())); err != nil {
			return err
		}
	}
	return nil
}
