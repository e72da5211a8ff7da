package cli

import (
	"context"
	"iter"
	"time"

	"github.com/rheo-go/rheo"
)

// When retention trims an event that a group still needs, it keeps a copy outside the log, where queries don't find it.
// Commands must either include these retained copies or say how many they left out.

// findStored returns the matching events in the log, followed by the retained copies. A limit of 0 means no limit.
func findStored(ctx context.Context, stream *rheo.Stream, filter rheo.Filter, limit int) iter.Seq2[rheo.Event, error] {
	return joinEvents(limit, stream.Query(ctx, filter, &rheo.QueryOptions{Limit: limit}), stream.KeptEvents(ctx, filter))
}

// joinEvents concatenates the sources, stopping at the limit or the first error.
func joinEvents(limit int, sources ...iter.Seq2[rheo.Event, error]) iter.Seq2[rheo.Event, error] {
	return func(yield func(rheo.Event, error) bool) {
		n := 0
		for _, source := range sources {
			for event, err := range source {
				n++
				if !yield(event, err) || err != nil || n == limit {
					return
				}
			}
		}
	}
}

// findByID searches the retained copies only if the ID is not in the log.
func findByID(ctx context.Context, stream *rheo.Stream, id string) ([]rheo.Event, error) {
	filter := rheo.Filter{IDs: []string{id}}
	events, err := rheo.Collect(stream.Query(ctx, filter, nil))
	if err != nil || len(events) > 0 {
		return events, err
	}
	return rheo.Collect(stream.KeptEvents(ctx, filter))
}

// noteKept prints how many retained copies a query left out, and reports whether there may be any.
func (a *app) noteKept(ctx context.Context, stream *rheo.Stream, filter rheo.Filter) bool {
	const (
		patience = 5 * time.Second // there can be millions to count
		note     = "This leaves out %s that retention keeps outside the log, waiting or dead-lettered. " +
			"To see such events, use --kept."
	)
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	n, err := countAll(stream.KeptEvents(ctx, filter))
	switch {
	case err != nil && n > 0:
		a.printNote(note, "at least "+countOf(n, "older event"))
	case err != nil:
		a.printNote(note, "any older events")
	case n > 0:
		a.printNote(note, countOf(n, "older event"))
	}
	return n > 0 || err != nil
}
