package rheootel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/metric"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// Counters change when something happens in this process, but a group's backlog grows even while no consumer is
// running. These metrics are therefore gauges, which query the store each time OpenTelemetry collects them.

// GaugeOptions configures [Observer.RegisterGauges].
type GaugeOptions struct {
	// Groups lists the groups whose progress to report. Default: none.
	//
	// A collection takes only a few round trips, even for thousands of groups, plus three for each group with a
	// rate limit, a throttle or a paused key. For groups with problems, it also reads a sample of their events in a
	// fixed number of calls.
	Groups []*rheo.Group
	// AllGroups reports every group in the client's store, including those created later, so that your services can
	// monitor each other. Default: only Groups.
	AllGroups bool
	// Streams lists additional streams whose scheduled events are counted at each collection. Default: only the
	// streams of Groups.
	Streams []*rheo.Stream
	// NameHolds adds a rheo.key or rheo.type attribute to the rheo.consumer.holds metric, creating a time series
	// for each key with an open circuit breaker. Leave it off if you have many keys or they contain personal data.
	// Default: counts only.
	NameHolds bool
	// NameLimits adds a rheo.key attribute to the rheo.group.limited_keys metric, creating a time series for each
	// limited key, up to 1,000 per group. Leave it off if you have many keys or they contain personal data.
	// Default: counts only.
	NameLimits bool
	// Timeout limits how long a collection waits for the store. Keep it below your scraper's timeout. A group whose
	// details are not read in time still reports its counts, along with the finding "incomplete". Default: 5s.
	Timeout time.Duration
}

type gauges struct {
	limited, limitedKeys metric.Int64ObservableGauge

	consumerInFlight, holds metric.Int64ObservableGauge

	unfinished, inFlight, retrying, deadLetters, lag, blockedPartitions metric.Int64ObservableGauge
	behind, putOff, groupHolds                                          metric.Int64ObservableGauge
	notReached, ready, waitingForTime, waitingForKey, claimable         metric.Int64ObservableGauge
	estimated, findings, deleted                                        metric.Int64ObservableGauge
	oldestUnfinished, oldestHold                                        metric.Float64ObservableGauge

	trimBacklog   metric.Int64ObservableGauge
	scheduled     metric.Int64ObservableGauge
	scheduledLate metric.Float64ObservableGauge
}

func newGauges(meter metric.Meter) gauges {
	m := instrumentFactory{meter}
	return gauges{
		consumerInFlight:  m.newGauge("rheo.consumer.in_flight", "{event}", "Events that this process has leased"),
		holds:             m.newGauge("rheo.consumer.holds", "{hold}", "Keys and types for which the circuit breaker of this process is open"),
		unfinished:        m.newGauge("rheo.group.unfinished", "{event}", "Events that the group still has to handle"),
		inFlight:          m.newGauge("rheo.group.in_flight", "{event}", "Events that a consumer of the group is working on"),
		retrying:          m.newGauge("rheo.group.retrying", "{event}", "Events that are ready, or wait for a time or for their key"),
		notReached:        m.newGauge("rheo.group.not_reached", "{event}", "Events that the group has not reached yet"),
		ready:             m.newGauge("rheo.group.ready", "{event}", "Events that the group has reached and that only need a consumer"),
		waitingForTime:    m.newGauge("rheo.group.waiting_for_time", "{event}", "Events whose retry or delay is not due"),
		waitingForKey:     m.newGauge("rheo.group.waiting_for_key", "{event}", "Events that wait behind their key, or for a limit of their key"),
		estimated:         m.newGauge("rheo.group.estimated", "{group}", "1 if the split between ready and waiting events is an estimate"),
		claimable:         m.newGauge("rheo.group.claimable", "{event}", "Events that one more process could take"),
		findings:          m.newGauge("rheo.group.finding", "{finding}", "1 for each finding of the diagnosis, by cause and severity"),
		deleted:           m.newGauge("rheo.group.deleted", "{group}", "1 for ten minutes after a reported group was deleted"),
		behind:            m.newGauge("rheo.group.behind", "{event}", "Retrying events that have not failed, and wait for their turn"),
		putOff:            m.newGauge("rheo.group.put_off", "{event}", "Retrying events that have not failed, and were released with a delay"),
		groupHolds:        m.newGauge("rheo.group.holds", "{hold}", "Open circuit breakers of all processes, by kind"),
		oldestHold:        m.newSecondsGauge("rheo.group.oldest_hold", "Time for which the oldest circuit breaker of the group has been open"),
		limited:           m.newGauge("rheo.group.limited", "{group}", "1 if the whole group waits for its rate or a throttle, by kind"),
		limitedKeys:       m.newGauge("rheo.group.limited_keys", "{key}", "Keys that wait for their rate, a throttle or the end of a pause, by kind"),
		deadLetters:       m.newGauge("rheo.group.dead_letters", "{event}", "Events that the group has given up on"),
		lag:               m.newGauge("rheo.group.lag", "{event}", "Distance from the group's committed offset to the end of the stream"),
		blockedPartitions: m.newGauge("rheo.group.blocked_partitions", "{partition}", "Partitions without new events for the group"),
		oldestUnfinished:  m.newSecondsGauge("rheo.group.oldest_unfinished", "Age of the oldest event that is not finished"),
		trimBacklog:       m.newGauge("rheo.stream.trim_backlog", "{event}", "Old events that this process has not managed to remove yet"),
		scheduled:         m.newGauge("rheo.stream.scheduled", "{event}", "Scheduled events that are waiting"),
		scheduledLate:     m.newSecondsGauge("rheo.stream.scheduled_late", "Time for which the oldest scheduled event has been due"),
	}
}

func (g *gauges) listInstruments() []metric.Observable {
	return []metric.Observable{
		g.limited, g.limitedKeys, g.notReached, g.ready, g.waitingForTime, g.waitingForKey, g.estimated, g.claimable, g.findings,
		g.consumerInFlight, g.unfinished, g.inFlight, g.retrying, g.deadLetters, g.lag, g.blockedPartitions, g.oldestUnfinished,
		g.holds, g.behind, g.putOff, g.groupHolds, g.oldestHold, g.scheduled, g.scheduledLate, g.trimBacklog, g.deleted,
	}
}

// RegisterGauges adds metrics that are read at each collection: how many events the client's consumers have in
// flight, the progress of the groups that you name, and the scheduled events of their streams. All processes see
// the same progress, so only one of them needs to report it.
//
// If the store does not answer for a group, that group has no values, and OpenTelemetry's error handler receives
// the error. All other metrics are exported as usual. Call Unregister before you close the store.
func (o *Observer) RegisterGauges(client *rheo.Client, options *GaugeOptions) (metric.Registration, error) {
	var with GaugeOptions
	if options != nil {
		with = *options
	}
	switch {
	case client == nil:
		return nil, fmt.Errorf("rheootel: %w: client must not be nil", rheo.ErrInvalid)
	case slices.Contains(with.Groups, nil), slices.Contains(with.Streams, nil):
		return nil, fmt.Errorf("rheootel: %w: GaugeOptions.Groups and Streams must not contain nil", rheo.ErrInvalid)
	case with.Timeout < 0:
		return nil, fmt.Errorf("rheootel: %w: GaugeOptions.Timeout is %v, must not be negative", rheo.ErrInvalid, with.Timeout)
	}
	timeout := cmp.Or(with.Timeout, 5*time.Second)
	g := newGauges(o.meter)
	selections := with.selectByClient(client)
	histories := make([]diagnosis.History, len(selections))
	registration, err := o.meter.RegisterCallback(func(ctx context.Context, to metric.Observer) error {
		o.observeConsumers(to, &g, client)
		o.observeHolds(to, &g, client, with.NameHolds)
		for stream, events := range client.TrimBacklog() {
			to.ObserveInt64(g.trimBacklog, events, o.labelOptions(labels{stream: stream}).observe...)
		}
		ctx, cancel := context.WithTimeout(storeparts.MarkMonitoring(ctx), timeout)
		defer cancel()
		for i, selected := range selections {
			askedAt := time.Now()
			groups := selected.describeGroups(ctx)
			for i := range groups {
				o.observeGroup(to, &g, &groups[i], askedAt)
			}
			for _, name := range selected.deletions.list() {
				to.ObserveInt64(g.deleted, 1, o.newLabelOptions(labels{stream: name.Stream, group: name.Group}).observe...)
			}
			reader := diagnosis.Reader{Client: selected.client, At: askedAt, History: &histories[i]}
			schedules, isRead := o.observeScheduled(ctx, to, &g, selected.client, selected.listStreams(groups))
			reader.SkipSchedules = isRead
			o.observeDiagnosis(to, &g, readStates(ctx, reader, groups, schedules), with.NameLimits)
		}
		return nil // an error would make a periodic reader drop all of the process's metrics
	}, g.listInstruments()...)
	if err != nil {
		return nil, fmt.Errorf("rheootel: register gauges: %w", err)
	}
	return registration, nil
}

// observeScheduled reports and returns the streams' scheduled events. Counting them can be slow, so it leaves half of
// the remaining time for the diagnosis.
func (o *Observer) observeScheduled(
	ctx context.Context, to metric.Observer, g *gauges, client *rheo.Client, streams []string,
) (infos map[string]rheo.ScheduleInfo, isRead bool) {
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	infos, err := client.ScheduleInfos(ctx, streams...)
	if err != nil {
		if !errors.Is(err, rheo.ErrUnsupported) {
			otel.Handle(err)
		}
		return nil, false
	}
	for _, name := range streams {
		options := o.labelOptions(labels{stream: name}).observe
		to.ObserveInt64(g.scheduled, infos[name].Waiting, options...)
		to.ObserveFloat64(g.scheduledLate, infos[name].Late.Seconds(), options...)
	}
	return infos, true
}

// observeConsumers sums the in-flight events per group, because a process can have several receivers for one group.
func (o *Observer) observeConsumers(to metric.Observer, g *gauges, client *rheo.Client) {
	inFlight := make(map[labels]int)
	for _, c := range client.Consumers() {
		inFlight[labels{stream: c.Stream, group: c.Group}] += c.InFlight
	}
	for l, events := range inFlight {
		to.ObserveInt64(g.consumerInFlight, int64(events), o.labelOptions(l).observe...)
	}
}

// observeHolds counts this process's open circuit breakers, and reports 0 for a consumer that has none.
func (o *Observer) observeHolds(to metric.Observer, g *gauges, client *rheo.Client, hasNames bool) {
	counts := make(map[labels]int64)
	for _, c := range client.Consumers() {
		counts[labels{stream: c.Stream, group: c.Group}] = 0
	}
	for _, h := range client.Holds() {
		l := labels{stream: h.Stream, group: h.Group}
		if hasNames {
			l.key = h.Key
			l.eventType = h.Type
		}
		counts[l]++
	}
	for l, n := range counts {
		to.ObserveInt64(g.holds, n, o.newLabelOptions(l).observe...) // bypass the cache, which event keys would fill
	}
}

func (o *Observer) observeGroup(to metric.Observer, g *gauges, info *rheo.GroupInfo, askedAt time.Time) {
	blocked := 0
	for i := range info.Partitions {
		if info.Partitions[i].Blocked != "" {
			blocked++
		}
	}
	var age time.Duration
	if !info.OldestUnfinished.IsZero() {
		age = max(0, askedAt.Sub(info.OldestUnfinished))
	}
	var estimated int64
	if info.Estimated {
		estimated = 1
	}
	options := o.labelOptions(labels{stream: info.Stream, group: info.Name}).observe
	to.ObserveInt64(g.unfinished, info.Unfinished, options...)
	to.ObserveInt64(g.inFlight, info.InFlight, options...)
	to.ObserveInt64(g.notReached, info.NotReached, options...)
	to.ObserveInt64(g.ready, info.Ready, options...)
	to.ObserveInt64(g.waitingForTime, info.WaitingForTime, options...)
	to.ObserveInt64(g.waitingForKey, info.WaitingForKey, options...)
	to.ObserveInt64(g.estimated, estimated, options...)
	to.ObserveInt64(g.retrying, info.Retrying, options...)
	to.ObserveInt64(g.behind, info.Behind, options...)
	to.ObserveInt64(g.putOff, info.PutOff, options...)
	to.ObserveInt64(g.deadLetters, info.DeadLetters, options...)
	to.ObserveInt64(g.lag, info.Lag, options...)
	to.ObserveInt64(g.blockedPartitions, int64(blocked), options...)
	to.ObserveFloat64(g.oldestUnfinished, age.Seconds(), options...)
	o.observeGroupHolds(to, g, info)
}

// observeGroupHolds reports, for each kind of circuit breaker, the highest count in any one process. A sum would
// mislead, because processes mostly open the same breakers.
func (o *Observer) observeGroupHolds(to metric.Observer, g *gauges, info *rheo.GroupInfo) {
	type processKind struct {
		consumer string
		kind     rheo.HoldKind
	}
	counts := make(map[processKind]int64)
	most := map[rheo.HoldKind]int64{rheo.HoldEverything: 0, rheo.HoldType: 0, rheo.HoldKey: 0, rheo.HoldEarlier: 0}
	var age time.Duration
	for i := range info.Holds {
		h := &info.Holds[i]
		counts[processKind{h.Consumer, h.Kind}]++
		// h.More counts the breakers that were truncated from the list. Per-key breakers come last, so count them as
		// such.
		counts[processKind{h.Consumer, rheo.HoldKey}] += int64(h.More)
		age = max(age, time.Since(h.Since))
	}
	for of, n := range counts {
		most[of.kind] = max(most[of.kind], n)
	}
	for kind, n := range most {
		to.ObserveInt64(g.groupHolds, n, o.labelOptions(labels{stream: info.Stream, group: info.Name, kind: string(kind)}).observe...)
	}
	to.ObserveFloat64(g.oldestHold, age.Seconds(), o.labelOptions(labels{stream: info.Stream, group: info.Name}).observe...)
}
