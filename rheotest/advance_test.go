package rheotest_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

func scheduleDays(t *testing.T, stream *rheo.Stream, days ...int) {
	t.Helper()
	for _, n := range days {
		later := rheo.ScheduledEvent{At: time.Now().Add(time.Duration(n) * 24 * time.Hour), Event: rheo.Event{ID: fmt.Sprint("day ", n)}}
		if _, err := stream.Schedule(t.Context(), later); err != nil {
			t.Fatal(err)
		}
	}
}

func TestAdvance(t *testing.T) {
	client := rheotest.New(t, "users", "empty")
	users := client.Stream("users")
	scheduleDays(t, users, 5, 3, 2)
	for _, want := range []string{"[day 2 day 3]", "[day 2 day 3 day 5]"} {
		rheotest.Advance(t, client, 72*time.Hour)
		var ids []string
		for _, e := range rheotest.Events(t, users, rheo.Filter{}) {
			ids = append(ids, e.ID)
		}
		if fmt.Sprint(ids) != want {
			t.Errorf("the log has %v, want %s", ids, want)
		}
	}
}

func TestConsumeHandlesDueEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		users := rheotest.New(t, "users").Stream("users")
		group, err := users.EnsureGroup(t.Context(), "mail", nil)
		if err != nil {
			t.Fatal(err)
		}
		scheduleDays(t, users, 3, 4)
		time.Sleep(72 * time.Hour)
		results := rheotest.Consume(t, group, func(context.Context, *rheo.Delivery) error { return nil })
		if len(results) != 1 || results[0].Event.ID != "day 3" {
			t.Errorf("results: %v", results)
		}
	})
}
