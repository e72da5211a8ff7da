package browsertest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/store/memstore"
)

// awaitPage waits until a page has all the texts, and returns its HTML.
func (s *shop) awaitPage(path string, status int, texts ...string) (html string) {
	s.Helper()
	await.Until(s.T, fmt.Sprintf("%s has the status %d and %q", path, status, texts), func() bool {
		response, err := http.Get(s.url + path)
		must(s.T, err)
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		must(s.T, err)
		html = string(body)
		return response.StatusCode == status && !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(html, text) })
	})
	return html
}

func rejectEach(context.Context, *rheo.Delivery) error {
	return rheo.Reject(errors.New("Connection Refused"))
}

func TestEveryPausedKeyCanBeResumed(t *testing.T) {
	t.Parallel()
	s := startShop(t, memstore.New(nil))
	group := s.startGroup(s.createStream("hooks", nil), "sender", nil, rejectEach)
	for i := range 50 {
		must(t, group.PauseKey(t.Context(), fmt.Sprint("customer-", i), "unpaid", time.Time{}))
	}
	must(t, group.PauseKey(t.Context(), "globex ", "unpaid", time.Now().Add(time.Hour)))

	b := newTab(t, s.url, lightDesktop)
	b.open("group?stream=hooks&group=sender")
	b.click("There are more keys. List them all")
	b.see("1 to 50 of 51", "paused: unpaid; until someone resumes it")
	b.click("Last")
	b.see("51 to 51 of 51", `key "globex "`)
	b.checkPage("last-key")
	b.click("Resume…")
	b.click("Resume the key")
	await.Until(t, "the key is resumed", func() bool {
		limits, err := group.Limits(t.Context(), 100)
		return err == nil && len(limits) == 50
	})
}

func TestDeadLettersOfWhatTheURLNames(t *testing.T) {
	t.Parallel()
	s := startShop(t, memstore.New(nil))
	stream := s.createStream("orders", &rheo.StreamConfig{Partitions: 1}, slices.Repeat([]rheo.Event{{Key: " ann"}}, 120)...)
	s.startGroup(stream, "billing", nil, rejectEach)
	for _, page := range []string{"dead-letters?", "letters?"} {
		s.awaitPage(page+"stream=orders", http.StatusOK, "120 dead letters", "&#34; ann&#34;")
		for _, query := range []string{"stream=orders&group=biling", "stream=order&group=billing", "stream=order"} {
			s.awaitPage(page+query, http.StatusNotFound, "the overview lists all")
		}
	}
	const list = "letters?stream=orders&group=billing"
	s.awaitPage(list+"&error=connection+REFUSED", http.StatusOK, "<h1>120 dead letters")
	s.awaitPage(list+"&failed-since=soon", http.StatusBadRequest, `id="failed-since-mistake"`)
	for _, sequence := range []string{"1", "60", "120"} {
		s.awaitPage(list+"&event=0-"+sequence, http.StatusOK, "Partition 0, event "+sequence+",", `<tr aria-current="true"`)
	}
	if html := s.awaitPage(list+"&event=0-121", http.StatusOK, "not among these dead letters"); strings.Contains(html, `id="event"`) {
		t.Error("the page shows another event than the one that was opened")
	}
}

func TestOpenedEventStaysInItsPanel(t *testing.T) {
	t.Parallel()
	s := startShop(t, memstore.New(nil))
	stream := s.createStream("orders", &rheo.StreamConfig{Partitions: 1}, rheo.Event{Key: "ann"}, rheo.Event{Key: "bob"})
	s.startGroup(stream, "billing", &rheo.GroupConfig{MinRetryDelay: time.Hour}, func(_ context.Context, d *rheo.Delivery) error {
		if d.Key == "ann" {
			<-s.Context().Done()
		}
		return errors.New("no route")
	})
	s.awaitPage("group?stream=orders&group=billing&event=0-1", http.StatusOK, "no route", "Partition 0, event 1,", "in flight at")
}

func TestTraceAdvisesOnlyWhatShowsMore(t *testing.T) {
	t.Parallel()
	s := startShop(t, memstore.New(nil))
	stream := s.createStream("orders", nil, slices.Repeat([]rheo.Event{{Key: "-ann"}}, 21)...)
	s.awaitPage("find?q=-ann", http.StatusOK, "rheo trace --limit 500 -- -ann")

	last := appendChain(s, stream, 30)
	if html := s.awaitPage("find?q="+last.ID, http.StatusOK, "generations of causes"); strings.Contains(html, "rheo trace") {
		t.Error("the page suggests a command that stops at the same generation")
	}
}

func appendChain(s *shop, stream *rheo.Stream, length int) (last rheo.Event) {
	for i := range length {
		event := rheo.Event{ID: fmt.Sprint("step-", i), Type: "shipment.dispatched", Key: "customer"}
		if i > 0 {
			event = event.CausedBy(last)
		}
		appended, err := stream.Append(s.Context(), event)
		must(s.T, err)
		last = appended[0]
	}
	return last
}

func TestDeepTraceOnSmallPhone(t *testing.T) {
	t.Parallel()
	s := startShop(t, memstore.New(nil))
	stream := s.createStream("orders", nil)
	appendChain(s, stream, 9)
	s.startGroup(stream, "notifications", nil, rejectEach)
	s.startGroup(stream, "webhooks", nil, func(context.Context, *rheo.Delivery) error { return rheo.ThrottleGroup(time.Hour) })
	s.awaitPage("find?q=step-0", http.StatusOK, "dead letter since", "has throttled the group until")

	b := newTab(t, s.url, screen{320, "light"})
	b.open("find?q=step-0")
	if b.isTrue(`/\d:\d\dZ/.test(document.body.innerText)`) {
		t.Error("the trace has times in UTC beside local ones")
	}
	broken := evaluate[[]string](b, `(() => {
		const texts = document.createTreeWalker(document.querySelector(".tree"), NodeFilter.SHOW_TEXT), broken = [];
		while (texts.nextNode()) for (const word of texts.currentNode.data.matchAll(/\w+/g)) {
			const range = new Range();
			range.setStart(texts.currentNode, word.index);
			range.setEnd(texts.currentNode, word.index + word[0].length);
			if (range.getClientRects().length > 1) broken.push(word[0]);
		}
		return broken;
	})()`)
	if len(broken) > 0 {
		t.Errorf("these words are broken across lines: %q", broken)
	}
	b.checkScreen("deep-trace")
	if *screenshots != "" {
		b.saveScreenshot("deep-trace")
	}
}

func TestRetriesBeyondTheListHaveACommand(t *testing.T) {
	t.Parallel()
	s := startShop(t, memstore.New(nil))
	stream := s.createStream("orders", nil, make([]rheo.Event, 9)...)
	s.startGroup(stream, "billing", &rheo.GroupConfig{MinRetryDelay: time.Hour}, func(context.Context, *rheo.Delivery) error {
		return errors.New("no route")
	})
	s.awaitPage("group?stream=orders&group=billing", http.StatusOK, "and 1 more", "To list all retries", "rheo pending orders billing")
}

func TestReadOnlySelectionGivesACommand(t *testing.T) {
	t.Parallel()
	s := startShop(t, memstore.New(nil))
	s.isReadOnly.Store(true)
	s.startGroup(s.createStream("orders", nil, make([]rheo.Event, 3)...), "billing", nil, rejectEach)
	const list = "letters?stream=orders&group=billing"
	s.awaitPage(list, http.StatusOK, "<h1>3 dead letters")

	b := newTab(t, s.url, lightDesktop)
	b.open(list)
	b.see("Select events to get their command")
	evaluate[bool](b, `document.querySelector("tbody input").click(), true`)
	b.click("Discard selected…")
	b.waitFor(`document.querySelector("dialog[open] .cmd")?.innerText.includes("rheo discard orders billing")`)
	b.checkPage("read-only-selection")
	b.click("Back")
	b.waitFor(`!document.querySelector("dialog[open]")`)
}
