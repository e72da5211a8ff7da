package browsertest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/memstore"
)

// findLink returns the address of the first link with this text, or "".
func findLink(page, text string) string {
	match := regexp.MustCompile(`href="([^"#]*)[^"]*">` + regexp.QuoteMeta(text) + `</a>`).FindStringSubmatch(page)
	if match == nil {
		return ""
	}
	return match[1]
}

// TestSearchByPrintedTime searches for each of an event's times as its page prints them.
func TestSearchByPrintedTime(t *testing.T) {
	simulate(t, func(s *simulated) {
		s.pass(3*24*time.Hour + 10*time.Hour + 20*time.Second)
		printed := regexp.MustCompile(`title="(\d{4}-[^"]*)">([^<]*)<`)
		for i, hours := range []int{1, 11, 30, 72, 200, 299 * 24, 400 * 24, -5, -30} {
			at := time.Now().Add(-time.Duration(hours) * time.Hour)
			key := fmt.Sprint(i)
			s.append(nil, rheo.Event{Key: key, Timestamp: at})
			s.append(nil, rheo.Event{Key: key, Timestamp: at.Add(-25 * time.Hour)})
			s.pass(2 * time.Second)
			path := "stream?stream=people&key=" + key
			times := printed.FindAllStringSubmatch(s.load(fmt.Sprint(path, "&event=0-", 2*i+1)), -1)
			if len(times) != 3 {
				s.Fatalf("the page has the times %q", times)
			}
			for _, text := range []string{times[1][1], times[1][2], times[2][2]} {
				for search, want := range map[string]int{"&since=": 2*i + 1, "&before=": 2*i + 2, "&field=timestamp&op=%3E%3D&value=": 2*i + 1} {
					if rows := listRows(s.load(path + search + url.QueryEscape(text))); !slices.Equal(rows, []string{fmt.Sprint("0-", want)}) {
						s.Errorf("%s%s has the rows %v, want event %d", search, text, rows, want)
					}
				}
			}
		}
		year, month, day := time.Now().Date()
		midnight := time.Date(year, month, day-1, 0, 0, 0, 0, time.Local).UTC().Format(time.RFC3339)
		if page := s.load("stream?stream=people&since=Yesterday"); !strings.Contains(page, "--since "+midnight) {
			s.Errorf("yesterday doesn't start at %s", midnight)
		}
	})
}

func TestMistakeStandsAtItsField(t *testing.T) {
	simulate(t, func(s *simulated) {
		s.append(nil, newPeople(3)...)
		for search, want := range map[string]string{
			"since=soon":                              `name="since".* value="soon" aria-invalid.*is not a time`,
			"before=25:00":                            `name="before".* value="25:00" aria-invalid.*is not a time`,
			"before=0001-01-01T00:00:00Z":             `name="before".* aria-invalid.*too early`,
			"key=%00":                                 `name="key".* aria-invalid`,
			"columns=a,b,c,d,e,f,g":                   `name="columns".* aria-invalid.*can show 6 fields`,
			"field=total&op=%3D&value=5":              `(?s)value="total" list="fields" aria-invalid.*value="5".*"payload.total"`,
			"field=&op=%3D&value=5":                   `(?s)value="" list="fields" aria-invalid.*needs a field`,
			"field=key&op=like&value=5":               `(?s)"Comparison" aria-invalid.*is not a comparison`,
			"field=timestamp&op=in&value=1h,soon":     `value="1h,soon" aria-invalid.*is not a time`,
			"field=sequence&op=%3E&value=many":        `value="many" aria-invalid.*whole number`,
			"field=payload.paid&op=%3E%3D&value=true": `value="true" aria-invalid.*have an order`,
		} {
			path := "stream?stream=people&type=kept&" + search
			page := s.load(path)
			if !regexp.MustCompile(want).MatchString(page) || !strings.Contains(page, `value="kept"`) || s.get(path).Code != http.StatusBadRequest {
				s.Errorf("%s: the page lacks %s:\n%s", search, want, page)
			}
		}
		now := url.QueryEscape(time.Now().Format(time.RFC3339))
		if rows := listRows(s.load("stream?stream=people&field=timestamp&op=in&value=1h," + now)); len(rows) != 3 {
			s.Errorf("a list of times has the rows %v", rows)
		}
	})
}

func TestOddQueries(t *testing.T) {
	simulate(t, func(s *simulated) {
		people := s.append(&rheo.StreamConfig{Partitions: 2}, newPeople(50)...)
		mailer, err := people.EnsureGroup(s.Context(), "mailer", &rheo.GroupConfig{MinRetryDelay: time.Hour})
		must(s.T, err)
		_, err = people.Schedule(s.Context(), rheo.ScheduledEvent{Name: "reminder", At: time.Now().Add(time.Hour)})
		must(s.T, err)
		ctx, stop := context.WithTimeout(s.Context(), time.Minute)
		defer stop()
		must(s.T, rheo.NewConsumer(mailer, func(_ context.Context, d *rheo.Delivery) error {
			return []error{nil, errors.New("busy"), rheo.Reject(errors.New("no address"))}[d.Sequence%3]
		}, &rheo.ConsumerOptions{IgnoreOutages: true}).Run(ctx))
		throwOddQueries(s.T, s.pages, "people", "mailer", "unknown")
	})
}

func TestOddQueriesAboutJobs(t *testing.T) {
	t.Parallel()
	for _, database := range []string{"sqlite", "postgres"} {
		t.Run(database, func(t *testing.T) {
			t.Parallel()
			q := openQueue(t, database)
			job := q.startTicket().export
			pages := dashboard.New(q.client, &dashboard.Options{Logger: silent, User: asNadia})
			defer pages.Close()
			throwOddQueries(t, pages, "exports", "workers", job)
		})
	}
}

// throwOddQueries requests every page with random parameters. Most are of the right kind, so that they get past the
// first check.
func throwOddQueries(t *testing.T, pages http.Handler, stream, group, job string) {
	t.Helper()
	random := rand.New(rand.NewPCG(tier.Seed(t), 0))
	pick := func(words []string) string { return words[random.IntN(len(words))] }
	odd := []string{"", " ", "0", "-1", "1e999", "9223372036854775807", "\x00", "\xff", `"`, `\`, "[1]", "{}", "null", "true", ",", "a,b", "5]", strings.Repeat("x", 2000)}
	times := []string{"1h", "-1h", "in 5 min", "yesterday", "20:36:20", "29 Feb 1:00", "9999-12-31", "0001-01-01", "1h,2h", "2000-01-01T00:00:00Z"}
	sequences := []string{"5.5", "0.0", "-9.9223372036854775807", "-9223372036854775808.1", "1.2.3", "2000-01-01T00:00:00Z"}
	parameters := map[string][]string{
		"event": {"0-1", "0-2", "1-2", "7-1", "0-0", "0--1", "0-9223372036854775807"}, "until": sequences, "top": sequences, "page": {"1", "2", "3", "8000000"},
		"since": times, "before": times, "failed-since": times, "failed-before": times, "key": {"person-1", "person-1 "}, "type": odd, "error": {"no"},
		"reason": {"no address", "…"}, "all": {"yes"}, "columns": {"n", "payload,metadata.,id"}, "q": {"person-1"}, "name": {"reminder"}, "id": {job},
		"list": {"page=2", "%"}, "of-stream": {stream}, "of-group": {group}, "status": {"failed"}, "cursor": odd, "stream": odd, "group": odd,
	}
	names := slices.Sorted(maps.Keys(parameters))
	fields := []string{"timestamp", "sequence", "partition", "id", "key", "payload", "payload.n", "payload.", "metadata.x", "total", "", `payload.\`}
	operators := []string{"=", "!=", ">", "<=", "in", "exists", ""}
	actions := []string{"redrive", "discard", "give-up", "give-up-in-flight", "retry-now", "pause", "resume", "replay", "pause-key", "give-up-key", "retry-key"}
	paths := []string{
		"", "stream", "stream", "group", "dead-letters", "letters", "scheduled", "try", "confirm", "replay", "find", "jobs", "job",
		"payload", "job-data", "retry-jobs", "cancel-jobs", "scheduled-event", "scheduled-payload", "cancel",
	}
	for range tier.Pick(300, 1000, 20_000) {
		q := url.Values{"stream": {stream}, "group": {group}, "action": {pick(actions)}}
		for range random.IntN(4) {
			name := pick(names)
			q.Set(name, pick(parameters[name]))
			if random.IntN(4) == 0 {
				q.Set(name, pick(odd))
			}
		}
		for range random.IntN(3) {
			q.Add("field", pick(fields))
			q.Add("op", pick(operators))
			q.Add("value", pick(slices.Concat(odd, times)))
		}
		path := pick(paths) + "?" + q.Encode()
		func() {
			defer func() {
				if v := recover(); v != nil {
					t.Fatalf("%.500s: %v\n%s", path, v, debug.Stack())
				}
			}()
			w := httptest.NewRecorder()
			pages.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost/"+path, http.NoBody))
			if w.Code >= http.StatusInternalServerError {
				_, main, _ := strings.Cut(w.Body.String(), "<main")
				t.Errorf("%.500s: status %d\n%.500s", path, w.Code, main)
			}
		}()
	}
}

// TestPagingBothWays uses timestamps that are out of order, with which the merge of the partitions can't be reversed.
func TestPagingBothWays(t *testing.T) {
	simulate(t, func(s *simulated) {
		events := newPeople(1200)
		for i := range events {
			events[i].Timestamp = time.Now().Add(-time.Duration(i*7919%1000) * time.Second)
		}
		s.append(&rheo.StreamConfig{Partitions: 3}, events...)
		var pages []string
		for next := "stream?stream=people"; next != ""; next = findLink(pages[len(pages)-1], "Older events") {
			pages = append(pages, s.load(next))
		}
		s.append(nil, newPeople(7)...)
		s.pass(2 * time.Second)
		opened := s.load(regexp.MustCompile(`href="([^"]*)#event"`).FindStringSubmatch(pages[12])[1])
		if !slices.Equal(listRows(opened), listRows(pages[12])) || !strings.Contains(opened, "page 13") || !strings.Contains(opened, `id="event"`) {
			s.Errorf("opening an event on page 13 leads to the rows %v", listRows(opened))
		}
		page := pages[29]
		for i := 28; i > 0; i-- {
			page = s.load(findLink(page, "Newer events"))
			if !slices.Equal(listRows(page), listRows(pages[i])) {
				s.Fatalf("going back, page %d has the rows %v instead of %v", i+1, listRows(page), listRows(pages[i]))
			}
		}
		if link := findLink(page, "Newer events"); link != "stream?stream=people" {
			s.Errorf("page 2 leads back to %q", link)
		}
	})
}

func TestEmptySearchIsExplained(t *testing.T) {
	simulate(t, func(s *simulated) {
		s.append(nil, rheo.Event{Key: "ann", Payload: []byte(`{"zip":"10115","n":7}`)}, rheo.Event{Key: "bob "})
		for search, want := range map[string]string{
			"field=payload.zip&op=%3D&value=10115":  `the text "10115" at payload.zip.`,
			"field=payload.zip&op=in&value=10115,2": `the value ["10115","2"] at payload.zip.`,
			"field=payload.n&op=%3D&value=%227%22":  `the value 7 at payload.n.`,
			"key=ann+":                              `the text "ann" at key.`,
			"key=bob":                               `the text "bob " at key.`,
		} {
			page := s.load("stream?stream=people&" + search)
			if !strings.Contains(page, "Some events have "+want) || len(listRows(s.load(findLink(page, "Search for that")))) != 1 {
				s.Errorf("%s: the page doesn't lead to %s", search, want)
			}
		}
		if page := s.load("stream?stream=people&field=payload.zip&op=%3E&value=5"); !strings.Contains(page, "a number is compared only with numbers") {
			s.Error("a comparison with text isn't explained")
		}
		if page := s.load("stream?stream=people&key=cy"); strings.Contains(page, "Some events have") {
			s.Error("a search for a missing key has a hint")
		}
	})
}

func TestPayloadsInTheList(t *testing.T) {
	simulate(t, func(s *simulated) {
		const kept = `\u202e \u200b \u001b \u3164 \ufe0f \u00a0 \u0022 \\u00fc \n`
		s.append(nil, rheo.Event{Payload: []byte(`{}`)}, rheo.Event{Payload: []byte(`{"M\u00fcller":"\/?a=1\u0026b=\u003ci\u003e \uD83D\ude00 ` + kept + `"}`)})
		page := s.load("stream?stream=people&event=0-2")
		if want := `"Müller": "/?a=1&b=<i> 😀 ` + kept + `"`; strings.Count(page, want) != 2 {
			s.Errorf("the list and the panel don't both have %s:\n%s", want, page)
		}
		if findLink(page, "{}") != "stream?event=0-1&stream=people" {
			s.Error("the empty payload has no link")
		}
	})
}

// TestFromSearchToRepair follows the links from a search and from an event on a phone.
func TestFromSearchToRepair(t *testing.T) {
	t.Parallel()
	s := startShop(t, memstore.New(nil))
	people := s.createStream("people", &rheo.StreamConfig{Partitions: 2}, newPeople(130)...)
	mailer := s.startGroup(people, "mailer", nil, func(context.Context, *rheo.Delivery) error { return rheo.Reject(errors.New("no address")) })
	index := s.startGroup(people, "index", nil, func(context.Context, *rheo.Delivery) error { return nil })
	await.Within(t, patience, "the groups", func() bool { return s.readInfo(mailer).DeadLetters == 130 && s.readInfo(index).Unfinished == 0 })
	b := newTab(t, s.url, darkPhone)
	b.open("stream?stream=people&since=soon&field=total&op=%3D&value=5")
	b.see("is not a time", "payload.total")
	b.takeFaults() // the status 400
	b.checkPage("search-mistakes")
	b.waitFor(`document.querySelector(".find input").offsetWidth > 200`)

	b.open("stream?stream=people&since=yesterday")
	b.click("Older events")
	b.see("page 2", "Newer events")
	b.do(chromedp.MouseClickXY(b.pointAt(`document.querySelector(".replays summary")`)))
	b.checkPage("search-older")
	b.click("to index")
	b.see("Replay 130 events")

	b.open("stream?stream=people&event=0-1")
	b.waitFor(`document.querySelector("#event [href='replay?event=0-1&group=index&stream=people']")`)
	b.checkPage("event-actions")
	b.click("Open the dead letter in mailer")
	b.see("Partition 0, event 1,", "Discard selected…")

	b.do(chromedp.MouseClickXY(b.pointAt(`document.querySelectorAll("tbody input")[1]`)))
	ticked := evaluate[string](b, `window.isOld = true; document.querySelector("tbody input:checked").value`)
	b.do(chromedp.MouseClickXY(b.pointAt(`document.querySelector("tbody tr:not([aria-current]) a")`)))
	b.waitFor(fmt.Sprintf(`!window.isOld && document.querySelector("tbody input:checked")?.value == %q`, ticked))

	s.isReadOnly.Store(true)
	for _, sent := range []string{"discard", "nonsense"} { // the second dialog shows an error
		evaluate[string](b, fmt.Sprintf(`%s.value = %q`, findControl("Discard selected…"), sent))
		b.click("Discard selected…")
		b.do(chromedp.MouseClickXY(b.pointAt(`document.querySelector("dialog[open] [data-cancel]")`)))
		b.waitFor(`!document.querySelector("dialog[open]")`)
	}
	b.takeFaults() // the error's status
}

// TestPanelStaysOnItsEvent has two blocked keys. Each attempt waits for the test, which decides which event is listed.
func TestPanelStaysOnItsEvent(t *testing.T) {
	t.Parallel()
	s := startShop(t, memstore.New(nil))
	people := s.createStream("people", nil, newPeople(2)...)
	fail := make(chan struct{})
	config := &rheo.GroupConfig{Ordering: rheo.OrderingKey, MinRetryDelay: time.Hour}
	mailer := s.startGroup(people, "mailer", config, func(_ context.Context, d *rheo.Delivery) error {
		if d.Attempt > 1 {
			select {
			case <-fail:
			case <-t.Context().Done():
			}
		}
		return errors.New("mailbox is full")
	})
	const key = `document.querySelector("#event dd.mono").innerText`
	b := newTab(t, s.url, lightDesktop)
	retryShown := func(path string) (shown string) {
		await.Within(t, patience, "two retries", func() bool { return s.readInfo(mailer).WaitingForTime == 2 })
		b.open(path)
		b.see("Retry 2 now")
		b.pointAt(findControl("Give up on 1…"))
		shown = evaluate[string](b, key)
		_, err := mailer.RetryKeyNow(t.Context(), shown)
		must(t, err)
		b.see("Longest in flight")
		return shown
	}
	shown := retryShown("group?stream=people&group=mailer")
	b.see("Paused at") // the panel was only an example, but it waits for the mouse
	b.waitFor(fmt.Sprintf("%s == %q", key, shown))
	fail <- struct{}{}

	retryShown("group?stream=people&group=mailer&event=0-1")
	b.pointAt(`document.querySelector("h1")`)
	b.waitFor(key + ` == "person-0" && document.querySelector("#event .state-flight")`)
}

func TestPanelUnderTheMouseStaysUntilItsEventIsErased(t *testing.T) {
	t.Parallel()
	for name, streams := range map[string][]string{"alone": {"people"}, "same position in another stream": {"visitors", "people"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkPanelUnderTheMouse(t, streams...)
		})
	}
}

func checkPanelUnderTheMouse(t *testing.T, streams ...string) {
	t.Helper()
	s := startShop(t, memstore.New(nil))
	reject := func(context.Context, *rheo.Delivery) error { return rheo.Reject(errors.New("no mailbox")) }
	for _, name := range streams {
		stream := s.createStream(name, &rheo.StreamConfig{Partitions: 1}, rheo.Event{Key: "one-of-" + name})
		mailer := s.startGroup(stream, "mailer", nil, reject)
		await.Within(t, patience, "a dead letter", func() bool { return s.readInfo(mailer).DeadLetters == 1 })
	}
	const key = `document.querySelector("#event dd.mono")`
	b := newTab(t, s.url, lightDesktop)
	b.open("dead-letters")
	b.see(fmt.Sprint(len(streams), " dead letter"))
	b.pointAt(key)
	shown := evaluate[string](b, key+".innerText")
	stream := s.client.Stream(strings.TrimPrefix(shown, "one-of-"))

	_, err := stream.Append(t.Context(), rheo.Event{Key: "newcomer"})
	must(t, err)
	b.see(fmt.Sprint(len(streams)+1, " dead letters"))
	if now := evaluate[string](b, key+".innerText"); now != shown {
		t.Fatalf("the panel has turned from %s to %s", shown, now)
	}

	_, err = stream.EraseKeys(t.Context(), shown)
	must(t, err)
	b.waitFor(fmt.Sprintf("!document.body.innerText.includes(%q)", shown))
}

// TestButtonWorksOnce clicks twice, too slowly for a double click, while the first request is under way.
func TestButtonWorksOnce(t *testing.T) {
	t.Parallel()
	s := startShop(t, memstore.New(nil))
	b := newTab(t, s.url, lightDesktop)
	b.open("find")
	b.waitFor("true")
	sent := evaluate[int](b, `{ let sent = 0;
		document.getElementById("main").innerHTML = "<form><button data-once>Go</button></form>";
		addEventListener("submit", event => { sent += !event.defaultPrevented; event.preventDefault(); });
		for (let i = 0; i < 2; i++) document.querySelector("[data-once]").click();
		sent }`)
	if sent != 1 {
		t.Errorf("the form was sent %d times", sent)
	}
}
