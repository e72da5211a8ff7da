package rheootel_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheootel"
)

var (
	placedV1 = rheo.NewType[int]("placed")
	placed   = rheo.NewType("placed.v2", rheo.Upgrade(placedV1, func(total int) (int, error) { return total, nil }))
	refunded = rheo.NewType[int]("refunded")
)

func newRouter() rheo.Handler {
	acknowledge := func(context.Context, *rheo.Delivery) error { return nil }
	return rheo.Route(
		placed.Handle(func(context.Context, *rheo.Delivery, int) error { return nil }),
		refunded.Handle(func(context.Context, *rheo.Delivery, int) error { panic("declined") }).With(rheo.Policy{MaxAttempts: 1}),
		rheo.Ignore("viewed"),
		rheo.OtherTypes(rheo.HandleTypes(map[string]rheo.Handler{"shipped": acknowledge, "*": acknowledge})))
}

func (p *process) appendTypes(types ...string) {
	p.t.Helper()
	for _, name := range types {
		_, err := p.orders.Append(p.t.Context(), rheo.Event{Type: name, Payload: rheo.JSON(1)})
		p.must(err)
	}
}

// expectHandlerSpans compares each span's name, routed type and stored type.
func (p *process) expectHandlerSpans(want ...string) {
	p.t.Helper()
	var got []string
	for _, s := range p.spans.GetSpans() {
		if attributes := attributesOf(&s); attributes["messaging.operation.name"] == "handle" {
			got = append(got, s.Name+"|"+attributes["rheo.type"]+"|"+attributes["rheo.event.type"])
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		p.t.Errorf("spans, -want +got: %s", diff)
	}
}

func TestOnlyRoutedTypesAreLabels(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newProcess(t, newStore(), rheootel.Options{})
		p.createGroup(rheo.GroupConfig{})
		p.appendTypes("placed", "placed.v2", "refunded", "viewed", "shipped", "made-up", "*")
		router := newRouter()
		p.consume(func(_ context.Context, d *rheo.Delivery) error {
			copied := *d
			return router(t.Context(), &copied)
		}, &rheo.ConsumerOptions{Concurrency: 1})
		const acknowledged = "rheo.group=billing,rheo.outcome=acknowledge,rheo.stream=orders,rheo.type="
		const ofType = inBilling + ",rheo.type="
		p.expect(map[string]map[string]float64{
			"rheo.handler.duration": {
				acknowledged + "placed.v2": 2, acknowledged + "viewed": 1, acknowledged + "shipped": 1, acknowledged + "_OTHER": 2,
				"rheo.group=billing,rheo.outcome=reject,rheo.stream=orders,rheo.type=refunded": 1,
			},
			"rheo.handler.panics": {ofType + "refunded": 1, ofType + "placed.v2": 0, ofType + "viewed": 0, ofType + "shipped": 0, ofType + "_OTHER": 0},
		})
		p.expectHandlerSpans(
			"handle orders placed.v2|placed.v2|placed", "handle orders placed.v2|placed.v2|placed.v2", "handle orders refunded|refunded|refunded",
			"handle orders viewed|viewed|viewed", "handle orders shipped|shipped|shipped", "handle orders|_OTHER|made-up", "handle orders|_OTHER|*")
	})
}

func TestTypesOfBatches(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newProcess(t, newStore(), rheootel.Options{})
		p.createGroup(rheo.GroupConfig{})
		p.appendTypes("placed", "placed.v2", "placed", "made-up", "made-up", "made-up")
		router := newRouter()
		p.run(rheo.NewBatchConsumer(p.billing, func(ctx context.Context, batch []*rheo.Delivery) error {
			results := make(rheo.BatchErrors, len(batch))
			for i, d := range batch {
				results[i] = router(ctx, d)
			}
			return results
		}, &rheo.ConsumerOptions{Concurrency: 1, BatchSize: 2, BatchWait: time.Second}))
		p.expectHandlerSpans("handle orders placed.v2|placed.v2|", "handle orders|_MIXED|", "handle orders|_OTHER|made-up")
	})
}
