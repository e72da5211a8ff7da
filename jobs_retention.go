package rheo

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/jobtable"
)

// ensureWithPriorities is like ensureExists, but a job queue also passes its limits on to its priorities. It does that
// before the change too, which tells the priorities from an earlier release whether they have had the queue's limits.
func (s *Stream) ensureWithPriorities(ctx context.Context, config *StreamConfig) error {
	hasLimits := config != nil && (config.MaxAge != 0 || config.MaxEvents != 0 || config.AbandonedAfter != 0)
	if !hasLimits || s.checkCall(ctx) != nil || s.client.store.findJobPool() == nil {
		return s.ensureExists(ctx, config)
	}
	before, err := s.client.readStreams(ctx, s.name)
	if err != nil {
		return err
	}
	if len(before) == 0 || len(before[0].JobTables) == 0 {
		return s.ensureExists(ctx, config)
	}
	if err := s.passOnLimits(ctx); err != nil {
		return err
	}
	if err := s.ensureExists(ctx, config); err != nil {
		return err
	}
	if err := s.passOnLimits(ctx); err != nil {
		return fmt.Errorf("%w: the queue has the limits, but its priorities may not, so try again: %w", ErrAmbiguous, err)
	}
	return nil
}

// passOnLimits gives the stream's limits to those of its priorities that inherit them. It repeats that if the limits have
// changed meanwhile, so that the last of several concurrent changes reaches them last.
func (s *Stream) passOnLimits(ctx context.Context) error {
	var passed StreamConfig
	for {
		infos, err := s.client.readStreams(ctx, jobtable.ListStreamNames(s.name)...)
		own := slices.IndexFunc(infos, func(info StreamInfo) bool { return info.Name == s.name })
		if err != nil || own < 0 {
			return err
		}
		limits := spellOutLimits(&infos[own].Config)
		priorities := slices.DeleteFunc(infos, func(info StreamInfo) bool { return describeForJobs(&info).ClassOf() != s.name })
		if limits == passed || len(priorities) == 0 {
			return nil
		}
		for i := range priorities {
			name := priorities[i].Name
			if err := s.client.Stream(name).ensureExists(changes.WithRole(ctx, changes.Parent), &limits); err != nil {
				return fmt.Errorf("pass the limits on to %q: %w", name, err)
			}
		}
		passed = limits
	}
}

// spellOutLimits returns only the limits, with -1 for those that the stream lacks.
func spellOutLimits(c *StreamConfig) StreamConfig {
	return StreamConfig{MaxAge: cmp.Or(c.MaxAge, -1), MaxEvents: cmp.Or(c.MaxEvents, -1), AbandonedAfter: cmp.Or(c.AbandonedAfter, -1)}
}
