package dashboard

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

const redriveAll = "redrive?stream=orders&group=billing&reason=no+address+for+%E2%80%A6"

func TestRefusedRequests(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.fill()
		for _, tt := range []struct {
			name, method string
			header       []string
			want         int
		}{
			{"nobody has logged in", http.MethodPost, nil, http.StatusForbidden},
			{"GET", http.MethodGet, []string{"User", "nadia"}, http.StatusNotFound},
			{"PUT", http.MethodPut, []string{"User", "nadia"}, http.StatusMethodNotAllowed},
			{"another site", http.MethodPost, []string{"User", "nadia", "Sec-Fetch-Site", "cross-site"}, http.StatusForbidden},
			{"another port", http.MethodPost, []string{"User", "nadia", "Sec-Fetch-Site", "same-site"}, http.StatusForbidden},
			{"an old browser", http.MethodPost, []string{"User", "nadia", "Origin", "https://evil.example"}, http.StatusForbidden},
			{"a wrong host", http.MethodPost, []string{"User", "nadia", "Host", "evil.example"}, http.StatusForbidden},
			{"a similar host", http.MethodPost, []string{"User", "nadia", "Host", "localhost.evil.example"}, http.StatusForbidden},
		} {
			if w := b.send(tt.method, redriveAll, tt.header...); w.Code != tt.want {
				t.Errorf("%s: status %d, want %d", tt.name, w.Code, tt.want)
			}
		}
		if got := b.countDeadLetters(); got != 5 {
			t.Errorf("%d dead letters are left", got)
		}
		if b.log.Len() > 0 {
			t.Errorf("logged %s", b.log.String())
		}
	})
}

// TestHosts checks who may read, because another website can let its own name point to this server.
func TestHosts(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		for host, want := range map[string]int{
			"localhost:8080": http.StatusOK, "127.0.0.1:8080": http.StatusOK, "[::1]:8080": http.StatusOK, "[::1]": http.StatusOK,
			"admin.example.com": http.StatusOK, "Admin.Example.com.:443": http.StatusOK,
			"evil.example": http.StatusForbidden, "": http.StatusForbidden, "127.0.0.1.evil.example": http.StatusForbidden,
		} {
			if got := b.send(http.MethodGet, "", "Host", host).Code; got != want {
				t.Errorf("%q: status %d, want %d", host, got, want)
			}
		}
	})
}

func TestClosedUntilOpened(t *testing.T) {
	const secret = "ada@example.org"
	client := rheo.New(memstore.New(nil), nil)
	must(must(client.EnsureStream(t.Context(), "orders", nil)).Append(t.Context(), rheo.Event{Payload: rheo.JSON(secret)}))
	for _, o := range []struct {
		options *Options
		isOpen  bool
	}{
		{nil, false},
		{&Options{Name: secret, Hosts: []string{}}, false},
		{&Options{Hosts: []string{""}}, false},
		{&Options{Hosts: []string{"admin.example.com"}}, true},
		{&Options{User: func(*http.Request) string { return "" }}, true},
	} {
		d := New(client, o.options)
		t.Cleanup(d.Close)
		for _, c := range []struct {
			from, header, value string
			isLocal             bool
		}{
			{from: "127.0.0.1:50000", isLocal: true},
			{from: "[::1]:50000", isLocal: true},
			{from: "[::ffff:127.0.0.1]:50000", isLocal: true},
			{from: "198.51.100.7:50000"},
			{from: "10.0.0.2:50000"},
			{from: "@"},         // a proxy on a Unix socket
			{from: "127.0.0.1"}, // middleware has copied this from a header
			{from: "127.0.0.1:50000", header: "Forwarded", value: "for=198.51.100.7"},
			{from: "127.0.0.1:50000", header: "X-Forwarded-For", value: "127.0.0.1"},
			{from: "127.0.0.1:50000", header: "X-Forwarded-For"},
			{from: "127.0.0.1:50000", header: "X-Real-IP", value: "198.51.100.7"},
		} {
			for _, path := range []string{"payload?stream=orders&event=0-1", "stream?stream=orders"} {
				r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost/rheo/"+path, http.NoBody)
				r.RemoteAddr = c.from
				if c.header != "" {
					r.Header.Set(c.header, c.value)
				}
				w := httptest.NewRecorder()
				d.ServeHTTP(w, r)
				isShown := strings.Contains(w.Body.String(), secret)
				isRefused := w.Code == http.StatusForbidden && strings.Contains(w.Body.String(), "Options.Hosts")
				want := o.isOpen || c.isLocal
				if isShown != want || isRefused == want {
					t.Errorf("%s with %+v, %+v: status %d, shown %t, want %t", path, o.options, c, w.Code, isShown, want)
				}
			}
		}
	}
}

func TestActions(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.fill()
		post := func(path, next string) {
			t.Helper()
			w := b.press(path, "")
			if got := w.Header().Get("Location"); w.Code != http.StatusSeeOther || !strings.HasPrefix(got, next) {
				t.Fatalf("%s: status %d, location %q: %s", path, w.Code, got, w.Body)
			}
			b.see(w.Header().Get("Location"), `role="status"`)
		}
		expect := func(dead, retrying, unfinished int64) {
			t.Helper()
			g := must(b.client.Stream("orders").Group("billing").Info(b.Context()))
			if g.DeadLetters != dead || g.Retrying != retrying || g.Unfinished != unfinished {
				t.Errorf("%d dead letters, %d retrying, %d unfinished", g.DeadLetters, g.Retrying, g.Unfinished)
			}
		}
		expect(5, 1, 1)
		letters := must(rheo.Collect(b.client.Stream("orders").Query(b.Context(), rheo.Filter{IDs: []string{"o-3", "o-4"}}, nil)))
		post(redriveAll+"&event="+positionOf(&letters[0]).String(), "try?")
		expect(4, 0+1+1, 2)
		post("discard?stream=orders&group=billing&event="+positionOf(&letters[1]).String(), "dead-letters?")
		expect(3, 2, 2)
		post("retry-now?stream=orders&group=billing", "group?")
		post("give-up?stream=orders&group=billing&reason=card+service+is+down", "group?")
		expect(4, 1, 1)
		post(redriveAll, "dead-letters?")
		expect(1, 4, 4)
		post("replay?stream=orders&group=billing&key=customer-19", "group?")
		expect(1, 5, 5)
		for _, text := range []string{"user=nadia", "action=discard", "action=replay", "stream=orders", "group=billing", "events=3"} {
			if !strings.Contains(b.log.String(), text) {
				t.Errorf("the log does not have %s:\n%s", text, &b.log)
			}
		}
	})
}

// TestTry redrives one dead letter before and after the cause is fixed, and then the others.
func TestTry(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.fill()
		group := b.client.Stream("orders").Group("billing")
		letter := must(rheo.Collect(group.DeadLetters(b.Context(), rheo.Filter{IDs: []string{"o-3"}})))[0]
		redriveOne := func() (next string) {
			return b.press(redriveAll+"&event="+positionOf(&letter.Event).String(), "").Header().Get("Location")
		}
		next := redriveOne()
		b.see(next, "Waiting for a consumer", "Redrive the other 4")
		b.consume(group, rejectAll)
		b.see(next, "The event failed again", "cannot handle OrderPlaced")
		next = redriveOne()
		b.consume(group, func(context.Context, *rheo.Delivery) error { return nil })
		b.see(next, "It worked", `class="primary">Redrive the other 4`)
	})
}

// TestCommands checks that people who can only look get commands that concern no other events than the button would.
func TestCommands(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.fill()
		for path, commands := range map[string][]string{
			"dead-letters": {
				"rheo redrive orders billing --exact-reason &#39;no address for …&#39; --failed-before ",
				"rheo redrive orders billing --id o-", "rheo discard orders billing --id o-",
			},
			"group?stream=orders&group=billing": {"rheo retry-now orders billing --id o-8 --sequence ", "rheo give-up orders billing --id o-8 --sequence "},
		} {
			html := b.send(http.MethodGet, path).Body.String()
			for _, command := range commands {
				if !strings.Contains(html, command) {
					t.Errorf("%s does not have the command %s", path, command)
				}
			}
			for _, name := range []string{"redrive", "discard", "give-up"} {
				if command := "rheo " + name + " orders billing<"; strings.Contains(html, command) {
					t.Errorf("%s has the command %s, which concerns all events", path, command)
				}
			}
			if strings.Contains(html, `method="post"`) {
				t.Errorf("%s has a button", path)
			}
		}
	})
}

// TestLaterDeadLetters checks that an action does not concern dead letters that the person has not seen.
func TestLaterDeadLetters(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.fill()
		html := b.see("dead-letters")
		before, _, _ := strings.Cut(html, `" data-dialog>Discard 5…`)
		confirm := strings.ReplaceAll(before[strings.LastIndex(before, `"`)+1:], "&amp;", "&")
		confirm = strings.ReplaceAll(confirm, "&#43;", "+")
		b.pass(time.Minute)
		must(b.client.Stream("orders").Append(b.Context(), rheo.Event{ID: "late"}))
		b.consume(b.client.Stream("orders").Group("billing"), rejectAll)
		html = b.see(confirm, "Discard 5 dead letters?")
		if w := b.submit(html, ""); w.Code != http.StatusSeeOther {
			t.Fatalf("status %d: %s", w.Code, w.Body)
		}
		if got := b.countDeadLetters(); got != 1 {
			t.Errorf("%d dead letters are left", got)
		}
	})
}

// TestHostileInput puts everything into events that could harm a page.
func TestHostileInput(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		const html = `</pre></script><script>alert(1)</script><img src=x onerror=alert(2)>`
		const leftward = "\u202e\u2066gnp.exe\u2069"
		long := strings.Repeat("0123456789ab ", 80_000)
		group := must(must(b.client.EnsureStream(b.Context(), "orders", nil)).EnsureGroup(b.Context(), "billing", &rheo.GroupConfig{Ordering: rheo.OrderingNone}))
		for _, text := range []string{html, leftward, long, strings.Repeat("[", 5000), "a\r\ndata: b\r\n\r\n"} {
			short := text[:min(len(text), 200)]
			must(group.Stream().Append(b.Context(), rheo.Event{
				Type: formatLine(short), Key: short, Metadata: map[string]string{"note": short, formatLine(short): "x"},
				Payload: rheo.JSON(map[string]string{"text": text, short: "x"}),
			}))
		}
		deep := "[" + strings.Repeat(strings.Repeat("[", 60)+strings.Repeat("]", 60)+",", 8000) + "1]"
		must(group.Stream().Append(b.Context(), rheo.Event{Payload: []byte(deep)}))
		b.consume(group, rejectAll)
		for _, path := range []string{
			"", "dead-letters", "letters", "stream?stream=orders&columns=text,metadata.note", "stream?stream=orders",
			"group?stream=orders&group=billing", "find?q=%3Cscript%3Ealert(1)%3C/script%3E",
			"stream?stream=orders&event=0-1", "stream?stream=orders&event=0-2", "stream?stream=orders&event=0-3", "stream?stream=orders&event=0-4",
			"stream?stream=orders&event=0-5", "stream?stream=orders&event=0-6", "dead-letters?event=0-3&of-stream=orders&of-group=billing",
			"stream?stream=orders&type=%22%3E%3Cscript%3Ealert(1)%3C/script%3E",
		} {
			w := b.send(http.MethodGet, path, "User", html)
			page := w.Body.String()
			for _, harm := range []string{"<script>alert", "<img", "\u202e", "\u2066", "<b>\n", "\r"} {
				if strings.Contains(page, harm) {
					_, after, _ := strings.Cut(page, harm)
					t.Errorf("%s has %q before %.100q", path, harm, after)
				}
			}
			if w.Body.Len() > 200<<10 {
				t.Errorf("%s has %d bytes", path, w.Body.Len())
			}
			policy := w.Header().Get("Content-Security-Policy")
			if !strings.HasPrefix(policy, "default-src 'none'") || strings.Contains(policy, "unsafe") {
				t.Errorf("%s has the policy %q", path, policy)
			}
		}
		w := b.send(http.MethodGet, "payload?stream=orders&event=0-1")
		if got := w.Header(); !strings.HasPrefix(got.Get("Content-Type"), "text/plain") || got.Get("X-Content-Type-Options") != "nosniff" {
			t.Errorf("a browser may take the payload for a page: %v", got)
		}
	})
}
