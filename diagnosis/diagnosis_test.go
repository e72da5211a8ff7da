package diagnosis

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// The incidents of internal/tests/incidents test the diagnosis with real consumers. These tests have the states that are hard to stage.

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var now = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

// withBacklog returns a group with consumers, whose oldest event has this age.
func withBacklog(notReached int64, age time.Duration) rheo.GroupInfo {
	return rheo.GroupInfo{
		HasConsumers: true, Unfinished: notReached + 1, InFlight: 1, NotReached: notReached, Claimable: notReached, OldestUnfinished: now.Add(-age),
		Partitions: []rheo.PartitionInfo{{Last: notReached + 1, Unfinished: notReached + 1, InFlight: 1, NotReached: notReached}},
	}
}

func minute(arrived, finished int64) Trend { return Trend{time.Minute, arrived, finished} }

func TestDiagnose(t *testing.T) {
	t.Parallel()
	unread := rheo.GroupInfo{HasConsumers: true, Unfinished: 50, Retrying: 50, WaitingForTime: 50, OldestUnfinished: now.Add(-time.Hour)}
	for name, c := range map[string]struct {
		state   State
		want    string // the severity and the cause of each finding
		outlook string
		keepsUp bool
	}{
		"many unfinished events of a fast group":     {State{Group: withBacklog(5000, time.Hour/2), Trend: minute(3e6, 3e6)}, "", "", true},
		"young events without a trend":               {State{Group: withBacklog(100, time.Second)}, "", "", true},
		"too early to tell":                          {State{Group: withBacklog(100, 3*time.Second)}, "", "", false},
		"growth that has just begun":                 {State{Group: withBacklog(100, 3*time.Second), Trend: minute(150, 50)}, "", "", false},
		"a backlog without a trend":                  {State{Group: withBacklog(100, time.Minute)}, "info backlog", "", false},
		"an old backlog without a trend":             {State{Group: withBacklog(100, 24*time.Hour)}, "info backlog", "", false},
		"a backlog that stays":                       {State{Group: withBacklog(6000, 10*time.Minute), Trend: minute(600, 600)}, "info backlog", "is not shrinking", false},
		"a backlog that grows":                       {State{Group: withBacklog(1074, time.Minute), Trend: minute(900, 600)}, "info falling_behind", "15/s arrived and 10/s were finished, so the backlog is growing by 5/s", false},
		"a rebuild from old events":                  {State{Group: withBacklog(1200, 999*time.Hour), Trend: minute(0, 300)}, "info backlog", "clear in 4 min", false},
		"a rebuild that takes a day":                 {State{Group: withBacklog(432_000, time.Hour), Trend: minute(0, 300)}, "info backlog", "clear in 24 h", false},
		"too few events for a forecast":              {State{Group: withBacklog(100, time.Minute), Trend: minute(0, 1)}, "info backlog", "too few events", false},
		"an idle group that has just lost its last":  {State{}, "info no_consumer", "", false},
		"a forgotten group":                          {State{Group: rheo.GroupInfo{Idle: 72 * time.Hour, Missed: 7}}, "warning no_consumer, info missed", "", false},
		"old dead letters":                           {State{Group: rheo.GroupInfo{HasConsumers: true, DeadLetters: 3, LastFailedAt: now.Add(-48 * time.Hour)}}, "info dead_letters", "", true},
		"failures whose errors were not read":        {State{Group: unread}, "critical retrying", "", false},
		"an outage comes before a new dead letter":   {State{Group: rheo.GroupInfo{Unfinished: 9, Claimable: 9, OldestUnfinished: now.Add(-time.Hour), DeadLetters: 1, LastFailedAt: now}}, "critical no_consumer, warning dead_letters", "", false},
		"a pause explains why there is no consumer":  {State{Group: rheo.GroupInfo{Paused: "repair", Unfinished: 9, Idle: time.Hour}}, "warning paused", "", false},
		"a throttle explains why nothing is fetched": {State{Group: withBacklog(100, time.Minute), Trend: minute(0, 0), Limits: []rheo.Limit{{Kind: rheo.LimitThrottle, Until: now.Add(time.Hour)}}}, "info throttled", "", false},
	} {
		c.state.Now = now
		report := Diagnose(&c.state)
		var got []string
		for _, f := range report.Findings {
			got = append(got, fmt.Sprint(f.Severity, " ", f.Cause))
		}
		hasOutlook := report.Outlook != nil && strings.Contains(report.Outlook.Text, c.outlook)
		if strings.Join(got, ", ") != c.want || report.KeepsUp != c.keepsUp || hasOutlook != (c.outlook != "") {
			t.Errorf("%s: got %q, keeps up %v, outlook %+v", name, got, report.KeepsUp, report.Outlook)
		}
	}
}

// TestKeepsUpNeedsEvidence states for random groups that one with a growing backlog never keeps up, and that only a backlog of unknown cause lacks advice.
func TestKeepsUpNeedsEvidence(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	number := func() int64 { return random.Int64N(1 << random.IntN(20)) }
	for range 20_000 {
		s := State{Now: now, Group: withBacklog(number(), time.Duration(number())*10*time.Millisecond), Trend: minute(number(), number())}
		s.Group.Config.Rate = rheo.Rate{Events: int(number() % 3), Per: time.Second}
		report := Diagnose(&s)
		isOld := now.Sub(s.Group.OldestUnfinished) >= backlogAge
		if report.KeepsUp && s.Group.NotReached > 0 && isOld && s.Trend.Arrived > s.Trend.Finished*11/10+2 {
			t.Fatalf("%+v keeps up", s)
		}
		if report.Outlook != nil && (len(report.Findings) == 0 || !report.Outlook.DoneAt.IsZero() && !report.Outlook.DoneAt.After(now)) {
			t.Fatalf("%+v has %+v and %+v", s, report.Findings, report.Outlook)
		}
		mayLackAdvice := []Cause{Backlog, FallingBehind}
		lacksAdvice := func(f Finding) bool { return f.Advice == "" && !slices.Contains(mayLackAdvice, f.Cause) }
		if slices.ContainsFunc(report.Findings, func(f Finding) bool { return lacksAdvice(f) || !slices.Contains(causes, f.Cause) }) {
			t.Fatalf("%+v has %+v", s, report.Findings)
		}
	}
}

func TestHistory(t *testing.T) {
	t.Parallel()
	var h History
	add := func(id string, seconds int, last, unfinished int64) Trend {
		g := rheo.GroupInfo{ID: id, Unfinished: unfinished, Partitions: []rheo.PartitionInfo{{Last: last}}}
		return h.Add(&g, now.Add(time.Duration(seconds)*time.Second))
	}
	check := func(what string, got, want Trend) {
		t.Helper()
		if got != want {
			t.Errorf("%s: got %+v, want %+v", what, got, want)
		}
	}
	check("one reading", add("steady", 0, 0, 0), Trend{})
	for second := 1; second < 600; second++ {
		add("steady", second, int64(15*second), int64(5*second))
	}
	check("the last minute", add("steady", 600, 9000, 3000), minute(900, 600))
	check("another group with the same name", add("new", 600, 0, 0), Trend{})

	add("burst", 600, 0, 0)
	add("burst", 630, 10_000, 9000)
	check("a burst that is being worked off", add("burst", 660, 10_000, 6000), Trend{30 * time.Second, 0, 3000})

	add("replay", 600, 500, 0)
	check("a replay", add("replay", 660, 500, 400), Trend{})
	check("after a replay", add("replay", 670, 520, 300), Trend{10 * time.Second, 20, 120})

	check("after a long gap", add("steady", 6000, 9000, 0), Trend{})
	if len(h.readings) != 1 {
		t.Errorf("the history keeps %d groups, although only one was read lately", len(h.readings))
	}
}

func TestDeadLetterThatComesBetweenTwoReads(t *testing.T) {
	t.Parallel()
	s := State{Now: now, Group: rheo.GroupInfo{HasConsumers: true, DeadLetters: 12}, DeadLetters: make([]rheo.DeadLetter, 13)}
	if got := Diagnose(&s).Findings[0].Summary; !strings.HasPrefix(got, "has 13 dead letters from") {
		t.Errorf("the group %s", got)
	}
}
