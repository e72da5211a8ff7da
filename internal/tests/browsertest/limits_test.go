package browsertest

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestKeysThatWait(t *testing.T) {
	t.Parallel()
	s := startShop(t, memstore.New(nil))
	events := slices.Repeat([]rheo.Event{{Key: "acme"}, {Key: "globex"}, {Key: "initech"}}, 50)
	stream := s.createStream("hooks", nil)
	config := &rheo.GroupConfig{RatePerKey: rheo.Rate{Events: 100, Per: 24 * time.Hour}}
	group := s.startGroup(stream, "sender", config, func(_ context.Context, d *rheo.Delivery) error {
		if d.Key == "globex" {
			return rheo.Throttle(time.Hour)
		}
		return nil
	})
	must(t, group.PauseKey(t.Context(), "initech", "has not paid", time.Time{}))
	_, err := stream.Append(t.Context(), events...)
	must(t, err)

	b := newTab(t, s.url, darkPhone)
	b.open("group?stream=hooks&group=sender")
	b.see("Why events are waiting", "paused: has not paid", "throttled", "rate 100/d")
	b.checkPage("limits")
	b.click("Pause a key…")
	b.see("Pause a key of sender?")
	b.checkPage("pause-key")
}

func TestPausedKeyThatHasFailed(t *testing.T) {
	t.Parallel()
	s := startShop(t, memstore.New(nil))
	earlier := time.Now().Add(-time.Hour)
	events := slices.Repeat([]rheo.Event{{Key: "acme", Timestamp: earlier}}, 5)
	stream := s.createStream("hooks", nil, events...)
	config := &rheo.GroupConfig{Ordering: rheo.OrderingKey, StrictOrder: true, MinRetryDelay: time.Hour}
	group := s.startGroup(stream, "sender", config, func(context.Context, *rheo.Delivery) error { return errors.New("no such price") })

	b := newTab(t, s.url, lightDesktop)
	b.open("group?stream=hooks&group=sender")
	b.see("stuck behind 1 event")
	must(t, group.PauseKey(t.Context(), "acme", "has not paid", time.Time{}))
	b.see(`The key "acme" is paused`, "To resume the key:")
	b.checkPage("paused-failure")
	b.open("replay?stream=hooks&group=sender&key=acme+")
	b.click("Search for that")
	b.see(`The key "acme" is paused`)
	b.checkPage("paused-replay")
}

func TestJobOfPausedKey(t *testing.T) {
	t.Parallel()
	q := openQueue(t, "sqlite")
	id := q.insert(newExport("acme", export{Customer: 7}), 0)
	q.startWorkers()
	q.awaitStatus(jobs.Succeeded, id)
	must(t, q.table.Stream().Group("workers").PauseKey(t.Context(), "customer-7", "has not paid", time.Time{}))

	b := newTab(t, q.startSite().url, lightDesktop)
	b.open("jobs?key=customer-7+")
	b.see(`Some jobs have the text "customer-7" at key`)
	b.checkPage("jobs-hint")
	b.click("Search for that")
	b.click("Retry all that match…")
	b.click("Retry 1 job")
	b.see(`The key "customer-7" is paused`)
}
