package browsertest

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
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
