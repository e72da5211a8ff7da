package chaostest_test

import (
	"context"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// Between two drains of one process, a gateway drops all its connections: first with a reset, and then in silence.
func TestDrainGetsOverDeadConnections(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	runSideBySide(t, serverStores, drainThroughGateway)
}

func drainThroughGateway(t *testing.T, kind string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	server := startPrimary(t, kind)
	stream, err := openClient(t, kind, server.place(server.address), 0, new(lockedText)).EnsureStream(ctx, "orders", nil)
	noError(t, err)
	_, err = stream.EnsureGroup(ctx, "billing", nil)
	noError(t, err)
	gateway := testservers.NewProxy(t, server.address)
	defer gateway.Cut()
	group := openClient(t, kind, server.place(gateway.Address()), 0, new(lockedText)).Stream("orders").Group("billing")
	consumer := rheo.NewConsumer(group, func(context.Context, *rheo.Delivery) error { return nil }, nil)
	drain := func(when string) {
		_, err := stream.Append(ctx, make([]rheo.Event, 100)...)
		noError(t, err)
		began := time.Now()
		got, err := consumer.Drain(ctx)
		t.Logf("%s, the drain took %v", when, time.Since(began))
		if err != nil || got != (rheo.DrainResult{Finished: 100}) {
			t.Fatalf("%s: %+v, %v", when, got, err)
		}
	}
	drain("at first")
	gateway.Cut()
	drain("after a reset")
	gateway.Silence()
	gateway.EndSilence()
	drain("after a silent drop")
}
