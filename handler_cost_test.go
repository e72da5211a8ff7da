package rheo

import (
	"context"
	"testing"

	"github.com/rheo-go/rheo/internal/consumer/lease"
)

// This test is not parallel, because AllocsPerRun counts what the whole process allocates.
func TestRoutingAllocatesNothing(t *testing.T) {
	ctx := t.Context()
	router := HandleTypes(map[string]Handler{"placed": func(context.Context, *Delivery) error { return nil }})
	d := &Delivery{Event: Event{Type: "placed"}, held: new(lease.Lease)}
	allocations := testing.AllocsPerRun(100, func() { _ = router(ctx, d) })
	if allocations != 0 || d.held.RoutedType() != "placed" {
		t.Errorf("routing to %q allocates %v times", d.held.RoutedType(), allocations)
	}
}
