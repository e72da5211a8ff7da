package costtest

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// On PostgreSQL the rule depends on time, so package pgstore tests it with a clock of its own.
func TestOneEventDoesNotWakeEveryProcess(t *testing.T) {
	for _, name := range []string{"mysql", "redis", "mongodb"} {
		t.Run(name, func(t *testing.T) {
			d := openDatabase(t, name, new(clock))
			for _, partitions := range []int{1, 8} {
				checkStandby(t, d.store, d.join(), partitions)
			}
		})
	}
}

// checkStandby lets one process fetch each event before the other one can.
func checkStandby(t *testing.T, busy, idle rheo.Store, partitions int) {
	t.Helper()
	const (
		events    = 12
		mostHints = 6 // three losses, one answer while it stands by, and two from the start of the listener
		burst     = 32
	)
	ctx := t.Context()
	client := rheo.New(busy, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
	stream, err := client.EnsureStream(ctx, fmt.Sprint("orders-", partitions), &rheo.StreamConfig{Partitions: partitions})
	check(t, err)
	check(t, errorOf(stream.EnsureGroup(ctx, "billing", &rheo.GroupConfig{Ordering: rheo.OrderingNone})))
	fetch := func(s rheo.Store) {
		_, _, err := s.Fetch(ctx, store.FetchRequest{Stream: stream.Name(), Group: "billing", Max: 100, LeaseDuration: time.Hour})
		check(t, err)
	}
	all, stopAll := idle.(store.Notifier).Notify(stream.Name())
	defer stopAll()
	waitForHint(t, "the start of the listener", all)
	hints, stop := idle.(store.GroupNotifier).NotifyGroup(stream.Name(), "billing")
	defer stop()
	fetch(idle)

	answers := 0
	for i := range events {
		check(t, errorOf(stream.Append(ctx, rheo.Event{Key: fmt.Sprint(i)})))
		fetch(busy)
		waitForHint(t, "an event", all)
		if len(hints) > 0 {
			<-hints
			answers++
			fetch(idle)
		}
	}
	if answers == 0 || answers > mostHints {
		t.Errorf("with %d partitions, an idle process answers %d of %d events, want 1 to %d", partitions, answers, events, mostHints)
	}
	check(t, errorOf(stream.Append(ctx, make([]rheo.Event, burst)...)))
	waitForHint(t, "a burst", hints)
}

// waitForHint has a limit that only a failing test reaches.
func waitForHint(t *testing.T, what string, hints <-chan struct{}) {
	t.Helper()
	select {
	case <-hints:
	case <-time.After(time.Minute):
		t.Fatalf("no hint after %s", what)
	}
}
