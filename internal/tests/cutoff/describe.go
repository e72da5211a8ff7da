package cutoff

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// To compare the state after an interrupted call with the state after an undisturbed one, the test describes each as
// sorted lines of text, which also makes differences easy to print:
//
//	unexpected: billing has dead 0-first-1 (ada, "ada") after 1 attempts: the card of ada was declined

// describe returns the stream's user-visible state as sorted lines, omitting details that vary between setups.
func (s *setup) describe() []string {
	s.t.Helper()
	ctx := s.t.Context()
	streams, err := s.other.store.Streams(ctx, s.name)
	s.must(err)
	if len(streams) == 0 {
		return []string{"there is no stream"}
	}
	lines := []string{fmt.Sprintf("stream %+v, from %v to %v", streams[0].Config, streams[0].First, streams[0].Last)}
	lines = append(lines, s.describeLog()...)
	groups, err := s.other.store.Groups(ctx, s.name)
	s.must(err)
	for i := range groups {
		lines = append(lines, s.describeGroup(&groups[i])...)
	}
	if s.call.describe != nil {
		lines = append(lines, s.call.describe(s)...)
	}
	slices.Sort(lines)
	return lines
}

// describeHeld reports which leased events were given up, by trying to renew their leases. The renewal changes nothing,
// because the clock is frozen.
func describeHeld(s *setup) (lines []string) {
	s.t.Helper()
	request := store.RenewRequest{Stream: s.name, Group: groupName, LeaseDuration: time.Hour}
	for _, d := range s.held {
		request.Leases = append(request.Leases, d.Lease)
	}
	results, err := s.other.store.Renew(s.t.Context(), request)
	s.must(err)
	for i, result := range results {
		lines = append(lines, fmt.Sprintf("the renewal of %s returns %v", s.held[i].ID, result))
	}
	return lines
}

// describeLog numbers each partition's events without counting those of the other process, which may land before or
// after the call's events.
func (s *setup) describeLog() (lines []string) {
	s.t.Helper()
	var counts [partitions]int
	for e, err := range s.other.stream.Query(s.t.Context(), rheo.Filter{}, nil) {
		s.must(err)
		if e.Type == byNeighbor {
			lines = append(lines, "event "+describeEvent(&e))
			continue
		}
		counts[e.Partition]++
		lines = append(lines, fmt.Sprintf("event %s, number %d of partition %d", describeEvent(&e), counts[e.Partition], e.Partition))
	}
	for e, err := range s.other.stream.Scheduled(s.t.Context(), rheo.Filter{}) {
		s.must(err)
		lines = append(lines, fmt.Sprintf("scheduled %s as %s at %s", describeEvent(&e.Event), e.Name, s.describeTime(e.At)))
	}
	return lines
}

func (s *setup) describeGroup(g *rheo.GroupInfo) []string {
	s.t.Helper()
	ctx := s.t.Context()
	lines := []string{fmt.Sprintf("%s has ordering %s, %d attempts, filter %v, pause %q; %d unfinished, %d in flight, %d dead, %d missed",
		g.Name, g.Config.Ordering, g.Config.MaxAttempts, g.Config.Filter.Keys, g.Paused, g.Unfinished, g.InFlight, g.DeadLetters, g.Missed)}
	pending, err := s.other.store.Pending(ctx, store.PendingRequest{Stream: s.name, Group: g.Name, Limit: store.MaxBatch})
	s.must(err)
	for _, e := range pending {
		lines = append(lines, fmt.Sprintf("%s has pending %d/%d with %q until %s after %d attempts: %s",
			g.Name, e.Partition, e.Sequence, e.Consumer, s.describeTime(e.Until), e.Attempts, e.LastError))
	}
	letters, err := s.other.store.DeadLetters(ctx, s.name, g.Name, nil, store.MaxBatch)
	s.must(err)
	for i := range letters {
		letter := &letters[i]
		lines = append(lines, fmt.Sprintf("%s has dead %s after %d attempts: %s", g.Name, describeEvent(&letter.Event), letter.Attempts, letter.Reason))
	}
	for _, hold := range g.Holds {
		lines = append(lines, fmt.Sprintf("%s holds back %s %q: %s", g.Name, hold.Kind, hold.Key, hold.Reason))
	}
	return append(lines, s.describeLimits(g)...)
}

// limitState mirrors some of the JSON fields in a [store.LimitRecord]'s value.
type limitState struct {
	Key            string `json:"key,omitempty"`
	ThrottledUntil int64  `json:"throttled_until,omitempty"`
	PausedUntil    int64  `json:"paused_until,omitempty"`
	PauseReason    string `json:"pause_reason,omitempty"`
}

// describeLimits reads the raw records, because Group.Limits hides a limit until AnnounceLimits has been called.
func (s *setup) describeLimits(g *rheo.GroupInfo) []string {
	s.t.Helper()
	request := store.ReadLimitsRequest{LimitGroup: store.LimitGroup{Stream: s.name, Group: g.Name}, Latest: 10}
	records, _, err := s.other.store.(store.LimitKeeper).ReadLimits(s.t.Context(), request)
	s.must(err)
	lines := []string{fmt.Sprintf("%s announces limits: %t", g.Name, g.HasLimits)}
	for _, record := range records {
		var state limitState
		s.must(json.Unmarshal([]byte(record.Value), &state))
		lines = append(lines, fmt.Sprintf("%s limits %q: paused %t, throttled %t: %s",
			g.Name, state.Key, state.PausedUntil != 0, state.ThrottledUntil != 0, state.PauseReason))
	}
	return lines
}

func describeEvent(e *rheo.Event) string { return fmt.Sprintf("%s (%s, %s)", e.ID, e.Key, e.Payload) }

func (s *setup) describeTime(t time.Time) string {
	if t.IsZero() {
		return "no time"
	}
	return t.Sub(s.start).Round(time.Minute).String()
}

// describeByUsing is like describe, but also consumes the whole stream and describes the deliveries. That exposes
// hidden faults, such as a stale cache or a partition with a different configuration. If the call deleted the stream or
// the group, it re-creates them first.
func (s *setup) describeByUsing() []string {
	s.t.Helper()
	if s.call.changesSettings {
		return append(s.useUp(), s.describe()...)
	}
	lines := s.describe()
	if !slices.ContainsFunc(lines, func(line string) bool { return strings.HasPrefix(line, groupName) }) {
		lines = append(lines, fmt.Sprintf("the database has %d records", s.countRecords()))
		s.create()
	}
	return append(lines, s.useUp()...)
}

// useUp appends an event to each partition, acknowledges all events, and describes the deliveries as sorted lines.
func (s *setup) useUp() (lines []string) {
	s.t.Helper()
	s.appendEvents(s.other, s.newEvent(0, "last", "new", "zoe"), s.newEvent(1, "last", "new", "zoe"))
	s.config.Clock.advance(3 * time.Hour) // past every lease and delay
	for more := true; more; {
		deliveries, report := s.fetch(s.other, groupName)
		var settlements []store.Settlement
		for _, d := range deliveries {
			lines = append(lines, fmt.Sprintf("delivered %s in attempt %d with ordering %s", describeEvent(&d.Event), d.Attempt, report.Ordering))
			settlements = append(settlements, newSettlement(d, store.Acknowledge))
		}
		if len(settlements) > 0 {
			s.must(s.settle(s.t.Context(), s.other, settlements))
		}
		more = len(deliveries) > 0 || report.Skipped > 0
	}
	slices.Sort(lines)
	return lines
}
