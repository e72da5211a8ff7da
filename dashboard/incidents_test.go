package dashboard

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/incidents"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

var shownFinding = regexp.MustCompile(`class="severity (\w+)" data-cause="(\w+)"`)

// TestIncidents checks that the overview and the page of the group name the cause of each incident first.
func TestIncidents(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, incident := range incidents.All() {
		t.Run(incident.Name, func(t *testing.T) {
			withDashboard(t, func(b *testbed) {
				b.dashboard.Close()
				b.dashboard = New(rheo.New(b.store.Store, nil), nil)
				defer b.dashboard.Close()
				incident.Start(b.T, b.store.Store)
				b.pass(incidents.Age + sampleInterval/2)
				for _, path := range []string{"", billingPage} {
					page := b.see(path, incident.Says, incident.Advice)
					var severity, cause string
					if first := shownFinding.FindStringSubmatch(page); first != nil {
						severity = first[1]
						cause = first[2]
					}
					if cause != incident.Cause || severity != incident.Severity {
						b.Errorf("%q shows %s %s first", path, severity, cause)
					}
					if strings.Contains(page, "is keeping up") != (incident.Cause == "") {
						b.Errorf("%q is wrong about whether the group keeps up", path)
					}
					if strings.Contains(page, incidents.Error) {
						b.Errorf("%q has the error as markup", path)
					}
				}
			})
		})
	}
}

func TestFilteredGroupShowsItsOwnWork(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		orders := must(b.client.EnsureStream(b.Context(), "orders", nil))
		config := &rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"placed"}}}
		billing := must(orders.EnsureGroup(b.Context(), "billing", config))
		var isDown atomic.Bool
		consumer := rheo.NewConsumer(billing, func(context.Context, *rheo.Delivery) error {
			if isDown.Load() {
				return errors.New("the service is down")
			}
			return nil
		}, nil)
		ctx, stop := context.WithCancel(b.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { _ = consumer.Run(ctx) })
		feed := func(seconds int) {
			for range seconds {
				must(orders.Append(ctx, rheo.Event{Type: "placed"}, rheo.Event{Type: "seen"}, rheo.Event{Type: "seen"}))
				b.pass(time.Second)
			}
		}

		b.pass(time.Second / 2) // an event at the very instant of a heartbeat could be counted on either side of it
		feed(200)
		b.see(billingPage, "handled 1/s")
		isDown.Store(true)
		feed(100)
		page := b.see(billingPage, "handled 0/s")
		if strings.Contains(page, "arriving 3/s") {
			b.Errorf("the chart shows the events of other groups")
		}
		b.see("", "3/s arriving", "<span>0/s</span>")
	})
}

func TestSteadyGrowthIsAStraightLine(t *testing.T) {
	t.Parallel()
	var points []point
	for i := range 3 {
		var p point
		p.At = p.At.AddDate(0, 0, i)
		p.Unfinished = float64(500 * i)
		points = append(points, p)
	}
	if got, want := newCharts(points, false)[1].Main.Path, "M0.0 112.0L50.0 56.0L100.0 0.0"; got != want {
		t.Errorf("the line is %s, want %s", got, want)
	}
}
