package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/cmd/rheo/internal/database"
	"github.com/rheo-go/rheo/diagnosis"
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/store"
)

// The thresholds for doctor's findings. Keep them in sync with docs/guides/doctor.md.
const (
	unreadAfter    = 10 * time.Minute // running consumers check in more often than this
	manyRemovable  = 10_000
	retentionGrace = 2 * time.Second
	largeStream    = 1_000_000
	hotFactor      = 3    // relative to the average of the other partitions
	hotEvents      = 1000 // below this, skew may be chance
	sampledEvents  = 200
)

type streamState struct {
	rheo.StreamInfo
	groups []rheo.GroupInfo
}

func (d *doctor) listStreamChecks() []database.Check {
	return []database.Check{
		{Name: "schema", Essential: true, Examine: d.checkSchema},
		{Name: "retention", Examine: d.checkRetention},
		{Name: "groups", Examine: d.checkGroups},
		{Name: "dead letters", Examine: d.checkDeadLetters},
		{Name: "scheduled", Examine: d.checkScheduled},
		{Name: "partitions", Examine: d.checkPartitions},
	}
}

// checkSchema opens the store, and loads the streams and groups for the later checks.
func (d *doctor) checkSchema(ctx context.Context, found *database.Findings) (err error) {
	d.conn, err = d.app.connect(ctx, d.app.storeURL(), using)
	if advised, ok := errors.AsType[*advisedError](err); ok {
		advice, command, _ := strings.Cut(d.app.hidePasswords(advised.advice), "\n")
		found.Addf(database.Problem, "%v", err).Advise(advice, strings.TrimSpace(command))
		return nil
	} else if err != nil {
		return err
	}
	streams, err := d.conn.Streams(ctx)
	if err != nil {
		return err
	}
	groups, err := d.conn.Groups(ctx)
	if err != nil {
		return err
	}
	byStream := make(map[string][]rheo.GroupInfo)
	for _, g := range groups {
		byStream[g.Stream] = append(byStream[g.Stream], g)
	}
	for _, info := range streams {
		// Only Info counts the events that are past the retention limit.
		if info.Events > 0 && (info.Config.MaxAge > 0 || info.Config.MaxEvents > 0) {
			info, err = d.conn.Stream(info.Name).Info(ctx)
			if errors.Is(err, rheo.ErrNotFound) {
				continue // it was just deleted
			} else if err != nil {
				return err
			}
		}
		d.streams = append(d.streams, streamState{info, byStream[info.Name]})
	}
	found.Addf(database.OK, "It is up to date, and has %s and %s.", countOf(len(d.streams), "stream"), countOf(len(groups), "group"))
	return nil
}

func (d *doctor) checkRetention(ctx context.Context, found *database.Findings) error {
	isBehind, err := d.findRetentionBehind(ctx)
	if err != nil {
		return err
	}
	for _, s := range d.streams {
		name := quoteWord(s.Name)
		nameHeld := func() string { return quoteWord(nameAlone(ctx, d.conn.Stream(s.Name).Group(s.HeldBy))[0]) }
		hasConsumers := slices.ContainsFunc(s.groups, func(g rheo.GroupInfo) bool { return g.Idle < unreadAfter })
		switch {
		case s.Config.MaxAge <= 0 && s.Config.MaxEvents <= 0:
			level := database.Note
			if s.Events >= largeStream {
				level = database.Warning
			}
			found.Addf(level, "%s has %s and no limit, so it grows forever.", name, countOf(s.Events, "event")).
				Advise("Removed events cannot be replayed, so a limit prevents you from using the stream to rebuild a read model. "+
					"If you do not need old events, set one:", d.app.formatCommand("stream set", name, "--max-age 30d"))
		case isBehind[s.Name] && s.Removable > s.Overdue:
			found.Addf(database.Warning, "%s keeps %s beyond its limit that no group needs, so retention is behind.", name, countOf(s.Removable, "event")).
				Advise("If you have just lowered the limit, wait. Otherwise check that its consumers are running, and look for errors in "+
					"their log and for load on the database. To remove the events now:", d.app.formatCommand("trim", name))
		case s.Overdue > 0 && slices.ContainsFunc(s.groups, func(g rheo.GroupInfo) bool { return g.Name == s.HeldBy && isHeldByWaiting(&s.StreamInfo, &g) }):
			found.Addf(database.Warning, "%s keeps %s beyond its limit, because more than a tenth of them wait in the group %s.",
				name, countOf(s.Overdue, "event"), quoteWord(s.HeldBy)).
				Advise("They are removed when the waiting events are finished or given up. See what they are waiting for:",
					d.app.formatCommand("pending", nameHeld(), quoteWord(s.HeldBy)))
		case s.Overdue > 0:
			found.Addf(database.Warning, "%s keeps %s beyond its limit, because the group %s is behind.",
				name, countOf(s.Overdue, "event"), quoteWord(s.HeldBy)).
				Advise("Let the group catch up, or delete it. See what is left:", d.app.formatCommand("lag", nameHeld(), quoteWord(s.HeldBy)))
		case s.Events > 0 && !hasConsumers:
			found.Addf(database.Note, "%s has a limit, but no consumer that would remove old events.", name).
				Advise("Run this regularly:", d.app.formatCommand("trim", name))
		}
	}
	found.Otherwisef("Every stream has a limit, and no group keeps older events.")
	return nil
}

// findRetentionBehind returns the streams whose retention is not keeping up. A busy stream always has a few seconds'
// worth of removable events, so we wait briefly and flag a stream only if those events are still not all removed.
func (d *doctor) findRetentionBehind(ctx context.Context) (map[string]bool, error) {
	candidates := make(map[string]*streamState)
	for i := range d.streams {
		s := &d.streams[i]
		if s.Removable >= max(manyRemovable, s.Events/10) {
			candidates[s.Name] = s
		}
	}
	if len(candidates) == 0 {
		return nil, nil
	}
	select {
	case <-time.After(retentionGrace):
	case <-ctx.Done():
	}
	later, err := d.conn.Streams(ctx)
	isBehind := make(map[string]bool)
	for i := range later {
		s, isCandidate := candidates[later[i].Name]
		if isCandidate {
			isBehind[s.Name] = sumOf(later[i].First)-sumOf(s.First) < s.Removable
		}
	}
	return isBehind, err
}

func sumOf(sequences []int64) (sum int64) {
	for _, n := range sequences {
		sum += n
	}
	return sum
}

// checkGroups also collects the findings that checkDeadLetters reports.
func (d *doctor) checkGroups(ctx context.Context, found *database.Findings) error {
	groups, err := d.app.diagnoseGroups(ctx, d.conn.Client, func() ([]rheo.GroupInfo, error) { return d.conn.Groups(ctx) })
	if err != nil {
		return err
	}
	d.deadLetters = database.Findings{}
	findings := d.reportAbandoned(sortFindings(groups...), found)
	for i := range findings {
		f := &findings[i]
		if f.Cause == diagnosis.DeadLetters {
			d.deadLetters = append(d.deadLetters, d.app.convertFinding(f))
		} else {
			*found = append(*found, d.app.convertFinding(f))
		}
	}
	found.Otherwisef("Every group has a consumer, and none fails, is paused or has a backlog.")
	return nil
}

// reportAbandoned adds one finding for all groups that retention has stopped waiting for, and returns the findings that
// it doesn't cover. The finding keeps the level of the worst group, because a group that is still needed is losing
// events.
func (d *doctor) reportAbandoned(findings []groupFinding, found *database.Findings) []groupFinding {
	abandonedAfter := make(map[string]time.Duration)
	for i := range d.streams {
		abandonedAfter[d.streams[i].Name] = d.streams[i].Config.AbandonedAfter
	}
	isAbandoned := make(map[*rheo.GroupInfo]bool)
	var level database.Level
	var commands []string
	for i := range findings {
		f := &findings[i]
		limit := abandonedAfter[f.group.Stream]
		if f.Cause != diagnosis.NoConsumer || limit <= 0 || f.group.Idle <= limit {
			continue
		}
		isAbandoned[f.group] = true
		level = cmp.Or(level, levelOfSeverity[f.Severity]) // the most severe finding comes first
		commands = append(commands, d.app.formatCommand("group delete", quoteWord(f.group.Stream), quoteWord(f.group.Name)))
	}
	if len(commands) == 0 {
		return findings
	}
	slices.Sort(commands)
	*found = append(*found, database.Finding{
		Level: level, Cause: string(diagnosis.NoConsumer),
		Text: wording.CountVerb(int64(len(commands)), "group", "is", "are") + " abandoned. Such a group has had no consumer for " +
			"longer than its stream's --abandoned-after, so retention may remove events that it has not read.",
		Advice:  "If you still need a group, start its processes. Otherwise, delete it:",
		Command: strings.Join(commands, "\n"),
	})
	return slices.DeleteFunc(findings, func(f groupFinding) bool {
		return isAbandoned[f.group] && (f.Cause == diagnosis.NoConsumer || f.Cause == diagnosis.Missed)
	})
}

var levelOfSeverity = map[diagnosis.Severity]database.Level{
	diagnosis.Critical: database.Problem, diagnosis.Warning: database.Warning, diagnosis.Info: database.Note,
}

func (a *app) convertFinding(f *groupFinding) database.Finding {
	return database.Finding{
		Level: levelOfSeverity[f.Severity], Cause: string(f.Cause), Text: f.describe(), Advice: f.Advice, Command: a.formatAdvised(f.Command),
	}
}

func (d *doctor) checkDeadLetters(_ context.Context, found *database.Findings) error {
	if d.deadLetters == nil {
		found.Addf(database.Skipped, "The groups could not be read.")
	}
	*found = append(*found, d.deadLetters...)
	found.Otherwisef("There are none.")
	return nil
}

// checkPartitions looks for hot partitions. It compares how many events each has ever received, because MaxEvents evens
// out their current sizes.
func (d *doctor) checkPartitions(ctx context.Context, found *database.Findings) error {
	for _, s := range d.streams {
		total := sumOf(s.Last)
		most := slices.Max(s.Last)
		others := int64(len(s.Last) - 1)
		if most < hotEvents || most*others <= hotFactor*(total-most) {
			continue
		}
		hot := slices.Index(s.Last, most)
		sample := store.ReadRequest{Stream: s.Name, Partition: hot, After: most - sampledEvents, Limit: sampledEvents}
		latest, err := d.conn.store.Read(store.AllowShortPage(ctx), sample)
		if err != nil {
			return err
		}
		found.Addf(database.Warning, "%s has %d partitions, but partition %d got %d%% of the events.%s",
			quoteWord(s.Name), len(s.Last), hot, most*100/total, describeBusiestKey(latest)).
			Advise("If its groups fall behind, choose a key with more values, such as the order instead of the shop.", "")
	}
	found.Otherwisef("No partition gets far more events than the others.")
	return nil
}

func describeBusiestKey(events []rheo.Event) string {
	counts := make(map[string]int)
	busiest := ""
	for i := range events {
		if key := events[i].Key; key != "" {
			counts[key]++
			if counts[key] > counts[busiest] {
				busiest = key
			}
		}
	}
	if busiest == "" {
		return ""
	}
	return fmt.Sprintf(" The key %.100q has %d of its latest %d.", busiest, counts[busiest], len(events))
}
