package cli

import (
	"cmp"
	"context"

	"github.com/rheo-go/rheo"
)

// The library passes a queue's limits on to its priorities. This file lets "rheo stream set" change the normal priority
// alone, and says which priorities a change has left out.

func (a *app) setLimits(ctx context.Context, c *connection, name string, change *rheo.StreamConfig) error {
	stream, err := resolveForLimits(ctx, c.Client, name, change)
	if err != nil {
		return err
	}
	if err := a.ensureStream(ctx, c, stream.Name(), change, refuseMissing); err != nil {
		return err
	}
	return a.notePriorityLimits(ctx, c.Client, stream.Name(), change)
}

// resolveForLimits returns the stream whose limits a name stands for. For QUEUE:normal, it first makes the other priorities
// keep their present values of the limits that are about to change.
func resolveForLimits(ctx context.Context, client *rheo.Client, name string, change *rheo.StreamConfig) (*rheo.Stream, error) {
	streams, err := resolveStreams(ctx, client, name)
	if err != nil || streams[0].Name() == name {
		return client.Stream(name), err
	}
	streams, err = resolveStreams(ctx, client, streams[0].Name())
	if err != nil {
		return nil, err
	}
	for _, stream := range streams[1:] {
		info, err := stream.Info(ctx)
		if err != nil {
			return nil, err
		}
		if _, err := client.EnsureStream(ctx, stream.Name(), selectLimits(&info.Config, change)); err != nil {
			return nil, err
		}
	}
	return streams[0], nil
}

// selectLimits returns the values of the limits that a change sets, with -1 for those that the configuration lacks.
func selectLimits(config, change *rheo.StreamConfig) *rheo.StreamConfig {
	selected := new(rheo.StreamConfig)
	if change.MaxAge != 0 {
		selected.MaxAge = cmp.Or(config.MaxAge, -1)
	}
	if change.MaxEvents != 0 {
		selected.MaxEvents = cmp.Or(config.MaxEvents, -1)
	}
	if change.AbandonedAfter != 0 {
		selected.AbandonedAfter = cmp.Or(config.AbandonedAfter, -1)
	}
	return selected
}

// notePriorityLimits says which of a queue's priorities have the limits that it was given.
func (a *app) notePriorityLimits(ctx context.Context, client *rheo.Client, name string, change *rheo.StreamConfig) error {
	streams, err := resolveStreams(ctx, client, name)
	if err != nil {
		return err
	}
	for _, stream := range streams[1:] {
		info, err := stream.Info(ctx)
		if err != nil {
			return err
		}
		if *selectLimits(&info.Config, change) == *selectLimits(change, change) {
			a.printNote("%s has these limits too.", stream.Name())
		} else {
			a.printNote("%s keeps limits of its own. To change them, name it instead of the queue.", stream.Name())
		}
	}
	return nil
}
