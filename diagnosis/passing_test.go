package diagnosis_test

import (
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
	"github.com/rheo-go/rheo/store"
)

// pollingStore sends no notifications. So a group passes the events of other types once a second, as on PostgreSQL.
type pollingStore struct{ *watchedStore }

var _ store.Notifier = pollingStore{}

func (pollingStore) Notify(string) (hints <-chan struct{}, stop func()) { return nil, func() {} }

func TestEventsOfOtherTypesAreNoWork(t *testing.T) {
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
