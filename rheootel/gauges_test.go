package rheootel_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheootel"
	"github.com/rheo-go/rheo/store/storekit"
)

func TestGauges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newProcess(t, newStore(), rheootel.Options{})
		p.createGroup(rheo.GroupConfig{})
		old := time.Now().Add(-time.Hour)
		for _, id := range []string{"1", "2", "3", "4"} {
			_, err := p.orders.Append(t.Context(), rheo.Event{ID: id, Timestamp: old})
			p.must(err)
		}
		receiver := rheo.NewReceiver(p.billing, nil)
		defer receiver.Close()
		events, err := receiver.Receive(t.Context(), 3)
		p.must(err)
		p.must(receiver.Settle(t.Context(), rheo.Reject(errDeclined), events[1]))
		p.must(receiver.Settle(t.Context(), rheo.RetryAfter(time.Hour, errDeclined), events[2]))
		registration, err := p.observer.RegisterGauges(p.client, &rheootel.GaugeOptions{Groups: []*rheo.Group{p.billing}})
		p.must(err)
		p.expect(map[string]map[string]float64{
			"rheo.group.unfinished":         {inBilling: 3},
			"rheo.group.lag":                {inBilling: 4},
			"rheo.group.in_flight":          {inBilling: 1},
			"rheo.group.retrying":           {inBilling: 1},
			"rheo.group.dead_letters":       {inBilling: 1},
			"rheo.group.blocked_partitions": {inBilling: 0},
			"rheo.group.oldest_unfinished":  {inBilling: 3600},
			"rheo.consumer.in_flight":       {inBilling: 1},
		})
		p.must(registration.Unregister())
		p.expect(map[string]map[string]float64{"rheo.group.lag": nil})
	})
}

func TestWaitGauges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newProcess(t, newStore(), rheootel.Options{})
		p.createGroup(rheo.GroupConfig{})
		p.append(t.Context(), "1", "2", "3")
		receiver := rheo.NewReceiver(p.billing, nil)
		defer receiver.Close()
		events, err := receiver.Receive(t.Context(), 3)
		p.must(err)
		p.must(receiver.Settle(t.Context(), rheo.Release(time.Hour), events[0]))
		p.must(receiver.Settle(t.Context(), rheo.Release(0), events[1:]...))
		_, err = p.observer.RegisterGauges(p.client, &rheootel.GaugeOptions{Groups: []*rheo.Group{p.billing}})
		p.must(err)
		p.expect(map[string]map[string]float64{
			"rheo.group.retrying": {inBilling: 3}, "rheo.group.behind": {inBilling: 2}, "rheo.group.put_off": {inBilling: 1},
			"rheo.consumer.holds": {inBilling: 0},
		})
	})
}

func TestHoldGauge(t *testing.T) {
	t.Parallel()
	for hasNames, want := range map[bool]map[string]float64{
		false: {inBilling: 1},
		true:  {inBilling: 0, "rheo.group=billing,rheo.key=down,rheo.stream=orders": 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newProcess(t, newStore(), rheootel.Options{})
			p.createGroup(rheo.GroupConfig{})
			_, err := p.orders.Append(t.Context(), append(slices.Repeat([]rheo.Event{{Key: "down"}}, 100), rheo.Event{Key: "up"})...)
			p.must(err)
			_, err = p.observer.RegisterGauges(p.client, &rheootel.GaugeOptions{NameHolds: hasNames})
			p.must(err)
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			p.must(rheo.NewConsumer(p.billing, func(_ context.Context, d *rheo.Delivery) error {
				if d.Key == "down" {
					time.Sleep(200 * time.Millisecond)
					return errDeclined
				}
				p.expect(map[string]map[string]float64{"rheo.consumer.holds": want})
				stop()
				return nil
			}, &rheo.ConsumerOptions{Concurrency: 1}).Run(ctx))
		})
	}
}

func TestHoldsOfOtherProcesses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		shared := newStore()
		p := newProcess(t, shared, rheootel.Options{})
		p.createGroup(rheo.GroupConfig{})
		since := time.Now().Add(-time.Minute)
		for process, holds := range map[string][]rheo.Hold{
			"web-1": {{Kind: rheo.HoldType, Type: "refund", Since: since}, {Kind: rheo.HoldKey, Key: "ann", Since: since, More: 4}},
			"web-2": {{Kind: rheo.HoldKey, Key: "ann", Since: since}},
		} {
			p.must(shared.(rheo.HoldKeeper).SaveHolds(t.Context(), "orders", "billing", process, holds, time.Hour))
		}
		_, err := p.observer.RegisterGauges(p.client, &rheootel.GaugeOptions{Groups: []*rheo.Group{p.billing}})
		p.must(err)
		of := func(kind string) string { return "rheo.group=billing,rheo.kind=" + kind + ",rheo.stream=orders" }
		p.expect(map[string]map[string]float64{
			"rheo.group.holds":       {of("everything"): 0, of("type"): 1, of("key"): 5, of("earlier"): 0},
			"rheo.group.oldest_hold": {inBilling: 60},
		})
	})
}

func TestLimitGauges(t *testing.T) {
	t.Parallel()
	of := func(kind string) string { return "rheo.group=billing,rheo.kind=" + kind + ",rheo.stream=orders" }
	ofKey := func(key, kind string) string {
		return "rheo.group=billing,rheo.key=" + key + ",rheo.kind=" + kind + ",rheo.stream=orders"
	}
	for hasNames, want := range map[bool]map[string]float64{
		false: {of("rate"): 1, of("throttle"): 0, of("pause"): 1},
		true:  {of("rate"): 0, of("throttle"): 0, of("pause"): 0, ofKey("ann", "rate"): 1, ofKey("bob", "pause"): 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newProcess(t, newStore(), rheootel.Options{})
			hourly := rheo.Rate{Events: 1, Per: time.Hour}
			p.createGroup(rheo.GroupConfig{Rate: hourly, RatePerKey: hourly})
			p.must(p.billing.PauseKey(t.Context(), "bob", "unpaid", time.Time{}))
			_, err := p.orders.Append(t.Context(), rheo.Event{Key: "ann"}, rheo.Event{Key: "ann"})
			p.must(err)
			ctx, stop := context.WithTimeout(t.Context(), time.Minute)
			defer stop()
			p.must(rheo.NewConsumer(p.billing, func(context.Context, *rheo.Delivery) error { return nil }, nil).Run(ctx))
			_, err = p.observer.RegisterGauges(p.client, &rheootel.GaugeOptions{Groups: []*rheo.Group{p.billing}, NameLimits: hasNames})
			p.must(err)
			p.expect(map[string]map[string]float64{"rheo.group.limited": {of("rate"): 1, of("throttle"): 0}, "rheo.group.limited_keys": want})
		})
	}
}

func TestScheduledGauges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newProcess(t, newStore(), rheootel.Options{})
		p.createGroup(rheo.GroupConfig{})
		_, err := p.observer.RegisterGauges(p.client, &rheootel.GaugeOptions{Groups: []*rheo.Group{p.billing}, Streams: []*rheo.Stream{p.orders}})
		p.must(err)
		_, err = p.orders.Schedule(t.Context(), rheo.ScheduledEvent{At: time.Now().Add(time.Minute)}, rheo.ScheduledEvent{At: time.Now().Add(time.Hour)})
		p.must(err)
		const inOrders = "rheo.stream=orders"
		time.Sleep(3 * time.Minute)
		p.expect(map[string]map[string]float64{"rheo.stream.scheduled": {inOrders: 2}, "rheo.stream.scheduled_late": {inOrders: 120}})
		_, err = p.orders.AppendDue(t.Context())
		p.must(err)
		p.expect(map[string]map[string]float64{
			"rheo.stream.scheduled": {inOrders: 1}, "rheo.stream.scheduled_late": {inOrders: 0}, "rheo.events.appended": {inOrders: 1},
		})
	})
}

func TestGaugesOfManyGroups(t *testing.T) {
	t.Parallel()
	for _, isAll := range []bool{false, true} {
		p := newProcess(t, newStore(), rheootel.Options{})
		options := &rheootel.GaugeOptions{AllGroups: isAll}
		want := make(map[string]float64)
		for i := range 6 {
			stream, err := p.client.EnsureStream(t.Context(), fmt.Sprint("tenant-", i), nil)
			p.must(err)
			_, err = stream.Append(t.Context(), make([]rheo.Event, i+1)...)
			p.must(err)
			group, err := stream.EnsureGroup(t.Context(), "billing", nil)
			p.must(err)
			if i > 0 {
				options.Groups = append(options.Groups, group)
			}
			if i > 0 || isAll {
				want["rheo.group=billing,rheo.stream="+stream.Name()] = float64(i + 1)
			}
		}
		_, err := p.observer.RegisterGauges(p.client, options)
		p.must(err)
		metrics, err := p.collect()
		p.must(err)
		if got := metrics["rheo.group.unfinished"]; !maps.Equal(got, want) {
			t.Errorf("with AllGroups %v, unfinished is %v, want %v", isAll, got, want)
		}
	}
}

// The number of events that this process holds needs no call to the store.
func TestConsumerGauge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newProcess(t, newStore(), rheootel.Options{})
		p.createGroup(rheo.GroupConfig{})
		_, err := p.observer.RegisterGauges(p.client, nil)
		p.must(err)
		p.append(t.Context(), "1", "2", "3")
		var receivers [2]*rheo.Receiver // a process can have several of one group
		for i := range receivers {
			receivers[i] = rheo.NewReceiver(p.billing, nil)
			_, err := receivers[i].Receive(t.Context(), i+1)
			p.must(err)
		}
		p.expect(map[string]map[string]float64{"rheo.consumer.in_flight": {inBilling: 3}, "rheo.group.unfinished": nil})
		for _, r := range receivers {
			p.must(r.Close())
		}
		p.expect(map[string]map[string]float64{"rheo.consumer.in_flight": nil})
	})
}

// specialStore does not answer for the group "hangs". Its group "blocked" gets no new events from one partition.
type specialStore struct{ rheo.Store }

func (s specialStore) Groups(ctx context.Context, stream string, names ...string) ([]rheo.GroupInfo, error) {
	switch {
	case slices.Equal(names, []string{"hangs"}):
		<-ctx.Done()
		return nil, fmt.Errorf("%w: no answer: %w", rheo.ErrUnavailable, ctx.Err())
	case slices.Equal(names, []string{"blocked"}):
		return []rheo.GroupInfo{{Stream: stream, Name: "blocked", Partitions: []rheo.PartitionInfo{{}, {Blocked: storekit.BlockedByRetries}}}}, nil
	}
	return s.Store.Groups(ctx, stream, names...)
}

// If the store does not answer for a group, the collection ends after the timeout, and has the values of the groups before.
// The errors go to the error handler, because a periodic reader exports nothing of a collection that fails.
func TestGaugesTimeout(t *testing.T) {
	var handled error
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { handled = errors.Join(handled, err) }))
	defer otel.SetErrorHandler(otel.ErrorHandlerFunc(func(error) {}))
	synctest.Test(t, func(t *testing.T) {
		p := newProcess(t, specialStore{newStore()}, rheootel.Options{})
		p.createGroup(rheo.GroupConfig{})
		registration, err := p.observer.RegisterGauges(p.client, &rheootel.GaugeOptions{
			Groups: []*rheo.Group{p.orders.Group("missing"), p.billing, p.orders.Group("hangs")},
		})
		p.must(err)
		start := time.Now()
		metrics, err := p.collect()
		if err != nil || !errors.Is(handled, rheo.ErrNotFound) || !errors.Is(handled, context.DeadlineExceeded) {
			t.Errorf("the collection has returned %v, and the handler has got %v", err, handled)
		}
		if took := time.Since(start); took != 5*time.Second {
			t.Errorf("the collection took %v", took)
		}
		if _, ok := metrics["rheo.group.lag"][inBilling]; !ok || len(metrics["rheo.group.lag"]) != 1 {
			t.Errorf("lag %v, want that of billing", metrics["rheo.group.lag"])
		}
		p.must(registration.Unregister())
	})
}

func TestBlockedPartitions(t *testing.T) {
	t.Parallel()
	p := newProcess(t, specialStore{newStore()}, rheootel.Options{})
	_, err := p.observer.RegisterGauges(p.client, &rheootel.GaugeOptions{Groups: []*rheo.Group{p.orders.Group("blocked")}})
	p.must(err)
	p.expect(map[string]map[string]float64{
		"rheo.group.blocked_partitions": {"rheo.group=blocked,rheo.stream=orders": 1},
		"rheo.group.oldest_unfinished":  {"rheo.group=blocked,rheo.stream=orders": 0},
	})
}

func TestInvalidGauges(t *testing.T) {
	t.Parallel()
	observer, client := rheootel.New(nil), rheo.New(newStore(), nil)
	for name, test := range map[string]struct {
		client  *rheo.Client
		options rheootel.GaugeOptions
	}{
		"no client":           {nil, rheootel.GaugeOptions{}},
		"a group that is nil": {client, rheootel.GaugeOptions{Groups: []*rheo.Group{nil}}},
		"a negative timeout":  {client, rheootel.GaugeOptions{Timeout: -1}},
	} {
		if _, err := observer.RegisterGauges(test.client, &test.options); !errors.Is(err, rheo.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
