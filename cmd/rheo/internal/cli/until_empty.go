package cli

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
)

// With --until-empty, rheo consume exits once the group has finished all events. That can take hours if an event is
// waiting for a retry, so the command says what it is waiting for instead of appearing to hang.

// waitUntilFinished waits until the group has no unfinished events in the consumer's partitions, and returns false if
// ctx is cancelled first. It also waits for events that other consumers have leased, because they may be redelivered.
func (c *consumption) waitUntilFinished(ctx context.Context, group *rheo.Group, consumer *rheo.Consumer) bool {
	const interval = 25 * time.Millisecond
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	reports := waitReports{app: c.app, partitions: c.options.consumer.Partitions}
	// Scheduled events that are due must count as unfinished. The consumer reports any store errors.
	_, _ = group.Stream().AppendDue(ctx)
	for {
		info, err := group.Info(ctx)
		if err == nil && !slices.ContainsFunc(info.Partitions, func(p rheo.PartitionInfo) bool {
			return p.Unfinished > 0 && reports.includesPartition(p.Partition)
		}) {
			return true
		}
		reports.printIfIdle(ctx, group, consumer)
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return false
		}
	}
}

// waitReports tells the user what the consumer is waiting for once it has been idle for a second.
type waitReports struct {
	app        *app
	partitions []int     // all if empty
	next       time.Time // when to check again
	last       string
}

func (w *waitReports) includesPartition(partition int) bool {
	return len(w.partitions) == 0 || slices.Contains(w.partitions, partition)
}

// printIfIdle prints a report, unless it would repeat the last one or the wait is nearly over.
func (w *waitReports) printIfIdle(ctx context.Context, group *rheo.Group, consumer *rheo.Consumer) {
	now := time.Now()
	if w.next.IsZero() || consumer.Health().InFlight > 0 {
		w.next = now.Add(time.Second)
	}
	if now.Before(w.next) {
		return
	}
	w.next = now.Add(time.Second)
	text, until := w.describeWait(ctx, group)
	if text == "" {
		text = w.describeLimit(ctx, group)
		until = now.Add(5 * time.Second)
	}
	if text == "" || text == w.last || until.Before(w.next) || consumer.Health().InFlight > 0 {
		return
	}
	w.next = until
	w.last = text
	w.app.printNote("%s", text)
}

// describeWait says what the group is waiting for, and until when. It returns "" if any pending event has no delay.
func (w *waitReports) describeWait(ctx context.Context, group *rheo.Group) (text string, until time.Time) {
	var waiting, held int
	var next, other *rheo.PendingEvent
	pauses := readPauses(ctx, group)
	if pauses.Group == rheo.LimitPause { // the consumer logs that, and no retry comes before the pause ends
		return "", time.Time{}
	}
	for event, err := range group.Pending(ctx) {
		switch {
		case err != nil || event.Until.IsZero() && w.includesPartition(event.Partition):
			return "", time.Time{}
		case !w.includesPartition(event.Partition):
		case event.Consumer != "":
			held++
			other = &event
		case pauses.HasPausedKey(event.Key): // its retry may be due long before the pause ends
		default:
			waiting++
			if next == nil || event.Until.Before(next.Until) {
				next = &event
			}
		}
	}
	switch {
	case next != nil:
		verb := "wait"
		if waiting == 1 {
			verb = "waits"
		}
		return fmt.Sprintf("%s %s for a retry; the next at %s: %s", countOf(waiting, "event"), verb, formatClock(next.Until), describePending(next)),
			next.Until
	case other != nil:
		return fmt.Sprintf("%s handled by other consumers, such as %s", countOf(held, "event"), formatText(other.Consumer)), other.Until
	}
	return "", time.Time{}
}

// describeLimit describes a paused key or a throttle, or returns "". describeWait misses these, because the affected
// events have no delay of their own.
func (w *waitReports) describeLimit(ctx context.Context, group *rheo.Group) string {
	info, err := group.Info(ctx)
	if err != nil || !info.HasLimits {
		return ""
	}
	states, err := diagnosis.Reader{Client: group.Stream().Client(), SkipDeadLetters: true}.Read(ctx, info)
	if err != nil {
		return ""
	}
	for _, f := range diagnosis.Diagnose(&states[0]).Findings {
		if f.Cause == diagnosis.KeyPaused || f.Cause == diagnosis.Throttled {
			return w.app.formatGroupFinding(&groupFinding{Finding: f, group: &info})
		}
	}
	return ""
}
