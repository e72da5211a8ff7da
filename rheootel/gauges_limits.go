package rheootel

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/metric"

	"github.com/rheo-go/rheo"
)

// maxLimitedKeys is how many waiting keys of a group a collection reads.
const maxLimitedKeys = 1000

// observeLimits reports what waits for a rate, a throttle or the pause of a key.
func (o *Observer) observeLimits(ctx context.Context, to metric.Observer, g *gauges, group *rheo.Group, hasNames bool) {
	limits, err := group.Limits(ctx, maxLimitedKeys)
	if err != nil {
		if !errors.Is(err, rheo.ErrUnsupported) {
			otel.Handle(err)
		}
		return
	}
	labelKind := func(kind rheo.LimitKind) labels {
		return labels{stream: group.Stream().Name(), group: group.Name(), kind: string(kind)}
	}
	ofGroup := map[labels]int64{labelKind(rheo.LimitRate): 0, labelKind(rheo.LimitThrottle): 0}
	ofKeys := map[labels]int64{labelKind(rheo.LimitRate): 0, labelKind(rheo.LimitThrottle): 0, labelKind(rheo.LimitPause): 0}
	for _, limit := range limits {
		l := labelKind(limit.Kind)
		if limit.Key == "" {
			ofGroup[l] = 1
			continue
		}
		if hasNames {
			l.key = limit.Key
		}
		ofKeys[l]++
	}
	for l, n := range ofGroup {
		to.ObserveInt64(g.limited, n, o.labelOptions(l).observe...)
	}
	for l, n := range ofKeys {
		to.ObserveInt64(g.limitedKeys, n, o.newLabelOptions(l).observe...) // keys would fill the cache
	}
}
