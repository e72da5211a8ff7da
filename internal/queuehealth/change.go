package queuehealth

import (
	"context"
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// ChangeGroups pauses or resumes all priorities of a queue. It changes the queue's own group before it looks for the
// others, so that a priority that is added meanwhile can copy the change.
func ChangeGroups(ctx context.Context, own *rheo.Group, change func(*rheo.Group) error) error {
	if err := change(own); err != nil {
		return err
	}
	client := own.Stream().Client()
	infos, err := jobs.NewAdmin(client).Queues(ctx, own.Stream().Name())
	groups := ListGroups(infos)
	for i := 0; i < len(groups) && err == nil; i++ {
		if g := &groups[i]; g.Name == own.Name() && g.Stream != own.Stream().Name() {
			err = change(client.Stream(g.Stream).Group(g.Name))
		}
	}
	if err != nil {
		return fmt.Errorf("%w: only some of the queue's priorities have changed, so try again: %w", rheo.ErrAmbiguous, err)
	}
	return nil
}
