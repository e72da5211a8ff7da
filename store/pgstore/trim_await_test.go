package pgstore_test

import (
	"context"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/store"
)

// Between reading what the groups need and removing the rest, a trim must not be overtaken by a call that makes a group
// need more, or that erases an event which the trim is copying. An open transaction stands in for the trim.
func TestCallsWaitForTheTrimLock(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	e := newEffects(t, 2)
	failOn(t, e.acknowledge(ctx, e.mustFetch(t, "orders", "g", 2)...))
	first := map[int][]store.Range{0: {{From: 1, To: 1}}}
	for name, call := range map[string]func() error{
		"a seek": func() error { return e.store.Seek(ctx, "orders", "g", []int64{1}) },
		"a replay": func() error {
			return errorOf(e.store.Repair(ctx, store.RepairRequest{Stream: "orders", Group: "g", Action: store.Replay, Ranges: first}))
		},
		"an erasure": func() error { return errorOf(e.store.Erase(ctx, store.EraseRequest{Stream: "orders", Ranges: first})) },
		"a change of the retention": func() error {
			return errorOf(e.EnsureStream(ctx, "orders", &rheo.StreamConfig{MaxEvents: 100}))
		},
	} {
		trim := begin(t, e.pool)
		t.Cleanup(func() { _ = trim.Rollback(context.WithoutCancel(ctx)) })
		failOn(t, errorOf(trim.Exec(ctx, "SELECT pg_advisory_xact_lock(tableoid::integer, id::integer) FROM rheo_streams")))
		result := make(chan error, 1)
		go func() { result <- call() }()
		await.Until(t, name+" waits or returns", func() bool { return len(result) > 0 || e.hasWaitingSession() })
		if len(result) > 0 {
			t.Errorf("%s has not waited for the trim", name)
		}
		commit(t, trim)
		failOn(t, <-result)
	}
}
