package cli

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/cmd/rheo/internal/database"
	"github.com/rheo-go/rheo/jobs"
)

const scheduledHelp = `Shows scheduled events in the order in which they are due.
They are not in the stream yet. Any consumer of the stream appends them.

To schedule events, use "rheo append" with --at or --delay. To remove one, use
"rheo cancel". The flags that select events are those of "rheo query".`

func (a *app) newScheduledCommand() *cobra.Command {
	var filter rheo.Filter
	var limit int
	var appendsDue bool
	var cmd *cobra.Command
	cmd = a.newCommand("scheduled STREAM [flags]", "Show scheduled events", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			if appendsDue && (limit > 0 || hasFilter(cmd)) {
				return usagef("--append-due appends all events that are due, so it takes no flags that select events")
			}
			return a.withStore(ctx, func(c *connection) error {
				stream := c.Stream(args[0])
				if !appendsDue {
					find := func(f rheo.Filter) iter.Seq2[rheo.ScheduledEvent, error] { return stream.Scheduled(ctx, f) }
					return printOrExplain(a, find(filter), limit, "scheduled events", (*eventPrinter).printScheduled, func() {
						noteRespelled(a, "scheduled event", filter, find)
					})
				}
				if _, err := stream.Info(ctx); err != nil {
					return err
				}
				n, err := stream.AppendDue(ctx)
				if err != nil {
					return err
				}
				return a.printResult(map[string]any{"stream": args[0], "appended": n}, "appended %s to stream %s", countOf(n, "due event"), args[0])
			})
		})
	cmd.Long = scheduledHelp
	cmd.Example = `  rheo scheduled users --key customer-7
  rheo scheduled users --limit 10 --watch`
	addInt(cmd, &limit, "limit", 0, 1, math.MaxInt, "show at most this many")
	cmd.Flags().BoolVar(&appendsDue, "append-due", false, "append the events that are due, for a stream without consumers")
	addScheduledFilter(cmd, &filter)
	return cmd
}

func (p *eventPrinter) printScheduled(e *rheo.ScheduledEvent) error {
	if p.app.json {
		return writeJSON(p.w, e)
	}
	const format = "%-20s  %-13s"
	left := time.Until(e.At)
	wait := "in " + formatDuration(left)
	switch {
	case left < 0:
		wait = formatDuration(-left) + " ago"
	case left > 2*day:
		wait = "in " + formatDuration(left.Round(day))
	}
	titles := eventRow{fmt.Sprintf(format, "DUE", ""), "TYPE", "KEY", "NAME", "PAYLOAD"}
	first := fmt.Sprintf(format, formatTime(e.At), wait)
	return p.printRow(titles, eventRow{first, e.Type, e.Key, e.Name, string(e.Payload)})
}

const cancelHelp = `Removes a scheduled event before it is appended. "rheo scheduled" shows
the names. Each key has its own names, so pass --key if the event has one. If
the name is the ID of the event, as it is by default, you can leave it out.

If the event belongs to a delayed job, this cancels the job. To cancel other
jobs, use "rheo jobs cancel". Cancelling does not stop a running Repeat, which
appends its next occurrence anyway.

The exit code is 1 if no such event is scheduled, for example because it has
already been appended.`

func (a *app) newCancelCommand() *cobra.Command {
	var key, version string
	cmd := a.refuseEmptyFlags(a.newCommand("cancel STREAM NAME [--key KEY]", "Remove a scheduled event", cobra.ExactArgs(2),
		func(ctx context.Context, args []string) error {
			return a.withStore(ctx, func(c *connection) error { return a.cancelEvent(ctx, c.Stream(args[0]), key, args[1], version) })
		}))
	cmd.Long = cancelHelp
	cmd.Example = "  rheo cancel users reminder --key customer-7"
	cmd.Flags().StringVar(&key, "key", "", "the `KEY` of the event")
	cmd.Flags().StringVar(&version, "if-version", "", "only if the event still has this `VERSION`, which \"rheo scheduled --json\" shows")
	return cmd
}

func (a *app) cancelEvent(ctx context.Context, stream *rheo.Stream, key, name, version string) error {
	delayed := findJobsByEventID(ctx, stream, []string{name}, jobs.Queued)
	cancelled, err := stream.CancelVersion(ctx, key, name, version)
	if err == nil && !cancelled && key == "" && version == "" {
		key, err = a.findKey(ctx, stream, name)
		if key != "" {
			cancelled, err = stream.Cancel(ctx, key, name)
		}
	}
	if err != nil {
		return err
	}
	what := quoteWord(name)
	if key != "" {
		what += " of key " + quoteWord(key)
	}
	result := map[string]any{"stream": stream.Name(), "key": key, "name": name, "cancelled": cancelled}
	text := fmt.Sprintf("cancelled the event %s in stream %s", what, stream.Name())
	if id := findCancelledJob(ctx, stream, delayed, key); cancelled && id != "" {
		result["job_id"] = id
		text = fmt.Sprintf("cancelled the job %s and its scheduled event", quoteWord(id))
	}
	if cancelled || a.json {
		err = a.printResult(result, "%s", text)
	}
	if cancelled || err != nil {
		return err
	}
	fate := "appended or cancelled"
	if version != "" {
		what += " with this version"
		fate = "rescheduled, " + fate
	}
	return withAdvice(fmt.Errorf("no event %s is scheduled in stream %s; it may have been %s", what, stream.Name(), fate),
		"To see what is scheduled:\n  %s", a.formatCommand("scheduled", quoteWord(stream.Name())))
}

// findCancelledJob returns the ID of the job that was cancelled along with its scheduled event, or "". before has the
// jobs that were queued until then.
func findCancelledJob(ctx context.Context, stream *rheo.Stream, before []jobs.Record, key string) string {
	for i := range before {
		if before[i].Key != key {
			continue
		}
		r, err := jobs.NewAdmin(stream.Client()).Get(ctx, before[i].ID)
		if err == nil && r.Status == jobs.Cancelled {
			return r.ID
		}
	}
	return ""
}

// findKey returns the key of the only scheduled event with this name, provided that the name is also its ID. Any other
// name, such as "reminder", could belong to any key, so the user must give the key.
func (a *app) findKey(ctx context.Context, stream *rheo.Stream, name string) (key string, err error) {
	for e, err := range stream.Scheduled(ctx, rheo.Filter{}) {
		switch {
		case err != nil:
			return "", err
		case e.Name != name:
		case e.ID != name || key != "":
			return "", withAdvice(fmt.Errorf("the name %s needs a key, so nothing was cancelled", quoteWord(name)), "For example:\n  %s",
				a.formatCommand("cancel", quoteWord(stream.Name()), quoteWord(name), "--key", quoteWord(e.Key)))
		default:
			key = e.Key
		}
	}
	return key, nil
}

// countScheduled returns 0 on error, because the count is only informational.
func countScheduled(ctx context.Context, stream *rheo.Stream) int64 {
	info, _ := stream.ScheduleInfo(ctx)
	return info.Waiting
}

// dueLateAfter is how late a scheduled event must be for doctor to report it. Keep it in sync with
// docs/guides/doctor.md.
const dueLateAfter = 10 * time.Second

func (d *doctor) checkScheduled(ctx context.Context, found *database.Findings) error {
	var waiting int64
	for _, s := range d.streams {
		info, err := d.conn.Stream(s.Name).ScheduleInfo(ctx)
		if err != nil && !errors.Is(err, rheo.ErrNotFound) && !errors.Is(err, rheo.ErrUnsupported) {
			return err
		}
		waiting += info.Waiting
		name := quoteWord(s.Name)
		if info.Late > dueLateAfter {
			found.Addf(database.Warning, "%s has %s, and the first has been due for %s.", name, countOf(info.Waiting, "scheduled event"), formatDuration(info.Late)).
				Advise("Start a consumer of the stream; if one is running, see its log. Without consumers, run this regularly:",
					d.app.formatCommand("scheduled", name, "--append-due"))
		}
	}
	found.Otherwisef("Scheduled events: %s. None is late.", formatNumber(waiting))
	return nil
}
