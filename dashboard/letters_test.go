package dashboard

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"html"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

// fillLetters leaves 130 dead letters of ten customers in orders / billing. One in five is a panic.
func (b *testbed) fillLetters() *rheo.Group {
	b.Helper()
	orders := must(b.client.EnsureStream(b.Context(), "orders", &rheo.StreamConfig{Partitions: 3}))
	for i := range 130 {
		must(orders.Append(b.Context(), rheo.Event{
			ID: fmt.Sprint("o-", i), Key: fmt.Sprint("c-", i%10), Metadata: map[string]string{"shop": "north"},
			Payload: fmt.Appendf(nil, `{"customer":{"email":"c%d@example.com"},"total":%d,"a.b":true}`, i%10, i),
		}))
	}
	billing := must(orders.EnsureGroup(b.Context(), "billing", &rheo.GroupConfig{Ordering: rheo.OrderingNone, MaxAttempts: 1}))
	b.consume(billing, rheo.HandleJSON(func(_ context.Context, d *rheo.Delivery, order struct{ Total int }) error {
		if order.Total%5 == 4 {
			return rheo.Reject(fmt.Errorf("handler panicked: no item %d\nmain.bill\n\tbill.go:42\nmain.run\n\tmain.go:7", order.Total))
		}
		return rheo.Reject(fmt.Errorf("order %s: status %d", d.ID, []int{401, 404, 429, 500}[order.Total%5]))
	}))
	return billing
}

// findAll returns the first group of each match in a page.
func findAll(pattern, page string) (found []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(page, -1) {
		found = append(found, html.UnescapeString(match[1]))
	}
	return found
}

// findLink returns where the link with this text leads, or "".
func findLink(page, text string) string {
	return append(findAll(`href="([^"]*)"[^>]*>`+regexp.QuoteMeta(text)+"<", page), "")[0]
}

// confirm answers a question with yes, and returns the page that follows.
func (b *testbed) confirm(path, question string) string {
	b.Helper()
	w := b.submit(b.see(path, question), "")
	if w.Code != http.StatusSeeOther {
		b.Fatalf("%s: status %d: %s", path, w.Code, w.Body)
	}
	return b.see(w.Header().Get("Location"))
}

const checkbox = `type="checkbox" name="event" value="([^"]*)"`

func TestPagesOfDeadLetters(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.fillLetters()
		var seen []string
		pages := 0
		for next := "letters"; next != ""; pages++ {
			page := b.see(next, "<h1>130 dead letters")
			seen, next = append(seen, findAll(checkbox, page)...), findLink(page, "Next")
		}
		slices.Sort(seen)
		if len(seen) != 130 || len(slices.Compact(seen)) != 130 || pages != 3 {
			t.Errorf("%d dead letters on %d pages", len(seen), pages)
		}
		b.see("letters?page=99", "101 to 130 of 130")
		reasons := b.see("dead-letters", "130 dead letters, 5 reasons", "order …: status 404", "order …: status 429",
			"handler panicked: no item … (at bill.go:42)")
		b.see(findLink(reasons, "List all 26"), "26 of 130 dead letters", "Where it panicked", "main.run\n  main.go:7")
	})
}

func TestSearchAndRedrive(t *testing.T) {
	t.Parallel()
	for search, flags := range map[string]string{
		"key=c-4": "--key c-4 --failed-before ",
		"field=payload.customer.email&op=%3D&value=c4@example.com": `--failed-before 2000-01-01T00:00:00.000001Z --where 'payload.customer.email = "c4@example.com"'`,
		"key=c-4&error=bill.go": "--key c-4 --reason bill.go --failed-before ",
	} {
		t.Run(search, func(t *testing.T) {
			withDashboard(t, func(b *testbed) {
				billing := b.fillLetters()
				question := findLink(b.see("letters?"+search, "13 of 130 dead letters"), "Redrive 13…")
				b.see(question, html.EscapeString("rheo redrive orders billing "+flags))
				if page := b.confirm(question, "Redrive 13 events?"); !strings.Contains(page, "No dead letter matches") {
					t.Error("the list is not empty")
				}
				pending := must(rheo.Collect(billing.Pending(b.Context())))
				if len(pending) != 13 || slices.ContainsFunc(pending, func(e rheo.PendingEvent) bool { return e.Key != "c-4" }) {
					t.Errorf("redriven: %v", pending)
				}
			})
		})
	}
}

func TestSearchInSeveralGroups(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		search := must(b.fillLetters().Stream().EnsureGroup(b.Context(), "search", nil))
		b.consume(search, func(context.Context, *rheo.Delivery) error { return rheo.Reject(errors.New("full")) })
		other := b.see(findLink(b.see("letters?key=c-1"), "13 in orders / search"))
		b.confirm(findLink(other, "Discard 13…"), "search will not handle these events")
		if left := must(search.Info(b.Context())).DeadLetters; left != 117 || b.countDeadLetters() != 130 {
			t.Errorf("%d and %d dead letters are left", left, b.countDeadLetters())
		}
	})
}

func TestDiscardSaysWhetherReplayCanUndoIt(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		orders := b.fillLetters().Stream()
		question := "confirm?action=discard&stream=orders&group=billing&event=" + findAll(checkbox, b.see("letters?key=c-4"))[0]
		b.see(question, "replay them before retention removes them")
		must(b.client.EnsureStream(b.Context(), "orders", &rheo.StreamConfig{MaxAge: time.Hour}))
		b.pass(2 * time.Hour)
		must(orders.Trim(b.Context()))
		b.see(question, "Retention has removed 1 of these events")
	})
}

func TestSelectedDeadLetters(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.fillLetters()
		rows := findAll(checkbox, b.see("letters?key=c-4"))
		page := b.confirm("confirm?action=discard&stream=orders&group=billing&list=key%3Dc-4&event="+rows[0]+"&event="+rows[5],
			"Discard 2 dead letters?")
		if left := findAll(checkbox, page); !slices.Equal(left, slices.Concat(rows[1:5], rows[6:])) || b.countDeadLetters() != 128 {
			t.Errorf("of %q, %q are left", rows, left)
		}
	})
}

func TestEmptySelectionNeverWidens(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.fill()
		before := must(b.client.Stream("orders").Group("billing").Info(b.Context()))
		for _, action := range []string{redrive, discard, giveUp, replay} {
			for _, nothing := range []string{
				"", "&event=", "&key=", "&key=&type=&error=&since=+&field=&op=%3D&value=", "&field=&op=%3D&value=customer-3", "&all=", "&list=all%3Dyes",
				"&until=2100-01-01T00:00:00Z",
			} {
				if w := b.forge(action + "?stream=orders&group=billing" + nothing); w.Code != http.StatusBadRequest {
					t.Errorf("%s%s: status %d", action, nothing, w.Code)
				}
			}
		}
		b.forge("give-up?stream=orders&group=billing&key=nobody")
		b.forge("discard?stream=orders&group=billing&reason=")
		if now := must(b.client.Stream("orders").Group("billing").Info(b.Context())); now.DeadLetters != 5 || now.Unfinished != before.Unfinished {
			t.Errorf("%d dead letters, %d unfinished", now.DeadLetters, now.Unfinished)
		}
	})
}

func TestMaskedPayloads(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.fillLetters()
		email := regexp.MustCompile(`c\d@example\.com`)
		mask := Options{
			ShowPayload: func(e rheo.Event) []byte {
				return email.ReplaceAll(e.Payload, []byte("***"))
			},
		}
		b.dashboard.options.ShowPayload = func(e rheo.Event) []byte {
			switch e.ID {
			case "o-128":
				panic(string(e.Payload))
			case "o-129":
				return []byte("plain text")
			}
			return bytes.Replace(mask.ShowPayload(e), []byte("total"), []byte("sum"), 1)
		}
		at := positionOf(&must(rheo.Collect(b.client.Stream("orders").Query(b.Context(), rheo.Filter{IDs: []string{"o-4"}}, nil)))[0]).String()
		for _, path := range []string{
			"dead-letters", "letters?key=c-4", "stream?stream=orders&columns=customer,payload", "stream?stream=orders&event=" + at,
			"payload?stream=orders&event=" + at,
		} {
			if page := b.see(path, "***"); email.MatchString(page) {
				t.Errorf("%s shows %s", path, email.FindString(page))
			}
		}
		b.see("stream?stream=orders&key=c-8", "ShowPayload has panicked")
		b.see("stream?stream=orders&key=c-9", "plain text")
		for _, guess := range []string{"op=%3D&value=c4@example.com", "op=%3E&value=c", "op=in&value=c4@example.com"} {
			guess = "?stream=orders&group=billing&field=payload.customer.email&" + guess
			b.see("stream"+guess, "No event matches")
			b.see("letters"+guess, "No dead letter matches")
			for path, want := range map[string]int{"replay" + guess: http.StatusBadRequest, "confirm" + guess + "&action=redrive": http.StatusNotFound} {
				if got := b.send(http.MethodGet, path, "User", "nadia").Code; got != want {
					t.Errorf("%s: status %d", path, got)
				}
			}
		}
		// What people see can be searched. A command must not do that, because it would compare the stored payloads.
		b.see("stream?stream=orders&field=payload.sum&op=%3D&value=1", "c-1<")
		question := findLink(b.see("letters?field=payload.sum&op=%3C&value=5"), "Discard 5…")
		if page := b.see(question, "rheo discard orders billing --sequence "); strings.Contains(page, "--where") {
			t.Error("the command has a condition")
		}
		b.confirm(question, "Discard 5 dead letters?")
		if b.countDeadLetters() != 125 {
			t.Errorf("%d dead letters are left", b.countDeadLetters())
		}
	})
}

func TestChosenFields(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.fillLetters()
		page := b.see(`stream?stream=orders&columns=total,+payload.customer.email,a\.b,metadata.shop,id,nothing`)
		older := b.see(findLink(page, "Older events"), `<th scope="col">metadata.shop</th>`)
		cells := findAll(`>([^<]*)</(?:a|bdi)></td>`, strings.Split(older, `<tr id="`)[1])
		if want := []string{cells[0], cells[1], "c" + cells[0][2:] + "@example.com", "true", "north", "o-" + cells[1], "–"}; !slices.Equal(cells, want) {
			t.Errorf("%q, want %q", cells, want)
		}
	})
}

func TestGroupWithoutConsumer(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.fill()
		b.pass(18 * time.Minute)
		for _, path := range []string{"", "group?stream=orders&group=billing"} {
			if page := b.see(path, "has no consumer", "It has had none for 18 min"); strings.Contains(page, "All later events are handled") {
				t.Errorf("%q says that events are handled", path)
			}
		}
		b.see("", `orders /</span> <a href="group?stream=orders&amp;group=billing">billing</a> has 5 dead letters`)
	})
}
