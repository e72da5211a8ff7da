package incidents

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Age is how long an incident must last before every tool detects it.
const Age = 3 * time.Minute

// Incident is one kind of production problem, or a healthy group.
type Incident struct {
	Name string
	// Cause and Severity describe the worst finding after [Age], when no work has waited five minutes yet. They are
	// empty if the tools must report nothing.
	Cause, Severity string
	// Says must appear in each tool's output, and Advice in its advice.
	Says, Advice string
	// Alert is the alert rule that must fire, or empty if no rule may fire.
	Alert string
	// Follow performs the manual part of the advice, before the finding's command is run. It may be nil.
	Follow func(*Service)
	// Then is an additional command that the advice mentions.
	Then []string

	partitions int
	config     rheo.GroupConfig
	stage      func(*Service)
}

// All returns the incidents.
func All() []Incident {
	return append(append(listHealthy(), listStops()...), append(listFailures(), listBacklogs()...)...)
}

// busy stages a normal load, and a handler with the given fault, which may be nil.
func busy(fault rheo.Handler) func(*Service) {
	return func(s *Service) {
		s.fault = fault
		s.produce(10, 50)
		s.consume(rheo.ConsumerOptions{})
	}
}

// onPool wraps stage so that each process's handlers share a connection pool.
func onPool(size int, stage func(*Service)) func(*Service) {
	return func(s *Service) {
		s.poolSize = size
		stage(s)
	}
}

func perSecond(events int) rheo.Rate { return rheo.Rate{Events: events, Per: time.Second} }

func listHealthy() []Incident {
	nowAndThen := failIf(func(d *rheo.Delivery) bool { return d.Attempt == 1 && d.Sequence%20 == 0 }, errDown)
	return []Incident{
		{Name: "idle", stage: func(s *Service) { s.consume(rheo.ConsumerOptions{}) }},
		{Name: "busy, ordered, with single failures", partitions: 4, config: rheo.GroupConfig{Ordering: rheo.OrderingKey}, stage: busy(nowAndThen)},
		{Name: "below its rates", config: rheo.GroupConfig{Rate: perSecond(15), RatePerKey: perSecond(2)}, stage: busy(nil)},
		{Name: "with a filter that excludes nearly all", config: rheo.GroupConfig{Filter: rheo.Filter{Keys: []string{"nobody"}}}, stage: busy(nil)},
		{Name: "its small pool is enough", stage: onPool(2, busy(nil))},
		{Name: "an event is deferred on purpose", stage: busy(failIf(isFirst, rheo.Release(24*time.Hour)))},
	}
}

func listStops() []Incident {
	return []Incident{
		{
			Name: "all consumers have stopped", Cause: "no_consumer", Severity: "critical", Alert: "RheoGroupStopped",
			Says: "has no consumer", Advice: "Start its processes", Follow: (*Service).restart,
			stage: func(s *Service) {
				busy(nil)(s)
				s.must(pass(s.t.Context(), 10*time.Second))
				s.stopConsumers()
			},
		},
		{
			Name: "no process runs a partition", Cause: "not_fetching", Severity: "warning", Alert: "RheoGroupStopped", partitions: 2,
			Says: "is not fetching events", Advice: "every partition has a consumer", Follow: (*Service).restart,
			stage: func(s *Service) {
				s.appendEvents(0, 100, 50)
				s.consume(rheo.ConsumerOptions{Partitions: []int{0}})
			},
		},
		{
			Name: "handlers hang", Cause: "handlers_stuck", Severity: "warning", Alert: "RheoHandlersStuck",
			Says: "has finished no event", Advice: "restart its process", Follow: (*Service).restart, stage: busy(hang),
		},
		{
			Name: "handlers hang with all connections", Cause: "handlers_stuck", Severity: "warning", Alert: "RheoHandlersStuck",
			Says: "has finished no event", Advice: "restart its process", Follow: (*Service).restart, stage: onPool(4, busy(hang)),
		},
		{
			Name: "one call hangs", Cause: "old_event", Severity: "info", Alert: "RheoEventTooOld",
			Says: "has a call that has been running for", Advice: "restart its process", Follow: (*Service).restart,
			stage: func(s *Service) {
				busy(func(ctx context.Context, d *rheo.Delivery) error {
					if isFirst(d) {
						return hang(ctx, d)
					}
					return nil
				})(s)
			},
		},
		{
			Name: "the group is paused", Cause: "paused", Severity: "warning", Alert: "RheoPaused", Says: "is paused", Advice: "resume it",
			stage: func(s *Service) {
				s.must(s.group.Pause(s.t.Context(), "repair", time.Time{}))
				busy(nil)(s)
			},
		},
		{
			Name: "a key is paused", Cause: "key_paused", Severity: "warning", Alert: "RheoPaused", Says: "(paused)", Advice: "resume the key",
			stage: func(s *Service) {
				s.must(s.group.PauseKey(s.t.Context(), "customer-0", "has not paid", time.Time{}))
				s.produce(10, 2)
				s.consume(rheo.ConsumerOptions{})
			},
		},
		{
			Name: "a service throttles a key", Cause: "throttled", Severity: "info", Says: "(throttled)", Advice: "If the service is accepting requests again",
			Follow: (*Service).fixHandler, stage: busy(failIf(isOfOneCustomer, rheo.Throttle(time.Hour))),
		},
		{
			Name: "the log has lost its end", Cause: "beyond_end", Severity: "critical", Alert: "RheoPartitionsBlocked",
			Says: "which ends at 5", Advice: "Move it to a time", Follow: (*Service).restart, stage: startBeyondEnd,
		},
		{
			Name: "a process keeps thousands of events", Cause: "blocked", Severity: "critical", Alert: "RheoPartitionsBlocked",
			Says: "is blocked in partition 0", Advice: "Restart the process", Follow: (*Service).restart, stage: keepEveryOtherEvent,
		},
	}
}

func startBeyondEnd(s *Service) {
	s.appendEvents(0, 5, 5)
	s.must(s.store.DeleteGroup(s.t.Context(), Stream, Group))
	s.must(s.store.EnsureGroup(s.t.Context(), Stream, Group, rheo.GroupConfig{Ordering: rheo.OrderingNone}, []int64{100}))
}

// keepEveryOtherEvent simulates a process that holds 10,000 non-adjacent events, and releases them when it stops.
func keepEveryOtherEvent(s *Service) {
	const batch = 5000
	ctx := s.t.Context()
	kept := store.SettleRequest{Stream: Stream, Group: Group}
	for from := 0; from < 4*batch; from += batch {
		s.appendEvents(from, batch, 50)
		deliveries, _, err := s.store.Fetch(ctx, store.FetchRequest{Stream: Stream, Group: Group, Consumer: "hoarder", Max: batch, LeaseDuration: 24 * time.Hour})
		s.must(err)
		done := store.SettleRequest{Stream: Stream, Group: Group}
		for _, d := range deliveries {
			if d.Sequence%2 == 0 {
				done.Settlements = append(done.Settlements, store.Settlement{Lease: d.Lease, Outcome: store.Acknowledge})
			} else {
				kept.Settlements = append(kept.Settlements, store.Settlement{Lease: d.Lease, Outcome: store.Release})
			}
		}
		_, err = s.store.Settle(ctx, done)
		s.must(err)
	}
	s.stops = append(s.stops, func() {
		_, err := s.store.Settle(context.WithoutCancel(ctx), kept)
		s.must(err)
	})
}

func listFailures() []Incident {
	return []Incident{
		{
			Name: "a service is down", Cause: "all_failing", Severity: "warning", Alert: "RheoEverythingHeld",
			Says: "has an open circuit breaker for all events", Advice: "Fix the cause", Follow: (*Service).fixHandler, stage: busy(failIf(all, errDown)),
		},
		{
			Name: "one customer fails", Cause: "some_failing", Severity: "warning", Alert: "RheoSomeEventsHeld",
			Says: "has an open circuit breaker for the key", Advice: "Fix the cause", Follow: (*Service).fixHandler,
			stage: func(s *Service) {
				s.fault = failIf(isOfOneCustomer, errDown)
				s.produce(10, 5)
				s.consume(rheo.ConsumerOptions{})
			},
		},
		{
			Name: "one process fails", Cause: "process_failing", Severity: "warning", Alert: "RheoProcessFails",
			Says: "worker-0", Advice: "roll back its build", Follow: func(s *Service) { s.stops[0]() },
			stage: func(s *Service) {
				s.consumeWith(failIf(all, errDown), rheo.ConsumerOptions{})
				slow(5, 50, 1)(s)
			},
		},
		{
			Name: "each event is released", Cause: "released", Severity: "warning", Alert: "RheoNoProgress",
			Says: "keeps postponing its events", Advice: "what the handlers are waiting for", Follow: (*Service).fixHandler,
			stage: func(s *Service) {
				s.fault = failIf(all, rheo.Release(20*time.Second))
				s.appendEvents(0, 50, 50)
				s.consume(rheo.ConsumerOptions{})
			},
		},
		{
			Name: "one event fails", Cause: "retrying", Severity: "warning", Alert: "RheoEventTooOld",
			Says: "keeps failing on 1 event", Advice: "Fix the cause", Follow: (*Service).fixHandler, stage: busy(failIf(isFirst, errDown)),
		},
		{
			Name: "one event stops its partition", Cause: "retrying", Severity: "warning", Alert: "RheoEventsRetrying",
			config: rheo.GroupConfig{Ordering: rheo.OrderingPartition, MinRetryDelay: time.Hour},
			Says:   "is stuck behind 1 event", Advice: "Fix the cause", Follow: (*Service).fixHandler, stage: busy(failIf(isFirst, errDown)),
		},
		{
			Name: "an event is rejected", Cause: "dead_letters", Severity: "warning", Alert: "RheoDeadLetters",
			Says: "has 1 dead letter", Advice: "redrive", Follow: (*Service).fixHandler, Then: []string{"redrive", Stream, Group},
			stage: busy(failIf(isFirst, rheo.Reject(errDown))),
		},
	}
}

// slow stages handlers that together can finish at most 10 events per second.
func slow(arriving, keys, handlers int) func(*Service) {
	return func(s *Service) {
		s.handlerTime.Store(int64(time.Duration(handlers) * 100 * time.Millisecond))
		s.produce(arriving, keys)
		s.consume(rheo.ConsumerOptions{Concurrency: handlers})
	}
}

func listBacklogs() []Incident {
	addProcess := func(s *Service) { s.consume(rheo.ConsumerOptions{Concurrency: 20}) }
	return []Incident{
		{
			Name: "15 arrive and 10 are handled", Cause: "falling_behind", Severity: "info", Alert: "RheoGroupFallsBehind",
			Says: "were finished, so the backlog is growing by", Advice: "start more processes", Follow: addProcess, stage: slow(15, 50, 2),
		},
		{
			Name: "handlers wait for connections", Cause: "pool_full", Severity: "info", Alert: "RheoPoolFull",
			Says: "has a full connection pool", Advice: "Raise pool_max_conns to 18", stage: onPool(4, slow(5, 50, 10)),
			Follow: func(s *Service) { onPool(18, (*Service).restart)(s) },
		},
		{
			Name: "long transactions fill the pool", Cause: "pool_full", Severity: "info", Alert: "RheoPoolFull",
			Says: "waiting for a pool of 2 connections", Advice: "make the transactions shorter", stage: onPool(2, slow(5, 50, 4)),
			Follow: func(s *Service) { s.handlerTime.Store(int64(10 * time.Millisecond)) },
		},
		{
			Name: "slow handlers do not reach the rate", Cause: "falling_behind", Severity: "info", Alert: "RheoGroupFallsBehind",
			config: rheo.GroupConfig{Rate: perSecond(100)},
			Says:   "the backlog is growing", Advice: "start more processes", Follow: addProcess, stage: slow(15, 50, 2),
		},
		{
			Name: "one ordered key has all events", Cause: "falling_behind", Severity: "info", Alert: "RheoGroupFallsBehind",
			config: rheo.GroupConfig{Ordering: rheo.OrderingKey},
			Says:   "the backlog is growing", Advice: "More processes will not help", stage: slow(5, 1, 4),
			Follow: func(s *Service) { s.handlerTime.Store(int64(time.Millisecond)) },
		},
		{
			Name: "more arrive than the rate allows", Cause: "rate_limited", Severity: "info", Alert: "RheoRateTooLow",
			config: rheo.GroupConfig{Rate: perSecond(5)}, Says: "has reached its rate limit of 5/s", Advice: "raise the rate", stage: busy(nil),
		},
		{
			Name: "more arrive than MaxConcurrent allows", Cause: "concurrency_limited", Severity: "info", Alert: "RheoRateTooLow",
			config: rheo.GroupConfig{MaxConcurrent: 4}, Says: "limit of 4 concurrent calls", Advice: "raise the limit", stage: slow(5, 50, 10),
		},
		{
			Name: "a key gets more than its rate allows", Cause: "rate_limited", Severity: "info", Alert: "RheoRateTooLow",
			config: rheo.GroupConfig{RatePerKey: perSecond(1)}, Says: "(rate 1/s)", Advice: "raise the rate", stage: slow(5, 1, 1),
		},
		{
			Name: "an ordered group works through a backlog", Cause: "backlog", Severity: "info", config: rheo.GroupConfig{Ordering: rheo.OrderingKey},
			Says: "the backlog should clear in", Advice: "To finish sooner",
			stage: func(s *Service) {
				s.appendEvents(1_000_000, 2000, 50)
				slow(5, 50, 2)(s)
			},
		},
	}
}
