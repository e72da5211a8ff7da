package prometheustest

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/incidents"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/memstore"
)

// TestIncidents checks that each incident fires its alert with its cause and no other, and that a healthy group has no finding in any scrape.
func TestIncidents(t *testing.T) {
	t.Parallel()
	tried := make(map[string]bool) // by alert
	for _, incident := range incidents.All() {
		isRepeat := tried[incident.Alert]
		tried[incident.Alert] = true
		t.Run(incident.Name, func(t *testing.T) {
			t.Parallel()
			if isRepeat { // the command's TestIncidents checks the cause of every incident
				tier.Long(t)
			}
			var m *monitor
			synctest.Test(t, func(t *testing.T) {
				store := memstore.New(nil)
				m = newMonitor(t, store)
				incident.Start(t, store)
				for range timeToFire(incident.Alert) / scrapeInterval {
					time.Sleep(scrapeInterval + 7*time.Millisecond) // not in step with the producer
					m.scrape(t)
				}
			})
			for name := range m.series {
				if incident.Cause == "" && strings.HasPrefix(name, "rheo_group_finding") {
					t.Errorf("a healthy group has %s", name)
				}
			}
			var got, want []string
			for _, a := range m.listAlerts(t) {
				got = append(got, a.Name+" "+a.Cause)
			}
			if incident.Alert != "" {
				want = []string{incident.Alert + " " + incident.Cause}
			}
			if incident.Alert == "RheoSomeEventsHeld" { // by then, the failing events have piled up for a quarter of an hour
				want = slices.Insert(want, 0, "RheoGroupFallsBehind falling_behind")
			}
			if !slices.Equal(got, want) {
				t.Errorf("fired %q, want %q", got, want)
			}
		})
	}
}

// timeToFire returns how long to watch an incident: until its alert must have fired, and at least until a critical one would have.
func timeToFire(alert string) time.Duration {
	switch alert {
	case "RheoPaused":
		return 62 * time.Minute
	case "RheoEventTooOld":
		return 27 * time.Minute
	case "RheoGroupFallsBehind", "RheoPoolFull", "RheoRateTooLow":
		return 23 * time.Minute
	case "RheoSomeEventsHeld":
		return 18 * time.Minute
	}
	return 13 * time.Minute
}

func TestShippedRules(t *testing.T) {
	t.Parallel()
	if output, err := runPromtool(t, "test", "rules", "../../../docs/prometheus/rheo-rules_test.yml"); err != nil {
		t.Errorf("promtool: %v\n%s", err, output)
	}
}

func TestDeletedGroupFiresNoAlert(t *testing.T) {
	t.Parallel()
	var m *monitor
	synctest.Test(t, func(t *testing.T) {
		store := memstore.New(nil)
		m = newMonitor(t, store)
		stream, err := rheo.New(store, nil).EnsureStream(t.Context(), "orders", nil)
		must(t, err)
		for _, name := range []string{"stays", "goes"} {
			_, err := stream.EnsureGroup(t.Context(), name, nil)
			must(t, err)
		}
		m.scrape(t)
		must(t, stream.Group("goes").Delete(t.Context()))
		for range 40 {
			time.Sleep(scrapeInterval)
			m.scrape(t)
		}
	})
	if alerts := m.listAlerts(t); len(alerts) > 0 {
		t.Errorf("fired %+v", alerts)
	}
}
