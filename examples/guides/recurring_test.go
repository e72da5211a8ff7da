package guides

import (
	"context"
	"log"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

func scheduleReports(ctx context.Context, ticks *rheo.Stream) {
	for {
		hour := time.Now().UTC().Truncate(time.Hour)
		due := rheo.Event{ID: "report/" + hour.Format(time.RFC3339), Type: "report.due", Timestamp: hour}
		wait := time.Until(hour.Add(time.Hour))
		if _, err := ticks.Append(ctx, due); err != nil {
			log.Printf("schedule the report: %v", err)
			wait = 10 * time.Second
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
	}
}

func TestThreeSchedulers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, ticks := endAfter(t, 90*time.Minute), rheotest.New(t, "ticks").Stream("ticks")
		var processes sync.WaitGroup
		for range 3 {
			processes.Go(func() { scheduleReports(ctx, ticks) })
			time.Sleep(25 * time.Minute)
		}
		processes.Wait()
		expect(t, listIDs(t, ticks), "[report/2000-01-01T00:00:00Z report/2000-01-01T01:00:00Z]")
	})
}

func TestDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sendReminder := finishEvent
		handler := func(ctx context.Context, d *rheo.Delivery) error {
			if wait := time.Until(d.Timestamp.Add(time.Hour)); wait > 0 {
				return rheo.Release(wait)
			}
			return sendReminder(ctx, d)
		}
		expect(t, rheotest.Consume(t, newGroup(t, newOrders(t, 12), "reminders"), handler), "[release after 1h0m0s acknowledge]")
	})
}
