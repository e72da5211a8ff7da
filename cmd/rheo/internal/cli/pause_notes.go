package cli

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
	"github.com/rheo-go/rheo/jobs"
)

// A command that makes events due, or suggests doing so, also says if a pause keeps the group from getting them.

// readPauses ignores errors, because a note is not worth failing for.
func readPauses(ctx context.Context, group *rheo.Group) reasons.Pauses {
	info, err := group.Info(ctx)
	if err != nil {
		return reasons.Pauses{}
	}
	return reasons.ReadPauses(ctx, group, &info)
}

// notePauses says what has to wait, and how to end the wait. It prints nothing if there are no pauses.
func (a *app) notePauses(ctx context.Context, group *rheo.Group, pauses reasons.Pauses) {
	const mostKeys = 3 // as many as the note names
	if pauses.IsEmpty() {
		return
	}
	a.printNote("%s", pauses)
	args := nameAlone(ctx, group)
	if pauses.Group != "" {
		a.suggest("To resume the group", "group resume", args)
	}
	for _, limit := range pauses.Keys[:min(len(pauses.Keys), mostKeys)] {
		a.suggest("To resume a key", "group resume", args, "--key", quoteWord(reasons.KeyToResume(limit.Key)))
	}
}

// noteJobPauses names the pauses that hold back the queued jobs among those that the filter selects. It goes by the
// first page of those jobs, and ignores errors.
func (a *app) noteJobPauses(ctx context.Context, c *connection, filter jobs.Filter) {
	const pageSize = 1000
	filter.Statuses = []jobs.Status{jobs.Queued}
	records, _, _ := jobs.NewAdmin(c.Client).Page(ctx, filter, "", pageSize)
	var groups [][2]string
	keys := make(map[[2]string][]string)
	for i := range records {
		name := [2]string{records[i].Stream, records[i].Group}
		if !slices.Contains(groups, name) {
			groups = append(groups, name)
		}
		keys[name] = append(keys[name], records[i].Key)
	}
	for _, name := range groups {
		group := c.Stream(name[0]).Group(name[1])
		a.notePauses(ctx, group, readPauses(ctx, group).Delaying(keys[name]...))
	}
}

func listKeys(events []rheo.Event) []string {
	keys := make([]string, len(events))
	for i := range events {
		keys[i] = events[i].Key
	}
	return keys
}
