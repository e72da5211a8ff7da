package browsertest

import (
	"fmt"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
)

// Each store gets one screen, because axe-core takes most of the time. With -screenshots, both get all.
func TestFiles(t *testing.T) {
	t.Parallel()
	checkDashboard(t, openFiles(t), lightDesktop)
}

func TestPostgres(t *testing.T) {
	t.Parallel()
	checkDashboard(t, openPostgres(t), darkPhone)
}

func checkDashboard(t *testing.T, store rheo.Store, on screen) {
	t.Helper()
	s := startShop(t, store)
	b := newTab(t, s.url, on)
	s.startOrders()
	s.pauseNewsletter()
	labels := s.startShipments()
	for _, page := range []struct{ name, path, text string }{
		{"dead-letters", "dead-letters", "512 dead letters, 2 reasons"},
		{"stream", "stream?stream=orders&event=0-2", "shipment.packed"},
		{"stream-held", "stream?stream=customers&key=cus_7", "newsletter is preventing old events from being removed"},
		{"group-paused", "group?stream=customers&group=newsletter", "we move to another mail provider"},
		{"replay", "replay?stream=shipments&group=labels", "Replay 512 events"},
		{"find", "find?q=ord_5001", "order.placed"},
		{"overview", "", "billing is stuck behind 1 event"},
		{"group", "group?stream=orders&group=billing", "Handler time"},
	} {
		b.open(page.path)
		b.see(page.text)
		b.waitFor(`!("live" in document.body.dataset) || document.querySelector(".live").innerText == "Live"`)
		b.checkPage(page.name)
	}
	checkHeader(b)
	evaluate[bool](b, findControl("Pause…")+".click(); true") // without the mouse, because the live text above can move the button
	b.waitFor(`document.querySelector("dialog[open]")`)
	b.checkPage("confirm")
	redriveAfterAlert(b, s, labels)

	s.isReadOnly.Store(true)
	b.open("dead-letters")
	b.see("rheo redrive shipments labels --exact-reason")
	b.checkPage("read-only")
}

// checkHeader gives the store a long name, on a screen that is too wide for the layout of a phone.
func checkHeader(b *tab) {
	b.Helper()
	defer b.setScreen(b.screen)
	b.setScreen(screen{800, b.screen.scheme})
	const measure = `document.querySelector(".top").offsetHeight`
	const rename = `{ const name = document.querySelector(".brand span"); const old = name.innerText; name.innerText = %q; old }`
	name := evaluate[string](b, fmt.Sprintf(rename, ""))
	oneLine := evaluate[int](b, measure)
	evaluate[string](b, fmt.Sprintf(rename, "postgres://orders.eu-central-1.db.example.com/shop"))
	height := evaluate[int](b, measure)
	right := evaluate[int](b, `Math.ceil(document.querySelector(".live").getBoundingClientRect().right)`)
	if height != oneLine || right > 800 {
		b.Errorf("with a long name, the header is %d instead of %d pixels high, and ends at %d", height, oneLine, right)
	}
	evaluate[string](b, fmt.Sprintf(rename, name))
}

// redriveAfterAlert goes from the link in an alert to 500 dead letters that are handled.
func redriveAfterAlert(b *tab, s *shop, labels *rheo.Group) {
	b.open("")
	b.clicks = 1
	b.click("See the reasons")
	b.see("the street is longer than 35 characters")
	s.isFixed.Store(true)
	b.click("Try one first")
	b.see("It worked")
	b.checkPage("try")
	b.click("Redrive the other 499")
	b.see("499 events will be delivered again", "12 dead letters, 1 reason")
	await.Within(b.T, patience, "the labels", func() bool { return s.readInfo(labels).Unfinished == 0 })
	if dead := s.readInfo(labels).DeadLetters; dead != 12 || b.clicks > 5 {
		b.Errorf("after %d clicks, %d dead letters are left", b.clicks, dead)
	}
}

// TestUpdates checks that the tail follows the stream, and that updates do not disturb the reader.
func TestUpdates(t *testing.T) {
	t.Parallel()
	s := startShop(t, openFiles(t))
	b := newTab(t, s.url, lightDesktop)
	orders := s.createStream("orders", nil, newOrder(1, "EUR"))
	appendOrder := func(n int) {
		_, err := orders.Append(t.Context(), newOrder(n, "EUR"))
		must(t, err)
		b.waitFor(fmt.Sprintf(`document.querySelector(".facts dd").innerText == "%d"`, n))
	}
	b.open("stream?stream=orders")
	b.do(chromedp.SendKeys(chromedp.CSS("#key"), "cus_88"))
	b.pointAt(`document.querySelector(".events tbody")`)
	appendOrder(2)
	if rows := evaluate[int](b, `document.querySelector(".events tbody").rows.length`); rows != 1 {
		t.Errorf("the list has changed under the mouse: %d rows", rows)
	}
	b.pointAt(`document.querySelector("h1")`)
	b.see("cus_8802")
	appendOrder(3)
	b.see("cus_8803")
	b.do(chromedp.KeyEvent("02" + kb.Enter)) // the field still has its text and the focus
	b.see("rheo query orders --key cus_8802")
}

// TestKeyboard resumes and pauses a group without a mouse, with and without JavaScript.
func TestKeyboard(t *testing.T) {
	t.Parallel()
	s := startShop(t, openFiles(t))
	b := newTab(t, s.url, lightDesktop)
	s.pauseNewsletter()
	tabTo := func(element string) {
		b.waitFor(element)
		await.Within(t, patience, "the focus on "+element, func() bool {
			if b.isTrue("document.activeElement == " + element) {
				return true
			}
			b.do(chromedp.KeyEvent(kb.Tab))
			return false
		})
	}
	press := func(text string) {
		tabTo(findControl(text))
		b.pressEnter()
	}
	for _, hasScripts := range []bool{true, false} {
		_, err := chromedp.Call(b.ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: !hasScripts})
		must(t, err)
		b.open("")
		press("Resume…")
		b.see("240 events are unfinished")
		if isDialog := b.isTrue(`document.querySelector("dialog[open]")`); isDialog != hasScripts {
			t.Errorf("scripts: %t, dialog: %t", hasScripts, isDialog)
		}
		press("Resume")
		press("Pause…")
		tabTo(`document.querySelector("[name=why]")`)
		b.do(chromedp.KeyEvent("spam" + kb.Enter))
		b.see("newsletter is paused", "spam (nadia)")
	}
}
