package browsertest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
)

// TestOtherSite lets the browser of somebody who may change things visit a hostile website.
func TestOtherSite(t *testing.T) {
	t.Parallel()
	s := startShop(t, openFiles(t))
	b := newTab(t, s.url, lightDesktop)
	s.pauseNewsletter()
	resume := s.url + "resume?stream=customers&group=newsletter"
	evil := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `<!doctype html><form method="post" action=%q><button>Win</button></form><img src=%[1]q><iframe src=%q></iframe>`, resume, s.url)
	}))
	defer evil.Close()
	rename := strings.NewReplacer("127.0.0.1", "evil.example").Replace
	for _, site := range []string{evil.URL, rename(evil.URL)} {
		b.do(chromedp.Navigate(site))
		await.Within(t, patience, "the refusal of the frame", func() bool { return strings.Contains(fmt.Sprint(b.takeFaults()), "frame-ancestors") })
		if evaluate[bool](b, fmt.Sprintf(`fetch(%q).then(() => true, () => false)`, s.url)) {
			t.Errorf("%s can read the overview", site)
		}
		evaluate[bool](b, fmt.Sprintf(`fetch(%q, {method: "POST", mode: "no-cors"}).then(() => true, () => false)`, resume))
		b.click("Win")
		b.see("the request comes from another website")
	}
	b.do(chromedp.Navigate(rename(s.url))) // the website has let its name point to the dashboard
	b.see("does not answer to the name")
	if s.readInfo(s.client.Stream("customers").Group("newsletter")).Paused == "" {
		t.Error("another website has resumed the group")
	}
	b.do(chromedp.Navigate("about:blank"))
	b.takeFaults()
}

// TestHostileText puts HTML and right-to-left marks wherever a producer or a handler can, and has a payload of nearly 1 MiB.
func TestHostileText(t *testing.T) {
	t.Parallel()
	const html = `"'></title></pre><img class=evil src=//evil.example onerror=console.log(1)><script class=evil>console.log(2)</script>`
	const text = html + "\u202egnp.exe\r\n\r\ndata: " + html
	s := startShop(t, openFiles(t))
	b := newTab(t, s.url, darkPhone)
	small := rheo.Event{Type: html, Key: text, Metadata: map[string]string{html: text}, Payload: rheo.JSON(map[string]string{text: text})}
	large := small
	large.ID, large.Payload = html, rheo.JSON(text+strings.Repeat("'", 1<<20-1000))
	config := &rheo.GroupConfig{Ordering: rheo.OrderingKey, MinRetryDelay: time.Hour}
	group := s.startGroup(s.createStream(html, nil, large, small, small), html, config, func(_ context.Context, d *rheo.Delivery) error {
		if d.ID == large.ID {
			return rheo.Reject(errors.New(text))
		}
		return errors.New(text)
	})
	name := url.QueryEscape(html)
	query := "?stream=" + name + "&group=" + name
	b.open("group" + query)
	b.see("has failed once")
	must(t, group.Pause(t.Context(), text, time.Time{}))
	b.see("is paused") // has come as an update
	check := func(page string) {
		if !b.isTrue(`!document.querySelector(".evil") && !document.body.innerText.includes("\u202e")`) {
			t.Errorf("%s has hostile text that is not escaped", page)
		}
		b.checkPage("hostile-" + page)
	}
	check("group")
	for page, path := range map[string]string{
		"overview": "", "stream": "stream" + query + "&event=0-1", "dead-letters": "dead-letters", "find": "find?q=" + name,
		"confirm": "confirm" + query + "&action=discard&event=0-1",
	} {
		b.open(path)
		b.see(html)
		check(page)
	}

	// If HTML ever got into a page, the policy would stop it. This also shows that the checks can fail.
	for _, fault := range b.takeFaults() {
		t.Error(fault)
	}
	// It goes outside of main, where no update of the page removes it.
	evaluate[bool](b, `document.body.insertAdjacentHTML("beforeend", "<img src=//evil.example onerror='window.hasRun = true'>"); true`)
	await.Within(t, patience, "the refusal of the script", func() bool { return strings.Contains(fmt.Sprint(b.takeFaults()), "script-src") })
	if findings := fmt.Sprint(b.runAxe()); !strings.Contains(findings, "image-alt") || b.isTrue("window.hasRun") {
		t.Errorf("the script has run, or axe-core has missed an image without a text: %s", findings)
	}
}
