package rheo

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/store"
)

// Programs call EnsureStream and EnsureGroup on every start, so a deploy can change a setting unnoticed. This file logs
// each change, such as "MaxAge from 30d to 7d". A change that can lose events is logged as a warning that explains how.

// ConfigChange records a change to the configuration of a stream or group.
type ConfigChange struct {
	// Time is when the change was made, according to the clock of the process that made it.
	Time time.Time `json:"time"`
	// Process is the [Options].ProcessName of the client that made the change.
	Process string `json:"process"`
	// Settings lists the fields that changed.
	Settings []SettingChange `json:"settings"`
}

// SettingChange describes a change to one field of [StreamConfig] or [GroupConfig]. The values are formatted for
// display, such as "7d" or "none", and truncated to 200 characters.
type SettingChange struct {
	Name string `json:"name"`
	Old  string `json:"old"`
	New  string `json:"new"`
}

// String returns a description such as "MaxAge from 7d to 30d".
func (c SettingChange) String() string { return c.Name + " from " + c.Old + " to " + c.New }

// maxRevision is the largest integer that every JSON parser preserves exactly.
const maxRevision = 1<<53 - 1

// configCall is a store call that may change a StreamConfig or GroupConfig.
type configCall[C any] struct {
	client *Client
	logger *slog.Logger // includes the stream and group names
	call   func(context.Context) error
	// read returns the stored configuration.
	read func(context.Context) (C, error)
	// findLosses maps each setting whose change can lose events to an explanation.
	findLosses func(before, after *C) map[string]string
}

// run makes the call and logs each setting that it changed. The result is nil if the changes are unknown.
//
// Our own stores record the configuration before and after their atomic update in a changes.Trace. With other stores,
// run reads the configuration before and after the call, so processes that start together may all log the same change.
func (c configCall[C]) run(ctx context.Context) (*changes.Result[C], error) {
	var compared *changes.Result[C]
	if !c.client.store.Capabilities().RecordsChanges {
		before, err := c.read(store.AllowPending(ctx))
		if err != nil && !errors.Is(err, ErrNotFound) {
			return nil, err
		}
		compared = &changes.Result[C]{IsNew: err != nil, Before: before}
	}
	trace := &changes.Trace[C]{Author: changes.Author{Process: c.client.process, Time: time.Now()}}
	err := c.call(trace.AddTo(ctx))
	result := trace.Result()
	if result != nil && errors.Is(err, ErrAmbiguous) { // log now, because a retry may find nothing left to change
		c.logChanges(ctx, "setting may have changed", result)
	}
	if err != nil {
		return nil, err
	}
	if result == nil && compared != nil {
		compared.After, err = c.read(store.AllowPending(ctx))
		if err != nil {
			c.logger.LogAttrs(ctx, slog.LevelWarn, "cannot find out whether settings have changed", slog.Any("error", err))
			return nil, nil //nolint:nilnil // the call itself has worked
		}
		result = compared
	}
	if result != nil {
		c.logChanges(ctx, "setting changed", result)
	}
	return result, nil
}

func (c configCall[C]) logChanges(ctx context.Context, message string, result *changes.Result[C]) {
	if result.IsNew {
		return
	}
	losses := c.findLosses(&result.Before, &result.After)
	for _, s := range changes.List(result.Before, result.After) {
		attrs := []slog.Attr{slog.String("setting", s.Name), slog.String("old", s.Old), slog.String("new", s.New)}
		if loss, canLose := losses[s.Name]; canLose {
			c.logger.LogAttrs(ctx, slog.LevelWarn, message+"; "+loss, attrs...)
		} else {
			c.logger.LogAttrs(ctx, slog.LevelInfo, message, attrs...)
		}
	}
}

func findStreamLosses(before, after *StreamConfig) map[string]string {
	losses := make(map[string]string)
	if isLowerLimit(before.MaxAge, after.MaxAge) {
		losses["MaxAge"] = "events are removed sooner"
	}
	if isLowerLimit(before.MaxEvents, after.MaxEvents) {
		losses["MaxEvents"] = "events are removed sooner"
	}
	if isLowerLimit(before.AbandonedAfter, after.AbandonedAfter) {
		losses["AbandonedAfter"] = "a group without consumers loses events sooner"
	}
	return losses
}

func findGroupLosses(before, after *GroupConfig) map[string]string {
	losses := make(map[string]string)
	if isLowerLimit(before.MaxAttempts, after.MaxAttempts) {
		losses["MaxAttempts"] = "events become dead letters sooner"
	}
	if before.StrictOrder && !after.StrictOrder {
		losses["StrictOrder"] = "later events can overtake a failed one"
	}
	if !after.Filter.covers(&before.Filter) {
		losses["Filter"] = "the group may skip events that the old filter selected"
	}
	return losses
}

// isLowerLimit reports whether a limit has become stricter. Both 0 and -1 mean unlimited.
func isLowerLimit[T ~int | ~int64](before, after T) bool {
	return after > 0 && (before <= 0 || after < before)
}

// revisions pairs the Revision that the program passed with the one stored after the call.
type revisions struct{ wanted, stored int }

// logIgnored warns about settings that were not applied because the program's Revision is too low. The caller sets
// hidesEvents if the stored filter may exclude events that the program's filter selects.
func logIgnored(ctx context.Context, logger *slog.Logger, r revisions, differences []changes.Setting, hidesEvents bool) {
	if r.wanted == 0 {
		return
	}
	if r.stored < r.wanted {
		logger.LogAttrs(ctx, slog.LevelWarn, "the store has not kept Revision; the last process that starts decides the settings",
			slog.Int("revision", r.wanted))
		return
	}
	for _, s := range differences {
		if s.Name == "Revision" {
			continue
		}
		message := "setting not applied; to apply it, raise Revision above the stored one"
		if s.Name == "Filter" && hidesEvents {
			message = "setting not applied, so the stored filter excludes events that this program asks for; " +
				"raise Revision above the stored one, and replay the events that the group has skipped"
		}
		logger.LogAttrs(ctx, slog.LevelWarn, message,
			slog.String("setting", s.Name), slog.String("stored", s.Old), slog.String("wanted", s.New),
			slog.Int("revision", r.wanted), slog.Int("stored_revision", r.stored))
	}
}

// logKeptLimits warns about the limits that a program without a Revision was not allowed to lower or restore.
func logKeptLimits(ctx context.Context, logger *slog.Logger, storedRevision int, differences []changes.Setting) {
	for _, s := range differences {
		logger.LogAttrs(ctx, slog.LevelWarn, "setting not applied, because it would remove events sooner; "+
			"to apply it, set Revision above the stored one or use rheo stream set",
			slog.String("setting", s.Name), slog.String("stored", s.Old), slog.String("wanted", s.New), slog.Int("stored_revision", storedRevision))
	}
}

// logUnset reports stored settings that the program doesn't specify, either because they were removed from its code or
// because an operator added them. If the filter is one of them, that is a warning, because it hides events.
func logUnset(ctx context.Context, logger *slog.Logger, unset []changes.Setting) {
	var others []string
	for _, s := range unset {
		switch s.Name {
		case "Partitions", "IndexKeys", "Start", "Revision": // fixed at creation, or without effect on events
		case "Filter":
			logger.LogAttrs(ctx, slog.LevelWarn, "the stored filter excludes events, and this program has no filter; "+
				"to get all events, set the filter sequence > 0 and raise Revision, or else put the stored filter into the program",
				slog.String("only_stored", s.New))
		default:
			others = append(others, s.Name+"="+s.New)
		}
	}
	if len(others) > 0 {
		logger.LogAttrs(ctx, slog.LevelInfo, "stored settings apply that this program does not have", slog.String("only_stored", strings.Join(others, ", ")))
	}
}

// Creating or deleting a group by mistake is expensive: a new group handles the whole stream again, and may resend a
// year of emails. We can't refuse either call, so both log numbers that make the mistake visible.

// logCreation logs how many events a new group will handle, and how many were trimmed before it could read them. For
// each partition p, the group starts after sequence number after[p].
func (g *Group) logCreation(ctx context.Context, start Position, stream *StreamInfo, after []int64) {
	_, startsAtTime := start.parseTime()
	var events, removed int64
	for p, cursor := range after {
		lastRemoved := stream.First[p] - 1
		if startsAtTime && cursor == lastRemoved {
			cursor = 0 // the timestamps of trimmed events are unknown, so count them all
		}
		events += max(0, stream.Last[p]-max(cursor, lastRemoved))
		removed += max(0, lastRemoved-cursor)
	}
	attrs := []slog.Attr{slog.Int64("events", events), slog.Int64("removed", removed)}
	if removed > 0 {
		g.newLogger().LogAttrs(ctx, slog.LevelWarn, "group created; retention has already removed events that it may need", attrs...)
		return
	}
	g.newLogger().LogAttrs(ctx, slog.LevelInfo, "group created", attrs...)
}

// warnOfConsumers logs each group that is about to be deleted while it has consumers. Without names, it checks all
// groups. It fails only if the store is unreachable, because a damaged group must remain deletable.
func (s *Stream) warnOfConsumers(ctx context.Context, message string, names ...string) error {
	groups, err := s.client.store.Groups(store.AllowPending(ctx), s.name, names...)
	if err == nil {
		err = s.client.addProcesses(ctx, groups)
	}
	if errors.Is(err, ErrUnavailable) {
		return err
	}
	runningHere := s.client.listRunning()
	for i := range groups {
		g := s.Group(groups[i].Name)
		if groups[i].HasConsumers || groups[i].InFlight > 0 || slices.Contains(runningHere, g.storeName()) {
			g.newLogger().LogAttrs(ctx, slog.LevelWarn, message, slog.Duration("last_report", groups[i].Idle.Round(time.Second)))
		}
	}
	return nil
}

// warnOfLostTypes logs the scheduled and unhandled events that the group will skip because its filter has lost their
// type, for example after a rename. before describes the group just before the change. Because a process is waiting to
// start, the function reads only a sample and ignores errors, so its counts are lower bounds.
func (g *Group) warnOfLostTypes(ctx context.Context, before *GroupInfo, after *Filter) {
	const (
		sample      = 1000 // events of each kind
		longestWait = time.Second
	)
	old := &before.Config.Filter
	if len(after.Types) == 0 || len(old.Types) > 0 && len(changes.SubtractTypes(old.Types, after.Types)) == 0 {
		return
	}
	where, _ := old.parse()
	where = slices.DeleteFunc(where, isOnPayload)
	var types []string
	limited, cancel := context.WithTimeout(store.AllowPending(ctx), longestWait)
	defer cancel()
	count := func(n *int, e *Event) {
		wasSelected, _ := checkMatch(limited, where, e)
		if wasSelected && !slices.Contains(after.Types, e.Type) {
			*n++
			types = append(types, e.Type)
		}
	}

	var scheduled, unhandled int
	s := g.stream.client.store
	page, _ := s.Scheduled(limited, store.ScheduledRequest{
		Stream: g.stream.name, Until: endTimestamp.Add(-time.Second), Limit: sample, Bytes: scheduledPageBytes,
	})
	for i := range page {
		page[i].setTimestamp(page[i].At)
		count(&scheduled, &page[i].Event)
	}
	limited = storehook.AllowOmittedPayloads(store.AllowShortPage(limited))
	left := sample
	for event, err := range g.pendingEvents(limited) {
		if err != nil || left == 0 {
			break
		}
		left--
		if event.Sequence <= before.Partitions[event.Partition].Cursor() {
			count(&unhandled, &event.Event)
		}
	}
	left = sample
	for i := range before.Partitions {
		p := &before.Partitions[i]
		if p.NotReached == 0 || left <= 0 || limited.Err() != nil {
			continue
		}
		events, _ := s.Read(limited, store.ReadRequest{Stream: g.stream.name, Partition: p.Partition, After: p.Cursor(), Limit: left})
		left -= len(events)
		for j := range events {
			count(&unhandled, &events[j])
		}
	}
	if len(types) > 0 {
		g.newLogger().LogAttrs(ctx, slog.LevelWarn, "the filter has lost types that still have events, which the group will skip; "+
			"if you need them, keep handling these types, for example with rheo.Upgrade, and replay the skipped events",
			slog.Any("types", changes.UniteTypes(types)), slog.Int("scheduled_at_least", scheduled), slog.Int("unhandled_at_least", unhandled))
	}
}
