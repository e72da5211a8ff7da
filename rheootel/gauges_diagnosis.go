package rheootel

import (
	"context"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/metric"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
)

// maxLimitedKeys caps how many of a group's limited keys a collection reads.
const maxLimitedKeys = 1000

// readStates reads the input for the diagnosis, skipping details that only a finding's text would need.
func readStates(ctx context.Context, r diagnosis.Reader, groups []rheo.GroupInfo, schedules map[string]rheo.ScheduleInfo) []diagnosis.State {
	r.Keys = maxLimitedKeys
	r.SkipDeadLetters = true
	r.SkipNames = true
	states, err := r.Read(ctx, groups...)
	if err != nil {
		otel.Handle(err)
	}
	for i := range states {
		if r.SkipSchedules {
			states[i].Schedule = schedules[states[i].Group.Stream]
		}
	}
	return states
}

func (o *Observer) observeDiagnosis(to metric.Observer, g *gauges, states []diagnosis.State, hasNames bool) {
	for i := range states {
		s := &states[i]
		group := labels{stream: s.Group.Stream, group: s.Group.Name}
		to.ObserveInt64(g.claimable, s.Group.Claimable, o.labelOptions(group).observe...)
		for _, f := range diagnosis.Diagnose(s).Findings {
			l := group
			l.cause = string(f.Cause)
			l.severity = string(f.Severity)
			to.ObserveInt64(g.findings, 1, o.labelOptions(l).observe...)
		}
		if s.Limits != nil {
			o.observeLimits(to, g, &s.Group, s.Limits, hasNames)
		}
	}
}

// observeLimits reports the groups and keys that are waiting for a rate limit, a throttle or the end of a pause.
func (o *Observer) observeLimits(to metric.Observer, g *gauges, group *rheo.GroupInfo, limits []rheo.Limit, hasNames bool) {
	labelKind := func(kind rheo.LimitKind) labels {
		return labels{stream: group.Stream, group: group.Name, kind: string(kind)}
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
		// Bypass the attribute cache, which event keys would fill.
		to.ObserveInt64(g.limitedKeys, n, o.newLabelOptions(l).observe...)
	}
}
