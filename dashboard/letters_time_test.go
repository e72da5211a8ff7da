package dashboard

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

// failInThreeHours leaves the dead letters 0 to 4, 5 to 9 and 10 to 14, which failed about 150, 90 and 30 minutes ago. Their events
// are a day old.
func (b *testbed) failInThreeHours() *rheo.Group {
	orders := must(b.client.EnsureStream(b.Context(), "orders", nil))
	billing := must(orders.EnsureGroup(b.Context(), "billing", &rheo.GroupConfig{Ordering: rheo.OrderingNone}))
	for i := range 15 {
		must(orders.Append(b.Context(), rheo.Event{ID: fmt.Sprint(i), Timestamp: time.Now().Add(-24 * time.Hour), Payload: []byte(`{"total":1}`)}))
		if i%5 == 4 {
			b.consume(billing, rejectAll)
			b.pass(30 * time.Minute)
		}
		if i == 4 || i == 9 {
			b.pass(30 * time.Minute)
		}
	}
	return billing
}

func (b *testbed) listLetterIDs(group *rheo.Group) string {
	var ids []string
	for _, letter := range must(rheo.Collect(group.DeadLetters(b.Context(), rheo.Filter{}))) {
		ids = append(ids, letter.ID)
	}
	return strings.Join(ids, " ")
}

func TestActionsTakeWhatFailedInThePeriod(t *testing.T) {
	t.Parallel()
	for _, verb := range []string{"Redrive", "Discard"} {
		for search, left := range map[string]string{
			"failed-since=1h":                  "0 1 2 3 4 5 6 7 8 9",
			"failed-before=2h":                 "5 6 7 8 9 10 11 12 13 14",
			"failed-since=2h&failed-before=1h": "0 1 2 3 4 10 11 12 13 14",
		} {
			t.Run(verb+" "+search, func(t *testing.T) {
				withDashboard(t, func(b *testbed) {
					billing := b.failInThreeHours()
					question := findLink(b.see("letters?"+search, "5 of 15 dead letters"), verb+" 5…")
					b.pass(3 * time.Hour) // the period must not move
					b.see(question, "rheo "+strings.ToLower(verb)+" orders billing --failed-")
					b.confirm(question, verb+" 5 ")
					if got := b.listLetterIDs(billing); got != left {
						t.Errorf("these dead letters are left: %s", got)
					}
				})
			})
		}
	}
}

func TestActionLeavesWhatFailsAfterTheListing(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		billing := b.failInThreeHours()
		question := findLink(b.see("letters?failed-since=1h"), "Discard 5…")
		must(billing.Stream().Append(b.Context(), rheo.Event{ID: "later"}))
		b.consume(billing, rejectAll)
		b.pass(time.Minute)
		b.see(question, "rheo discard orders billing --failed-since 2000-01-01T01:33:00Z --failed-before 2000-01-01T02:02:00.000001Z")
		b.confirm(question, "Discard 5 ")
		if got := b.listLetterIDs(billing); got != "0 1 2 3 4 5 6 7 8 9 later" {
			t.Errorf("these dead letters are left: %s", got)
		}
	})
}

func TestTryOneKeepsThePeriodOfFailure(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.failInThreeHours()
		page := b.see("letters?failed-since=1h", `name="failed-since" placeholder="1h, or a date" value="1h"`)
		tryOne := findAll(`method="post" action="(redrive[^"]*)"`, page)[0]
		b.see(b.send(http.MethodPost, tryOne, "User", "nadia").Header().Get("Location"), "Redrive the other 4<")
	})
}

func TestPeriodOfFailureIsNeverIgnored(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.failInThreeHours()
		for _, action := range []string{
			"discard?all=yes&failed-since=soon", "discard?all=yes&field=failed_at&op=%3C&value=", "discard?all=yes&field=failed_at&op=%3D&value=1h",
			"replay?since=7d&failed-since=1h", "give-up?failed-since=1h",
		} {
			if w := b.forge(action + "&stream=orders&group=billing"); w.Code != http.StatusBadRequest {
				t.Errorf("%s: status %d", action, w.Code)
			}
		}
		link := must(url.Parse(findLink(b.see("letters?failed-since=1h", "5 of 15"), "Discard 5…")))
		if !link.Query().Has("failed-since") {
			t.Errorf("the period is missing in %s", link)
		}
	})
}

func TestPeriodOfFailureWithHiddenPayloads(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.failInThreeHours()
		b.dashboard.options.ShowPayload = func(e rheo.Event) []byte { return e.Payload }
		b.see("letters?failed-since=1h&field=payload.total&op=%3D&value=1", "5 of 15 dead letters")
	})
}

func TestTimeOfDayMeansItsLatestOccurrence(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.allowScheduling()
		b.pass(time.Until(must(parseTime("today, 06:00")).AddDate(0, 0, 1)))
		group := b.failInThreeHours() // at about 06:00, 07:00 and 08:00
		b.see("letters?failed-before=23:30", "No dead letter matches")
		b.see("letters?failed-before="+time.Now().Weekday().String()+",+23:30", "No dead letter matches")
		b.see("letters?failed-before=06:30", "5 of 15")
		lastNight := must(parseTime("yesterday, 23:30")).UTC().Format(time.RFC3339)
		b.see(findLink(b.see("letters?failed-since=23:30"), "Discard 15…"), "--failed-since "+lastNight)
		b.see("letters?failed-since=06:30&failed-before=17:00", "10 of 15")

		must(group.Stream().Schedule(b.Context(), rheo.ScheduledEvent{Event: rheo.Event{Key: "ann"}, At: time.Now().Add(time.Hour)}))
		b.see("scheduled?stream=orders&before=23:30", "<bdi>ann<")
		b.see("scheduled?stream=orders&since=23:30", "No scheduled event matches")
	})
}
