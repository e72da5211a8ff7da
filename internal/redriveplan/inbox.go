package redriveplan

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/rheo-go/rheo"
)

// In a replay, an inbox would run the dead letters and skip the later events, so their rows have to be deleted first. Other
// rows must stay: after a crash, an event can be committed but not acknowledged, and only its row keeps it from running twice.
//
// The table has no keys, so the statement lists event IDs. That list is complete only while the group is paused, which is why
// the advice comes in two parts: first the pause, and the rest when the redrive is repeated.

const (
	inboxGuide   = `"Replay events" in docs/guides/inbox.md`
	inboxProblem = "The group has an inbox, which would skip the later events in a replay. "
	// unknownInbox is needed because a group's history shows an inbox only once a consumer of this release has used it.
	unknownInbox = "If the group's handlers use package inbox, follow " + inboxGuide + " instead, because the inbox would skip the later events"
	// pauseReason tells the pause that we have advised from one that is somebody else's to end.
	pauseReason = "replay with an inbox"
	// mostListed is the most event IDs that a statement lists.
	mostListed = 1000
)

func planInboxPause(group *rheo.Group) []Step {
	names := []string{group.Stream().Name(), group.Name()}
	return []Step{
		{Purpose: inboxProblem + "First pause it", Command: "group pause", Arguments: names, Flags: []string{"--reason", pauseReason}},
		{Purpose: "Then repeat the redrive, which lists the remaining steps", RepeatsRedrive: true},
	}
}

// planInboxReplay takes the results of planReplay for a group that is paused.
func planInboxReplay(ctx context.Context, group *rheo.Group, info *rheo.GroupInfo, replay Step, replayed *rheo.Filter) []Step {
	const first = inboxProblem + "Keep it paused until after the replay. Once no event is in flight, "
	deletion := Step{Purpose: first + "delete the inbox rows of the events to be replayed with this SQL statement"}
	var ok bool
	deletion.SQL, ok = formatDeletion(ctx, group, info, replayed)
	if !ok {
		deletion = Step{
			Purpose: first + "delete the inbox rows of the events that this command lists, as " + inboxGuide + " explains",
			Command: "query", Arguments: []string{group.Stream().Name()}, Flags: replay.Flags,
		}
	}
	steps := []Step{deletion, replay}
	if info.Paused == pauseReason {
		steps = append(steps, Step{Purpose: "Then resume the group", Command: "group resume", Arguments: []string{group.Stream().Name(), group.Name()}})
	}
	return steps
}

// formatDeletion returns false if it cannot list the replayed events. For a seek, it deletes all of the group's rows, because
// the seek's position precedes every dead letter and unfinished event.
func formatDeletion(ctx context.Context, group *rheo.Group, info *rheo.GroupInfo, replayed *rheo.Filter) (statement string, ok bool) {
	statement = "DELETE FROM rheo_inbox WHERE stream = " + quoteText(group.Stream().Name()) + " AND consumer_group = " + quoteText(group.Name())
	if replayed == nil {
		return statement + ";", true
	}
	events, err := listReached(ctx, group.Stream(), info, *replayed)
	if err != nil || len(events) == 0 || len(events) > mostListed {
		return "", false
	}
	ids := make(map[int][]string) // an ID is unique only in its partition
	for _, e := range events {
		if strings.ContainsFunc(e.id, isUnquotable) {
			return "", false
		}
		ids[e.partition] = append(ids[e.partition], quoteText(e.id))
	}
	var conditions []string
	for _, partition := range slices.Sorted(maps.Keys(ids)) {
		conditions = append(conditions, fmt.Sprintf("event_partition = %d AND event_id IN (%s)", partition, strings.Join(ids[partition], ", ")))
	}
	return statement + " AND (" + strings.Join(conditions, " OR ") + ");", true
}

type inboxRow struct {
	partition int
	id        string
}

// listReached returns the matching events that the group has reached, but stops once it has more than mostListed. Like a
// replay, it includes those that are retained after a trim.
func listReached(ctx context.Context, stream *rheo.Stream, info *rheo.GroupInfo, filter rheo.Filter) (rows []inboxRow, err error) {
	for _, events := range []iter.Seq2[rheo.Event, error]{stream.Query(ctx, filter, nil), stream.KeptEvents(ctx, filter)} {
		for e, err := range events {
			if err != nil || len(rows) > mostListed {
				return rows, err
			}
			if e.Partition < len(info.Partitions) && e.Sequence <= info.Partitions[e.Partition].Cursor() {
				rows = append(rows, inboxRow{e.Partition, e.ID})
			}
		}
	}
	return rows, nil
}

// isUnquotable reports whether the character can't be pasted into every database. Only MySQL treats a backslash as an escape.
func isUnquotable(c rune) bool { return c == '\\' || !unicode.IsPrint(c) }

func quoteText(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }
