package rheo

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rheo-go/rheo/internal/excerpt"
	"github.com/rheo-go/rheo/internal/wording"
)

// A trace's notes tell the user what it omitted or could not find. Any step may call addNote, noteCut or noteGap, and
// the remaining notes are written at the end. Nothing in this file calls the store.

// traceNotes becomes Notes, NotSearched and IsCut of the [Trace].
type traceNotes struct {
	texts []string
	gaps  []TraceGap
	isCut bool
}

func (t *tracer) addNote(format string, args ...any) {
	t.notes.texts = append(t.notes.texts, fmt.Sprintf(format, args...))
}

func (t *tracer) noteCut(format string, args ...any) {
	t.notes.isCut = true
	t.addNote(format, args...)
}

func (t *tracer) noteLineageCuts(l *lineage) {
	if l.hasMoreEvents {
		t.noteCut("There are more events than the %d that a trace can have.", maxTraced)
	}
	if l.hasMoreCauses {
		t.noteCut("There are more than %d generations of causes. To see earlier ones, trace a cause.", maxTraceSteps)
	}
}

func (t *tracer) noteGaps() {
	for _, subject := range []string{forIDs, forKey, forEffects, forScheduled} {
		var streams []string
		var events int64
		for _, gap := range t.notes.gaps {
			if gap.For == subject {
				streams = append(streams, gap.Stream)
				events += gap.Events
			}
		}
		if len(streams) > 0 {
			t.addNote("Not searched for %s: %s events of %s.", subject, wording.Number(events), listSome(streams))
		}
	}
}

// noteMissing reports causes that were not found, and streams in which retention may have removed relevant events. Call
// it after the searches and buildTree.
func (t *tracer) noteMissing(roots []*TracedEvent) {
	var missing, trimmed []string
	for _, e := range roots {
		id := e.Metadata[causationID]
		isCycle := slices.ContainsFunc(t.foundByID[id], func(c *TracedEvent) bool { return c != e && c.followsFrom(e) })
		if id != "" && e.cause == nil && !isCycle {
			missing = append(missing, quoteExcerpt(id))
		}
	}
	if len(missing) > 0 {
		t.addNote("Causes that were not found: %s.", listSome(missing))
	}
	for i := range t.streams {
		if wasTrimmed(&t.streams[i]) {
			trimmed = append(trimmed, t.streams[i].Name)
		}
		if sample := t.searches.kept[t.streams[i].Name]; sample != nil && sample.isCut {
			t.addNote("Of the events that retention keeps outside the log of %s, only the first %s were fully searched.",
				t.streams[i].Name, wording.Number(int64(len(sample.events))))
		}
	}
	if len(trimmed) > 0 && (len(roots) == 0 || len(missing) > 0) {
		t.addNote("Retention has removed old events of %s.", listSome(trimmed))
	}
}

// listSome formats up to five distinct names, followed by the number of others.
func listSome(names []string) string {
	const most = 5
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

func quoteExcerpt(text string) string { return fmt.Sprintf("%q", excerpt.Of(text)) }

// noteGap records how many of a stream's events a search skipped, keeping the maximum per subject ([TraceGap].For).
func (t *tracer) noteGap(stream, subject string, events int64) {
	gaps := t.notes.gaps
	if at := slices.IndexFunc(gaps, func(g TraceGap) bool { return g.Stream == stream && g.For == subject }); at >= 0 {
		gaps[at].Events = max(gaps[at].Events, events)
	} else if events > 0 {
		t.notes.gaps = append(t.notes.gaps, TraceGap{Stream: stream, For: subject, Events: events})
	}
}
