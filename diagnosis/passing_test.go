package diagnosis_test

import (
	"errors"
	"log/slog"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

// pollingStore sends no notifications. So a group passes the events of other types once a second, as on PostgreSQL.
type pollingStore struct{ *watchedStore }

var _ store.Notifier = pollingStore{}

func (pollingStore) Notify(string) (hints <-chan struct{}, stop func()) { return nil, func() {} }

func TestEventsOfOtherTypesAreNoWork(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for name, test := range map[string]struct {
		age     time.Duration // of the other events
		wanted  int
		handler rheo.Handler
		verdict diagnosis.Severity
	}{
		"new ones":             {0, 0, succeed, ""},
		"an import":            {24 * time.Hour, 0, succeed, ""},
		"beside one failure":   {0, 1, fail, diagnosis.Warning},
		"beside many failures": {0, 11, fail, diagnosis.Critical},
	} {
		simulate(t, name, rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"placed"}}}, func(s *service) {
			add := func(n int, e rheo.Event) {
				_, err := s.group.Stream().Append(s.Context(), slices.Repeat([]rheo.Event{e}, n)...)
				s.must(err)
			}
			add(test.wanted, rheo.Event{Type: "placed"})
			client := rheo.New(pollingStore{s.store}, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
			consumer := rheo.NewConsumer(client.Stream("orders").Group("billing"), test.handler, nil)
			s.running.Go(func() { s.must(consumer.Run(s.Context())) })
			s.running.Go(func() {
				for take(170*time.Millisecond, nil)(s.Context(), nil) == nil {
					add(6, rheo.Event{Type: "seen", Timestamp: time.Now().Add(-test.age)})
				}
			})
			time.Sleep(6 * time.Minute)
			for range 5 {
				synctest.Wait()
				s.expect(200*time.Millisecond, test.verdict)
			}
		})
	}
}

// feedMixed appends, every second, one event that a group of the type "placed" wants, and some that it skips.
func (s *service) feedMixed(others int) {
	events := append(slices.Repeat([]rheo.Event{{Type: "seen"}}, others), rheo.Event{Type: "placed"})
	s.running.Go(func() {
		for take(time.Second, nil)(s.Context(), nil) == nil {
			_, err := s.group.Stream().Append(s.Context(), events...)
			s.must(err)
		}
	})
}

func TestFilteredGroupCountsItsOwnWork(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	placed := rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"placed"}}}
	limited := placed
	limited.Rate = rheo.Rate{Events: 1, Per: time.Second}
	simulate(t, "an outage finishes nothing", limited, func(s *service) {
		_, err := s.group.Stream().Append(s.Context(), slices.Repeat([]rheo.Event{{Type: "placed"}}, 1000)...)
		s.must(err)
		s.feedMixed(2)
		s.start(take(time.Second, rheo.Reject(errors.New("the service is down"))), nil)
		time.Sleep(3 * time.Minute)
		state := s.read(new(diagnosis.History))
		report := diagnosis.Diagnose(state)
		const want = "The handlers are finishing 0/s, and the backlog is not shrinking."
		if report.Outlook == nil || report.Outlook.Text != want {
			s.Fatalf("got the outlook %+v and the findings %+v", report.Outlook, report.Findings)
		}
		if math.Abs(report.Outlook.Finishing-3) > 0.1 {
			s.Errorf("Finishing is %v, want 3, with the skipped events and the dead letters", report.Outlook.Finishing)
		}

		state.Group.Processes[0].Activity = nil // as with a full heartbeat
		text := diagnosis.Diagnose(state).Outlook.Text
		if !strings.Contains(text, "3/s were finished or skipped by the filter") {
			s.Errorf("without a report of the handlers, the outlook is %q", text)
		}
	})
	simulate(t, "slow handlers have their own rate", placed, func(s *service) {
		s.feedMixed(2)
		s.start(take(2*time.Second, nil), &rheo.ConsumerOptions{Concurrency: 1})
		s.expect(3*time.Minute, "", "The handlers are finishing 0.5/s", "including any that the filter will skip")
	})
	simulate(t, "skipped events do not hide a queue", limited, func(s *service) {
		_, err := s.group.Stream().Append(s.Context(), slices.Repeat([]rheo.Event{{Type: "placed"}}, 100)...)
		s.must(err)
		s.feedMixed(50)
		s.start(succeed, nil)
		s.expect(3*time.Minute, "", "The handlers are finishing 1/s, and the backlog is not shrinking.")
	})
}
