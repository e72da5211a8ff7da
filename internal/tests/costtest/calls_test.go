package costtest

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// call is a row of the table of costs. Its name is the one in docs/costs.md. Run prepares what it needs, and passes the part that counts to measure.
// It leaves the shop about as it was. If a store cannot make the call, it measures nothing.
type call struct {
	name string
	run  func(ctx context.Context, s *shop, measure func(func() error))
}

func (c call) measure(s *shop) (result cost) {
	s.t.Helper()
	c.run(s.t.Context(), s, func(run func() error) {
		var err error
		result = s.measure(func() { err = run() })
		if err != nil {
			s.t.Fatalf("%s: %v", c.name, err)
		}
	})
	return result
}

// simple returns a call that needs no preparation.
func simple(name string, run func(context.Context, *shop) error) call {
	return call{name, func(ctx context.Context, s *shop, measure func(func() error)) {
		measure(func() error { return run(ctx, s) })
	}}
}

func errorOf[T any](_ T, err error) error { return err }

// readSome reads the first n values, which must exist.
func readSome[T any](n int, values iter.Seq2[T, error]) error {
	for _, err := range values {
		n--
		if err != nil || n == 0 {
			return err
		}
	}
	return fmt.Errorf("%d values are missing", n)
}

func allCalls() []call { return slices.Concat(libraryCalls(), commands(), pages()) }

func libraryCalls() []call {
	return slices.Concat(appendCalls(), queryCalls(), streamCalls(), groupCalls(), repairCalls(), []call{{"the scrape", scrape}})
}

func appendCalls() []call {
	later := func(name string) rheo.ScheduledEvent {
		return rheo.ScheduledEvent{Name: name, At: time.Now().AddDate(0, 0, 1)}
	}
	inTx := func(name string, run func(context.Context, *shop, rheo.Tx) error) call {
		return call{name, func(ctx context.Context, s *shop, measure func(func() error)) {
			if s.inTx != nil {
				measure(func() error { return s.inTx(ctx, func(tx rheo.Tx) error { return run(ctx, s, tx) }) })
			}
		}}
	}
	return []call{
		simple("Append", func(ctx context.Context, s *shop) error { return errorOf(s.orders.Append(ctx, s.newEvent())) }),
		simple("AppendTo", func(ctx context.Context, s *shop) error {
			return errorOf(s.orders.AppendTo(ctx, 0, s.newEvent()))
		}),
		simple("AppendExpecting", func(ctx context.Context, s *shop) error {
			return errorOf(s.orders.AppendExpecting(ctx, s.newName(), 0, rheo.Event{Timestamp: timeOf(s.sizes[events])}))
		}),
		inTx("AppendTx", func(ctx context.Context, s *shop, tx rheo.Tx) error { return s.orders.AppendTx(ctx, tx, s.newEvent()) }),
		simple("Schedule", func(ctx context.Context, s *shop) error { return errorOf(s.orders.Schedule(ctx, later("soon"))) }),
		inTx("ScheduleTx", func(ctx context.Context, s *shop, tx rheo.Tx) error {
			return s.orders.ScheduleTx(ctx, tx, later("soon"))
		}),
		inTx("CancelTx", func(ctx context.Context, s *shop, tx rheo.Tx) error {
			return errorOf(s.orders.CancelTx(ctx, tx, "", "soon"))
		}),
		simple("Cancel", func(ctx context.Context, s *shop) error { return errorOf(s.orders.Cancel(ctx, "", "soon")) }),
		simple("Scheduled", func(ctx context.Context, s *shop) error { return readSome(5, s.orders.Scheduled(ctx, rheo.Filter{})) }),
		simple("ScheduleInfo", func(ctx context.Context, s *shop) error { return errorOf(s.orders.ScheduleInfo(ctx)) }),
		simple("AppendDue", func(ctx context.Context, s *shop) error { return errorOf(s.orders.AppendDue(ctx)) }),
	}
}

func queryCalls() []call {
	query := func(name string, n int, filter func(*shop) rheo.Filter, o rheo.QueryOptions) call {
		return simple(name, func(ctx context.Context, s *shop) error { return readSome(n, s.orders.Query(ctx, filter(s), &o)) })
	}
	fixed := func(f rheo.Filter) func(*shop) rheo.Filter { return func(*shop) rheo.Filter { return f } }
	all := func(name string, f rheo.Filter) call {
		return simple(name, func(ctx context.Context, s *shop) error { return errorOf(rheo.Collect(s.orders.Query(ctx, f, nil))) })
	}
	return []call{
		query("Query", 20, fixed(rheo.Filter{}), rheo.QueryOptions{Limit: 20}),
		all("Query by ID", rheo.Filter{IDs: []string{"order-7"}}),
		all("Query by key", rheo.Filter{Keys: []string{"customer-7"}}),
		all("Query by type", rheo.Filter{Types: []string{"order.lost"}}),
		all("Query by payload", rheo.Filter{Where: []rheo.Condition{{Field: "payload.number", Op: "=", Value: 7}}}),
		query("Query since a time", 20, func(s *shop) rheo.Filter { return rheo.Filter{Since: s.recent()} }, rheo.QueryOptions{Limit: 20}),
		query("Query between two times", 20, (*shop).middle, rheo.QueryOptions{}),
		query("Query of the newest", 5, fixed(rheo.Filter{}), rheo.QueryOptions{ByTime: true, Descending: true, Limit: 5}),
		query("Query sorted by time", 100, func(s *shop) rheo.Filter { return rheo.Filter{Since: s.middle().Since} }, rheo.QueryOptions{ByTime: true, Limit: 100}),
		simple("Tail", func(ctx context.Context, s *shop) error {
			at := rheo.PositionAt(s.middle().Since)
			return readSome(1, s.orders.Tail(ctx, rheo.Filter{}, &at))
		}),
	}
}

func streamCalls() []call {
	return []call{
		simple("EnsureStream", func(ctx context.Context, s *shop) error { return errorOf(s.client.EnsureStream(ctx, "orders", nil)) }),
		simple("Client.Streams", func(ctx context.Context, s *shop) error { return errorOf(s.client.Streams(ctx)) }),
		simple("Client.Groups", func(ctx context.Context, s *shop) error { return errorOf(s.client.Groups(ctx)) }),
		simple("Client.ScheduleInfos", func(ctx context.Context, s *shop) error {
			return errorOf(s.client.ScheduleInfos(ctx, s.listStreams()...))
		}),
		simple("Stream.Info", func(ctx context.Context, s *shop) error { return errorOf(s.orders.Info(ctx)) }),
		simple("Stream.Groups", func(ctx context.Context, s *shop) error { return errorOf(s.orders.Groups(ctx)) }),
		simple("PartitionOf", func(ctx context.Context, s *shop) error { return errorOf(s.orders.PartitionOf(ctx, "customer-7")) }),
		simple("Trim", func(ctx context.Context, s *shop) error { return errorOf(s.orders.Trim(ctx)) }),
		{"Erase by ID", func(ctx context.Context, s *shop, measure func(func() error)) {
			event := s.newEvent()
			check(s.t, errorOf(s.orders.Append(ctx, event)))
			measure(func() error { return errorOf(s.orders.Erase(ctx, rheo.Filter{IDs: []string{event.ID}})) })
		}},
		simple("EraseKeys", func(ctx context.Context, s *shop) error { return errorOf(s.orders.EraseKeys(ctx, s.newName())) }),
		{"Stream.Delete", func(ctx context.Context, s *shop, measure func(func() error)) {
			stream := s.createStream(s.newName())
			measure(func() error { return stream.Delete(ctx) })
		}},
	}
}

func groupCalls() []call {
	return []call{
		{"EnsureGroup at a time", func(ctx context.Context, s *shop, measure func(func() error)) {
			measure(func() error {
				return errorOf(s.orders.EnsureGroup(ctx, "new", &rheo.GroupConfig{Ordering: rheo.OrderingNone, Start: rheo.PositionAt(s.middle().Since)}))
			})
			check(s.t, s.orders.Group("new").Delete(ctx))
		}},
		{"Group.Delete", func(ctx context.Context, s *shop, measure func(func() error)) {
			group, err := s.orders.EnsureGroup(ctx, "new", &rheo.GroupConfig{Ordering: rheo.OrderingNone})
			check(s.t, err)
			measure(func() error { return group.Delete(ctx) })
		}},
		simple("Group.Info", func(ctx context.Context, s *shop) error { return errorOf(s.billing.Info(ctx)) }),
		simple("Pause and Resume", func(ctx context.Context, s *shop) error {
			return errors.Join(s.billing.Pause(ctx, "a test", time.Time{}), s.billing.Resume(ctx))
		}),
		simple("PauseKey and ResumeKey", func(ctx context.Context, s *shop) error {
			return errors.Join(s.billing.PauseKey(ctx, "customer-7", "a test", time.Time{}), s.billing.ResumeKey(ctx, "customer-7"))
		}),
		simple("Limits", func(ctx context.Context, s *shop) error { return errorOf(s.billing.Limits(ctx, 10)) }),
		simple("SetOrdering", func(ctx context.Context, s *shop) error { return s.billing.SetOrdering(ctx, rheo.OrderingKey) }),
		{"Seek to a time", func(ctx context.Context, s *shop, measure func(func() error)) {
			group := s.orders.Group("group-2")
			measure(func() error { return group.Seek(ctx, rheo.PositionAt(s.recent())) })
			check(s.t, group.Seek(ctx, rheo.Beginning))
		}},
		{"Replay between two times", func(ctx context.Context, s *shop, measure func(func() error)) {
			group := s.orders.Group("group-2")
			check(s.t, group.Seek(ctx, rheo.End))
			measure(func() error { return errorOf(group.Replay(ctx, s.middle())) })
			check(s.t, group.Seek(ctx, rheo.Beginning))
		}},
		{"Wait", func(ctx context.Context, s *shop, measure func(func() error)) {
			stored, err := s.orders.Append(ctx, s.newEvent())
			check(s.t, errors.Join(err, s.billing.Seek(ctx, rheo.End)))
			measure(func() error { return errors.Join(s.billing.Wait(ctx, stored...), s.billing.WaitFor(ctx, rheo.End)) })
		}},
	}
}

var (
	retry  = store.Settlement{Outcome: store.Retry, Delay: time.Hour, Reason: "later"}
	reject = store.Settlement{Outcome: store.Reject, Reason: "never"}
)

// withFailed returns a call that runs while billing has one more event, which has failed in this way.
func withFailed(name string, how store.Settlement, run func(context.Context, *shop, rheo.Event) error) call {
	return call{name, func(ctx context.Context, s *shop, measure func(func() error)) {
		failed := s.failNewEvent(how)
		measure(func() error { return run(ctx, s, failed) })
		check(s.t, errorOf(s.billing.Discard(ctx, rheo.DeadLetter{Event: failed})))
		check(s.t, s.billing.Seek(ctx, rheo.End))
	}}
}

func repairCalls() []call {
	return []call{
		simple("DeadLetters", func(ctx context.Context, s *shop) error {
			return readSome(5, s.billing.DeadLetters(ctx, rheo.Filter{}))
		}),
		simple("DeadLetters by ID", func(ctx context.Context, s *shop) error {
			return errorOf(rheo.Collect(s.billing.DeadLetters(ctx, rheo.Filter{IDs: []string{"order-7"}})))
		}),
		simple("DeadLetters by type", func(ctx context.Context, s *shop) error {
			return errorOf(rheo.Collect(s.billing.DeadLetters(ctx, rheo.Filter{Types: []string{"order.lost"}})))
		}),
		simple("RecentDeadLetters", func(ctx context.Context, s *shop) error {
			_, _, err := s.billing.RecentDeadLetters(ctx, time.Now().Add(-time.Hour))
			return err
		}),
		withFailed("Pending", retry, func(ctx context.Context, s *shop, _ rheo.Event) error { return readSome(1, s.billing.Pending(ctx)) }),
		withFailed("RetryNow", retry, func(ctx context.Context, s *shop, _ rheo.Event) error { return errorOf(s.billing.RetryNow(ctx)) }),
		withFailed("GiveUp", retry, func(ctx context.Context, s *shop, e rheo.Event) error {
			return errorOf(s.billing.GiveUp(ctx, rheo.PendingEvent{Event: e}))
		}),
		withFailed("RetryKeyNow", retry, func(ctx context.Context, s *shop, _ rheo.Event) error {
			return errorOf(s.billing.RetryKeyNow(ctx, "customer-7"))
		}),
		withFailed("GiveUpKey", retry, func(ctx context.Context, s *shop, _ rheo.Event) error {
			return errorOf(s.billing.GiveUpKey(ctx, "customer-7"))
		}),
		withFailed("GiveUpInFlight", retry, func(ctx context.Context, s *shop, e rheo.Event) error {
			return errorOf(s.billing.GiveUpInFlight(ctx, rheo.PendingEvent{Event: e}))
		}),
		withFailed("Redrive", reject, func(ctx context.Context, s *shop, e rheo.Event) error {
			return errorOf(s.billing.Redrive(ctx, rheo.DeadLetter{Event: e}))
		}),
		withFailed("RedriveAll by ID", reject, func(ctx context.Context, s *shop, e rheo.Event) error {
			return errorOf(s.billing.RedriveAll(ctx, rheo.Filter{IDs: []string{e.ID}}))
		}),
		withFailed("Discard", reject, func(ctx context.Context, s *shop, e rheo.Event) error {
			return errorOf(s.billing.Discard(ctx, rheo.DeadLetter{Event: e}))
		}),
	}
}
