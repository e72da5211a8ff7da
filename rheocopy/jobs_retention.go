package rheocopy

import (
	"context"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// findQueueOf returns the name of the queue if the stream holds one of its priorities, and otherwise "".
func findQueueOf(stream *rheo.StreamInfo) string {
	for _, table := range stream.JobTables {
		if table.ClassOf != "" {
			return table.ClassOf
		}
	}
	return ""
}

// settleInheritance does what jobs.Open would for a priority from an earlier release, which has no record of what it inherits.
func (c *copier) settleInheritance(ctx context.Context) (err error) {
	queue := findQueueOf(&c.source)
	if queue == "" || len(c.source.InheritedLimits) > 0 {
		return nil
	}
	if err := rheohook.Jobs.PassOnLimits(c.from.client.Stream(queue), ctx); err != nil {
		return err
	}
	c.source, err = c.from.readInfo(ctx)
	return err
}

// withInheritance makes the target inherit the limits that the source does. A program that the source may have been refusing
// a shorter one can't get it from the target either.
func (c *copier) withInheritance(ctx context.Context) context.Context {
	if len(c.source.JobTables) == 0 {
		return ctx
	}
	return changes.WithInheritance(ctx, &changes.Inheritance{Limits: c.source.InheritedLimits, NeedsRevision: findQueueOf(&c.source) != ""})
}
