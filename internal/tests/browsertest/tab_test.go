package browsertest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/rheo-go/rheo/internal/tests/await"
)

// screen is how somebody looks at a page.
type screen struct {
	width  int64
	scheme string
}

var (
	lightDesktop = screen{1440, "light"}
	darkPhone    = screen{390, "dark"}
	allScreens   = []screen{{390, "light"}, darkPhone, {1440, "dark"}, lightDesktop}
)

// tab is a tab of the browser. The test fails if a page writes to the console, or sends a request to another address than the base.
type tab struct {
	*testing.T
	ctx    context.Context //nolint:containedctx // chromedp names a tab by a context
	base   string
	axe    string
	screen screen
	clicks int

	mu     sync.Mutex
	faults []string
}

func newTab(t *testing.T, base string, s screen) *tab {
	t.Helper()
	b := &tab{T: t, base: base, axe: startBrowser(t)}
	ctx, closeTab := chromedp.NewContext(browser)
	b.ctx = ctx
	t.Cleanup(func() {
		for _, fault := range b.takeFaults() {
			t.Error(fault)
		}
		if t.Failed() {
			text, _ := chromedp.Run(ctx, chromedp.Evaluate[string]("location + document.body.innerText"))
			t.Logf("the tab shows %.1500q", text)
		}
		closeTab()
	})
	must(t, chromedp.Listen(ctx, b.noteFault))
	_, err := chromedp.Call(ctx, emulation.SetFocusEmulationEnabled, emulation.SetFocusEmulationEnabledParams{Enabled: true})
	must(t, err) // a tab in the background gets no updates
	b.setScreen(s)
	return b
}

func (b *tab) noteFault(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		b.faults = append(b.faults, fmt.Sprintf("exception: %+v", e.ExceptionDetails.Exception))
	case *runtime.EventConsoleAPICalled:
		b.faults = append(b.faults, fmt.Sprintf("a script has called console.%s", e.Type))
	case *log.EventEntryAdded:
		if e.Entry.Level == "error" {
			b.faults = append(b.faults, "console: "+e.Entry.Text+" "+e.Entry.URL)
		}
	case *network.EventRequestWillBeSent:
		if url := e.Request.URL; !strings.HasPrefix(url, b.base) && !strings.HasPrefix(url, "data:") {
			b.faults = append(b.faults, "request to "+url)
		}
	}
}

// takeFaults returns the faults so far, for a test that expects some.
func (b *tab) takeFaults() (faults []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	faults, b.faults = b.faults, nil
	return faults
}

func (b *tab) do(steps ...chromedp.Action[chromedp.Void]) {
	b.Helper()
	must(b.T, chromedp.Do(b.ctx, steps...))
}

func evaluate[T any](b *tab, expression string) T {
	b.Helper()
	value, err := chromedp.Run(b.ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
	must(b.T, err)
	return value
}

func (b *tab) setScreen(s screen) {
	b.Helper()
	b.screen = s
	b.do(chromedp.EmulateViewport(s.width, 900))
	b.setMotion("reduce") // a browser without a graphics card spends most of its time on animations
}

func (b *tab) setMotion(preference string) {
	b.Helper()
	_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{
		{Name: "prefers-color-scheme", Value: b.screen.scheme}, {Name: "prefers-reduced-motion", Value: preference},
	}})
	must(b.T, err)
}

func (b *tab) open(path string) {
	b.Helper()
	b.do(chromedp.Navigate(b.base + path))
}

// isTrue evaluates a condition. It returns false while the tab goes to another page.
func (b *tab) isTrue(condition string) bool {
	ok, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool](`document.readyState == "complete" && !!(`+condition+`)`))
	return ok && err == nil
}

func (b *tab) waitFor(condition string) {
	b.Helper()
	await.Within(b.T, patience, condition, func() bool { return b.isTrue(condition) })
}

func (b *tab) see(texts ...string) {
	b.Helper()
	for _, text := range texts {
		b.waitFor(fmt.Sprintf("document.body.innerText.includes(%q)", text))
	}
}

// findControl returns an expression for the first link or button with this text.
func findControl(text string) string {
	return fmt.Sprintf(`[...document.querySelectorAll("a, button")].find(e => e.innerText == %q)`, text)
}

// pointAt moves the mouse to an element, and returns where that is.
func (b *tab) pointAt(element string) (x, y float64) {
	b.Helper()
	b.waitFor(element)
	await.Within(b.T, patience, "the mouse on "+element, func() bool {
		at := evaluate[[]float64](b, `{ const e = `+element+`; e.scrollIntoView({block: "nearest"});
			const box = e.getBoundingClientRect(); [box.x + box.width / 2, box.y + box.height / 2] }`)
		x, y = at[0], at[1]
		b.do(chromedp.MouseEvent("mouseMoved", x, y))
		return b.isTrue(element + `.matches(":hover")`)
	})
	return x, y
}

func (b *tab) click(text string) {
	b.Helper()
	b.do(chromedp.MouseClickXY(b.pointAt(findControl(text))))
	b.clicks++
}

func (b *tab) doubleClick(text string) {
	b.Helper()
	x, y := b.pointAt(findControl(text))
	b.do(chromedp.MouseClickXY(x, y), chromedp.MouseClickXY(x, y, chromedp.ClickCount(2)))
}

// pressEnter sends the key together with its character, as a keyboard does. chromedp.KeyEvent sends the character in a second call. If the key has
// opened a dialog by then, the character submits the form of that dialog.
func (b *tab) pressEnter() {
	b.Helper()
	key := kb.Keys['\r']
	for _, event := range []input.DispatchKeyEventParams{{Type: kb.KeyDown, Text: key.Text}, {Type: kb.KeyUp}} {
		event.Key = key.Key
		event.Code = key.Code
		event.WindowsVirtualKeyCode = key.Windows
		_, err := chromedp.Call(b.ctx, input.DispatchKeyEvent, event)
		must(b.T, err)
	}
}

// checkPage checks the size, the width and the accessibility of the page that is open.
func (b *tab) checkPage(name string) {
	b.Helper()
	size := evaluate[int](b, `["navigation", "resource"].flatMap(t => performance.getEntriesByType(t)).reduce((n, e) => n + e.decodedBodySize, 0)`)
	b.Logf("%s: %d bytes", name, size)
	if size == 0 || size > 200_000 {
		b.Errorf("%s has %d bytes with its files, want at most 200,000", name, size)
	}
	if *screenshots == "" {
		b.checkScreen(name)
		return
	}
	defer b.setScreen(b.screen)
	for _, s := range allScreens {
		b.setScreen(s)
		b.checkScreen(name)
		b.saveScreenshot(name)
	}
}

func (b *tab) checkScreen(name string) {
	b.Helper()
	for _, finding := range b.runAxe() {
		b.Errorf("%s at %v: %s", name, b.screen, finding)
	}
	if width := evaluate[int64](b, "document.documentElement.scrollWidth"); width > b.screen.width {
		b.Errorf("%s at %v is %d pixels wide", name, b.screen, width)
	}
}

// runAxe returns all findings of axe-core, also minor ones.
func (b *tab) runAxe() []string {
	b.Helper()
	if !b.isTrue("window.axe") {
		evaluate[bool](b, b.axe+"\n;true")
	}
	return evaluate[[]string](b, `axe.run({resultTypes: ["violations"], preload: false}).then(result =>
		result.violations.map(v => v.id + ": " + v.nodes[0].failureSummary + "\n" + v.nodes[0].html))`)
}

func (b *tab) saveScreenshot(name string) {
	b.Helper()
	picture, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
	must(b.T, err)
	b.writePicture(name, picture)
}

func (b *tab) writePicture(name string, picture []byte) {
	b.Helper()
	must(b.T, os.MkdirAll(*screenshots, 0o755))
	must(b.T, os.WriteFile(filepath.Join(*screenshots, fmt.Sprintf("%s-%d-%s.png", name, b.screen.width, b.screen.scheme)), picture, 0o644))
}
