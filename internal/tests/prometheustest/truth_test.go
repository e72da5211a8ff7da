package prometheustest

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
	"github.com/rheo-go/rheo/internal/tests/simulation"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the seed of the first generated incident")
	seeds     = flag.Uint64("incidents", 5, "how many incidents to generate")
)

// score counts, for each claim, how often it has applied and how often it was true.
type score map[string]struct{ True, Of int }

func (s score) note(claim string, isTrue bool) bool {
	counts := s[claim]
	counts.Of++
	if isTrue {
		counts.True++
	}
	s[claim] = counts
	return isTrue
}

const namesCause = "the first finding names a true cause"

// TestAlertsTellTheTruth compares the alerts of generated services with what has really happened in them.
func TestAlertsTellTheTruth(t *testing.T) {
	s := make(score)
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { checkSeed(t, seed, s) })
	}
	for claim, counts := range s {
		t.Logf("%s: %d of %d", claim, counts.True, counts.Of)
	}
	if counts := s[namesCause]; 10*counts.True < 9*counts.Of {
		t.Error("fewer than nine in ten first findings name a true cause")
	}
}

func TestAlertsOfRareDrains(t *testing.T) {
	t.Parallel()
	for name, seed := range map[string]uint64{"the rate is too low": 50440, "rare failures stop a busy key": 50348} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkSeed(t, seed, make(score))
		})
	}
}

func TestLateSuccessDoesNotDelayThePageForReleases(t *testing.T) {
	t.Parallel()
	checkSeed(t, 60032, make(score))
}

func TestNoAdviceThatCannotHelp(t *testing.T) {
	t.Parallel()
	for name, seed := range map[string]uint64{"all calls hang": 800025, "a job only releases its events": 800069} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkSeed(t, seed, make(score))
		})
	}
}

func checkSeed(t *testing.T, seed uint64, s score) {
	t.Helper()
	incident := simulation.GenerateOperation(seed)
	var m *monitor
	var last diagnosis.Report
	var mostCalls int64
	advisedAt := make(map[simulation.Limits]int) // the number of the first scrape with this advice
	truth := simulation.Watch(t, incident, scrapeInterval, func(t *testing.T, store rheo.Store, isLast bool) {
		t.Helper()
		if m == nil {
			m = newMonitor(t, store)
		}
		m.scrape(t)
		mostCalls = max(mostCalls, m.calls.Swap(0))
		if !isLast && m.scrapes%5 != 0 {
			return
		}
		last = diagnoseOnce(t, rheo.New(store, &rheo.Options{Observer: &m.calls}))
		mostCalls = max(mostCalls, m.calls.Swap(0))
		at := time.Duration(m.scrapes) * scrapeInterval
		limits := listRaisedLimits(&last)
		canBeChecked := at > incident.SteadyAt+time.Minute && at < incident.Duration-10*time.Minute
		if canBeChecked && limits != (simulation.Limits{}) && advisedAt[limits] == 0 {
			advisedAt[limits] = m.scrapes
		}
	})
	alerts := m.listAlerts(t)
	isCritical := func(a alert) bool { return a.Severity == "critical" }
	describe := fmt.Sprintf("%v\n%+v\ntruth %+v\nalerts %+v\nat the end %+v", &incident, incident.Operation, truth, alerts, last)
	check := func(claim string, isTrue bool) {
		if !s.note(claim, isTrue) {
			t.Errorf("not true: %s\n%s", claim, describe)
		}
	}
	check("monitoring stays within its budget of store calls", mostCalls <= callBudget)
	for limits, scrape := range advisedAt {
		raised := incident
		raised.Raise = simulation.Raise{At: time.Duration(scrape) * scrapeInterval, Limits: limits}
		replayed := simulation.Watch(t, raised, scrapeInterval, func(*testing.T, rheo.Store, bool) {})
		before := sum(truth.Backlog[scrape:])
		after := sum(replayed.Backlog[scrape:])
		t.Logf("with %+v, the summed backlog changes from %d to %d", raised.Raise, before, after)
		check("raising a limit as advised improves the backlog", after < before)
	}
	if truth.MassRejection > 0 {
		isInTime := func(a alert) bool { return isCritical(a) && a.At <= truth.MassRejection+10*time.Minute }
		check("a mass rejection pages within 10 minutes", slices.ContainsFunc(alerts, isInTime))
	}
	if len(incident.Causes) == 0 && truth.DrainsFallBehind {
		isOther := func(a alert) bool { return a.Name != "RheoGroupFallsBehind" }
		check("a job that falls behind without a mishap gets no other alert", !slices.ContainsFunc(alerts, isOther))
		return
	}
	if len(incident.Causes) == 0 {
		check("a healthy service fires no alert", len(alerts) == 0)
		return
	}
	if truth.Standstill > 0 {
		isInTime := func(a alert) bool { return isCritical(a) && a.At <= truth.Standstill+5*time.Minute }
		check("a standstill pages within 5 minutes of being overdue", slices.ContainsFunc(alerts, isInTime))
	}
	if truth.Overload > 0 {
		isInTime := func(a alert) bool { return a.At <= truth.Overload+30*time.Minute }
		check("a lasting overload warns within 30 minutes", slices.ContainsFunc(alerts, isInTime))
	}
	if truth.GetsWorkDone {
		check("trouble pages nobody while work gets done", !slices.ContainsFunc(alerts, isCritical))
	}
	if truth.Standstill+truth.Overload > 0 || len(alerts) > 0 {
		if !s.note(namesCause, len(last.Findings) > 0 && slices.Contains(incident.Causes, string(last.Findings[0].Cause))) {
			t.Logf("a wrong cause\n%s", describe)
		}
	}
}

// callBudget is the 30 calls that a diagnosis.Reader may make for one group, plus those that all groups share.
const callBudget = 30 + 7

// listRaisedLimits returns the limits that the findings suggest raising.
func listRaisedLimits(report *diagnosis.Report) simulation.Limits {
	advises := func(text string) bool {
		return slices.ContainsFunc(report.Findings, func(f diagnosis.Finding) bool { return strings.Contains(f.Advice, text) })
	}
	return simulation.Limits{
		Handlers: advises("raise Concurrency"), MaxConcurrent: advises("raise the limit"),
		MaxPerKey: advises("raise MaxPerKey"), Rate: advises("raise the rate"),
	}
}

func sum(numbers []int) (total int) {
	for _, n := range numbers {
		total += n
	}
	return total
}

// diagnoseOnce does what a command does: it has no earlier reading.
func diagnoseOnce(t *testing.T, client *rheo.Client) diagnosis.Report {
	t.Helper()
	groups, err := client.Groups(t.Context())
	must(t, err)
	states, err := diagnosis.Reader{Client: client}.Read(t.Context(), groups...)
	must(t, err)
	return diagnosis.Diagnose(&states[0])
}
