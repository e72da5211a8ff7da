package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/jobs"
)

const traceHelp = `Shows what happened to an event. It finds the events that have the text as
their ID, key or correlation ID, in all streams. It prints them as a tree of
causes and effects, with their state in each group:

  not reached, waiting, in flight, failed, dead letter, finished, erased,
  excluded by its filter, before the group's start

If a group runs jobs, its state also says what became of the job. For a job's
attempts and result, use "rheo jobs show".

If a cause has many other effects, they are summarized in one line. Scheduled
events of the same key come last.

Rheo keeps no per-event history, so after a discard, a seek or a change of
the filter, a group may only know "handled or discarded" or "handled or
skipped".

Where no index helps, it searches the log in steps, newest first. It
says what it has not searched. If it finds nothing, the exit code is 1.`

const mostTraced = 500

func (a *app) newTraceCommand() *cobra.Command {
	var options rheo.TraceOptions
	var maxSearched int
	cmd := a.newCommand("trace ID|KEY [flags]", "Show an event with its causes, its effects and each group's state", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			if args[0] == "" {
				return usagef("give an ID, a key or a correlation ID")
			}
			options.MaxSearched = int64(maxSearched)
			return a.withStore(ctx, func(c *connection) error { return a.traceEvents(ctx, c.Client, args[0], &options) })
		})
	cmd.Long = traceHelp
	cmd.Example = `  rheo trace order-4711
  rheo trace alice --stream orders --stream payments --limit 3`
	cmd.Flags().StringArrayVar(&options.Streams, "stream", nil, "look only in this `STREAM`; can be repeated")
	addInt(cmd, &options.Limit, "limit", 0, 1, mostTraced, "trace this many of the latest events with the key (default 20)")
	addInt(cmd, &maxSearched, "max-searched", 0, 1, math.MaxInt32, "read at most this many events per search (default 1000000)")
	return a.refuseEmptyFlags(cmd)
}

func (a *app) traceEvents(ctx context.Context, client *rheo.Client, text string, options *rheo.TraceOptions) error {
	_, bar := a.showSearch(ctx, "searching")
	var lastTotal int64
	trace, err := client.Trace(rheo.WithSearchProgress(ctx, func(searched, total int64) {
		if total != lastTotal { // a new search has started
			bar.hide()
			lastTotal = total
		}
		bar.updateBar(searched, total)
	}), text, options)
	bar.hide()
	if err != nil {
		return err
	}
	if a.json {
		err = writeJSON(a.stdout, trace)
	} else {
		err = a.printTrace(trace, findScheduledJobs(ctx, client, trace.Scheduled))
		if wording.HasMoreWithKey(trace.Notes) {
			a.adviseLongerTrace(options.Limit)
		}
	}
	if err == nil && len(trace.Events) == 0 && len(trace.Scheduled) == 0 {
		err = fmt.Errorf("found no event with the ID, the key or the correlation ID %q", text)
		if bare := strings.TrimSpace(text); bare != text && bare != "" {
			a.suggest("The text begins or ends with a space. To search without it", "trace", []string{bare})
		}
		return a.pointToJobs(ctx, client, text, err)
	}
	return err
}

func (a *app) adviseLongerTrace(limit int) {
	if limit < mostTraced {
		a.printNote("To see earlier ones, raise --limit, up to %d.", mostTraced)
	} else {
		a.printNote(`To list them all, use "rheo query" with --key.`)
	}
}

// pointToJobs adds advice to err if a job has the text as its ID or key. A job's record outlives its event, for example
// if the job was cancelled before it was due.
func (a *app) pointToJobs(ctx context.Context, client *rheo.Client, text string, err error) error {
	for _, filter := range []rheo.Filter{{IDs: []string{text}}, {Keys: []string{text}}} {
		for _, queryErr := range jobs.NewAdmin(client).Query(ctx, jobs.Filter{Filter: filter, OmitResults: true}) {
			if queryErr == nil {
				command := a.formatCommand(append([]string{"jobs"}, formatSelection(&filter, nil)...)...)
				return withAdvice(err, "However, the record of a job matches. To see it:\n  %s", command)
			}
		}
	}
	return err
}

// findScheduledJobs returns the jobs of a trace's scheduled events, for which the trace has no states. An event stays
// scheduled when its job is cancelled.
func findScheduledJobs(ctx context.Context, client *rheo.Client, scheduled []rheo.ScheduledEvent) (records []jobs.Record) {
	ids := make(map[string][]string) // by stream
	for i := range scheduled {
		e := &scheduled[i]
		ids[e.Stream] = append(ids[e.Stream], e.ID)
	}
	for stream := range ids {
		records = append(records, findJobsByEventID(ctx, client.Stream(stream), ids[stream])...)
	}
	return records
}

func (a *app) printTrace(trace *rheo.Trace, scheduledJobs []jobs.Record) error {
	p := &treePrinter{width: a.width}
	for i, e := range trace.Events {
		if i > 0 {
			p.text.WriteString("\n")
		}
		p.printEvent(e, "", "")
	}
	for i := range trace.Scheduled {
		p.printScheduled(&trace.Scheduled[i], scheduledJobs)
	}
	if _, err := io.WriteString(a.stdout, p.text.String()); err != nil {
		return outputError(err)
	}
	if len(p.jobIDs) == 1 {
		a.suggest("for the attempts and result of the job", "jobs show", p.jobIDs)
	}
	for _, note := range trace.Notes {
		a.printNote("%s", formatText(note))
	}
	if len(trace.NotSearched) > 0 {
		a.printNote("To search more, raise --max-searched, or choose streams with --stream.")
	}
	return nil
}

// treePrinter draws a trace as a tree, with effects below their causes.
type treePrinter struct {
	text   strings.Builder
	width  int      // 0 in a pipe
	jobIDs []string // of the jobs that it has printed
}

// deepestIndent is the column at which we stop indenting effects, so that a long chain fits the terminal.
const deepestIndent = 18

// printEvent prints an event and its effects. branch prefixes the first line, and indent prefixes the rest.
func (p *treePrinter) printEvent(e *rheo.TracedEvent, branch, indent string) {
	isDeep := utf8.RuneCountInString(indent) >= deepestIndent
	below := indent + "  "
	if len(e.Effects) > 0 || e.OtherEffects > 0 {
		below = indent + "│ "
	}
	p.printWrapped(branch, below, describeTraced(e))
	place := fmt.Sprintf("%s, partition %d, event %d, %s", e.Stream, e.Partition, e.Sequence, formatTime(e.Timestamp))
	if isDeep {
		place += ", caused by " + e.Metadata["causation_id"]
	}
	p.printWrapped(below, below, place)
	p.printStates(e.Groups, below+"  ")
	for i, effect := range e.Effects {
		switch {
		case isDeep:
			p.printEvent(effect, strings.TrimSuffix(strings.TrimSuffix(branch, "└─ "), "├─ ")+"└─ ", indent)
		case i == len(e.Effects)-1 && e.OtherEffects == 0:
			p.printEvent(effect, indent+"└─ ", indent+"   ")
		default:
			p.printEvent(effect, indent+"├─ ", indent+"│  ")
		}
	}
	if e.OtherEffects > 0 {
		p.printWrapped(indent+"└─ ", indent+"   ", countOf(int64(e.OtherEffects), "other effect")+" of "+e.ID)
	}
}

func (p *treePrinter) printScheduled(e *rheo.ScheduledEvent, records []jobs.Record) {
	if p.text.Len() > 0 {
		p.text.WriteString("\n")
	}
	p.printWrapped("", "  ", describeTraced(&rheo.TracedEvent{Event: e.Event}))
	p.printWrapped("  ", "  ", e.Stream+", scheduled for "+formatTime(e.At))
	for i := range records {
		r := &records[i]
		if r.Stream == e.Stream && r.EventID == e.ID && r.Key == e.Key && r.Sequence == 0 {
			p.printStates([]rheo.EventState{{Group: r.Group, State: rheo.StateScheduled, Until: e.At, Job: string(r.Status), JobID: r.ID}}, "    ")
		}
	}
}

func describeTraced(e *rheo.TracedEvent) string {
	var parts []string
	if e.Type != "" {
		parts = append(parts, e.Type)
	}
	parts = append(parts, "ID "+e.ID)
	if e.Key != "" {
		parts = append(parts, "key "+wording.Key(e.Key))
	}
	if e.IsErased {
		parts = append(parts, "erased")
	}
	return strings.Join(parts, ", ")
}

func (p *treePrinter) printStates(states []rheo.EventState, indent string) {
	const widestName = 20 // longer names break the alignment
	if len(states) == 0 {
		p.printWrapped(indent, indent, "the stream has no groups")
	}
	column := 0
	for _, s := range states {
		column = max(column, min(utf8.RuneCountInString(s.Group), widestName))
	}
	for _, s := range states {
		p.printWrapped(fmt.Sprintf("%s%-*s  ", indent, column, formatText(s.Group)), indent+strings.Repeat(" ", column+2), s.String())
		if s.JobID != "" {
			p.jobIDs = append(p.jobIDs, s.JobID)
		}
	}
}

// printWrapped prints text after the prefix first. On a terminal it wraps, and prefixes continuation lines with next.
func (p *treePrinter) printWrapped(first, next, text string) {
	lines := []string{formatText(text)}
	if p.width > 0 {
		lines = fillLines(strings.Fields(lines[0]), p.width-utf8.RuneCountInString(first))
	}
	for _, line := range lines {
		p.text.WriteString(first + line + "\n")
		first = next
	}
}

// printAwaitedEvent prints the final state of the event that rheo wait was waiting for. The group may have skipped it
// instead of handling it.
func (a *app) printAwaitedEvent(ctx context.Context, group *rheo.Group, info *rheo.GroupInfo, r *waitRequest) (err error) {
	events := []rheo.Event{{ID: r.id, Key: r.key}}
	if r.key == "" {
		events, err = findByID(ctx, group.Stream(), r.id)
	}
	if err != nil {
		return err
	}
	state := rheo.EventState{Group: info.Name, State: rheo.StateHandledOrSkipped, Why: "the log no longer has it"}
	for i := range events {
		found, err := group.StateOf(ctx, events[i])
		if errors.Is(err, rheo.ErrNotFound) || found.State == rheo.StateScheduled { // a scheduled event merely reuses the ID
			continue
		}
		if err != nil {
			return err
		}
		state = found
		if state.State != rheo.StateFinished {
			break
		}
	}
	result := struct {
		*rheo.GroupInfo
		Event rheo.EventState `json:"event"`
	}{info, state}
	if state.State == rheo.StateFinished && state.Job == "" {
		return a.printResult(result, "group %s of stream %s has finished event %s", info.Name, info.Stream, formatText(r.id))
	}
	if state.State == rheo.StateFinished && state.Job == string(jobs.Succeeded) {
		return a.printResult(result, "group %s of stream %s has finished event %s, and its job has succeeded", info.Name, info.Stream, formatText(r.id))
	}
	return a.printResult(result, "group %s of stream %s has moved past event %s: %s", info.Name, info.Stream, formatText(r.id), formatText(state.String()))
}
