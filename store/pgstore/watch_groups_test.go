package pgstore_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/pgstore"
)

// consume runs a consumer of the stream "orders" until stop is called or the test ends.
func (d *database) consume(t *testing.T, group string, handler rheo.Handler) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := rheo.NewConsumer(d.Stream("orders").Group(group), handler, nil).Run(ctx); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
	}
}

// Nobody polls, and the test does not read the stream, which would move staged events. So only notifications deliver.
func TestNotificationsAloneDeliverAndPassEvents(t *testing.T) {
	t.Parallel()
	seed, _ := strconv.ParseUint(os.Getenv("RHEO_TEST_SEED"), 10, 64)
	t.Logf("RHEO_TEST_SEED=%d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	options := pgstore.Options{PollInterval: time.Hour}
	admin := newDatabase(t, options)
	orders := admin.createStream(t, "orders", 2)
	types := []string{"placed"}
	config := rheo.GroupConfig{Ordering: rheo.OrderingKey, Filter: rheo.Filter{Types: types}, Revision: 1}
	failOn(t, errorOf(orders.EnsureGroup(t.Context(), "g", &config)))

	var handled sync.Map
	handle := func(_ context.Context, d *rheo.Delivery) error {
		handled.Store(d.ID, true)
		return nil
	}
	var processes []*database
	var stops []func()
	for i := range 3 {
		processes = append(processes, openDatabase(t, admin.url, options, nil))
		stops = append(stops, processes[i].consume(t, "g", handle))
	}
	for step := range 40 {
		i := random.IntN(len(processes))
		switch random.IntN(8) {
		case 0:
			stops[i]()
			stops[i] = processes[i].consume(t, "g", handle)
		case 1:
			config.Revision++
			types = []string{fmt.Sprint("type-", step), "placed"}
			config.Filter.Types = types
			failOn(t, errorOf(orders.EnsureGroup(t.Context(), "g", &config)))
		}
		e := rheo.Event{ID: fmt.Sprint(step), Key: fmt.Sprint(random.IntN(3)), Type: []string{types[0], "placed", "seen"}[random.IntN(3)]}
		writer := []*database{admin, processes[i]}[random.IntN(2)]
		if random.IntN(2) == 0 {
			writer.commitEvents(t, writer.Stream("orders"), e)
		} else {
			failOn(t, errorOf(writer.Stream("orders").Append(t.Context(), e)))
		}
		await.Until(t, "event "+e.ID+" is handled", func() bool {
			_, isHandled := handled.Load(e.ID)
			return isHandled || !slices.Contains(types, e.Type)
		})
	}
	failOn(t, errorOf(orders.Append(t.Context(), rheo.Event{Type: "seen"})))
	await.Until(t, "the group has passed all events", func() bool { return queryValue[int](t, admin.pool, "SELECT sum(lag) FROM rheo_lag") == 0 })
}

// A commit that has notified keeps the lock for notifications while it waits for the standby, which never answers.
func TestDeliveryDoesNotWaitForNotifications(t *testing.T) {
	t.Parallel()
	server := testservers.OwnPostgres(t, "synchronous_standby_names=absent", "synchronous_commit=local")
	d := openDatabase(t, server.Database(t), pgstore.Options{PollInterval: time.Hour}, nil)
	var blocking sync.WaitGroup
	defer blocking.Wait()
	defer runSQL(t, d.url, "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
	blocking.Go(func() {
		_, _ = d.pool.Exec(t.Context(), "SET LOCAL synchronous_commit = on; CREATE TABLE jobs (); NOTIFY jobs")
	})
	await.Until(t, "the commit waits", func() bool {
		return queryValue[bool](t, d.pool, "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep')")
	})
	orders := d.createStream(t, "orders", 1, "g")
	handled := make(chan struct{}, 10)
	d.consume(t, "g", func(context.Context, *rheo.Delivery) error {
		handled <- struct{}{}
		return nil
	})
	for range 3 {
		failOn(t, errorOf(orders.Append(t.Context(), rheo.Event{})))
		waitForHint(t, "an append", handled)
	}
}

// The writer sends no notifications and nobody polls, so only the wait can make the group pass the event.
func TestWaitMakesAGroupPassOtherTypes(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{PollInterval: time.Hour})
	group, err := d.createStream(t, "orders", 1).EnsureGroup(t.Context(), "g", &rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"placed"}}})
	failOn(t, err)
	d.consume(t, "g", func(context.Context, *rheo.Delivery) error { return nil })
	writer := openDatabase(t, d.url, pgstore.Options{WithoutNotify: true}, nil)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for range 3 {
		stored, err := writer.Stream("orders").Append(ctx, rheo.Event{Type: "seen"})
		failOn(t, err)
		failOn(t, group.Wait(ctx, stored...))
	}
	const many = 2500 // more than WaitFor compares with the filter itself
	failOn(t, errorOf(writer.Stream("orders").Append(ctx, slices.Repeat([]rheo.Event{{Type: "seen"}}, many)...)))
	failOn(t, group.WaitFor(ctx, rheo.End))
}
