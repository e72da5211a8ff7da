package browsertest

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/internal/tests/actioncases"
)

var forNadia = dashboard.Options{User: asNadia}

// Each instance of the dashboard is mounted under a path in another server.
func TestActionsWorkOnceOnWhatTheyCounted(t *testing.T) {
	t.Parallel()
	onSQLStores(t, func(q *queue) {
		for _, c := range actioncases.All {
			q.Run(c.Name, func(t *testing.T) { playAction(t, q, &c) })
		}
	})
}

func playAction(t *testing.T, q *queue, c *actioncases.Case) {
	t.Helper()
	f := actioncases.NewFixture(t, q.client)
	defer func() { must(t, q.client.Stream("orders").Delete(t.Context())) }()
	c.Prepare(f)
	b := newTab(t, startSite(t, q.client, forNadia).url, lightDesktop)
	b.open(c.Page)
	const form = `document.querySelector("form[method=post]")`
	action := evaluate[string](b, form+`.getAttribute("action")`)
	fields, err := url.ParseQuery(evaluate[string](b, `new URLSearchParams(new FormData(`+form+`)).toString()`))
	must(t, err)
	c.Change(f)
	b.doubleClick(c.Button)
	b.waitFor(`document.querySelector("[role=status]")`)
	b.see(c.Message)
	b.checkPage("action-" + strings.ReplaceAll(c.Name, " ", "-"))
	if got := f.Describe(); got != c.Want {
		t.Fatalf("after the click: got %q, want %q", got, c.Want)
	}
	b.do(chromedp.Navigate("about:blank")) // the stream is about to be deleted
	isConflict := func(fault string) bool { return strings.Contains(fault, "409 (Conflict)") }
	for _, fault := range slices.DeleteFunc(b.takeFaults(), isConflict) {
		t.Error(fault)
	}

	c.Undo(f)
	before := f.Describe()
	startSite(t, q.client, forNadia).send(http.MethodPost, action, fields, nil).shows(http.StatusConflict, "already been sent")
	if got := f.Describe(); got != before {
		t.Errorf("after the second click: got %q, want %q", got, before)
	}
}

func TestReplayOfAChangedFormCountsAgain(t *testing.T) {
	t.Parallel()
	q := openQueue(t, "sqlite")
	f := actioncases.NewFixture(t, q.client)
	replay := actioncases.All[slices.IndexFunc(actioncases.All, func(c actioncases.Case) bool { return c.Name == "replay" })]
	replay.Prepare(f)
	b := newTab(t, q.startSite().url, lightDesktop)
	b.open(replay.Page)
	evaluate[string](b, `document.querySelector("#key").value = "a"`)
	b.click("Replay 2 events")
	b.see("Nothing was replayed")
	b.checkPage("replay-changed")
	evaluate[string](b, `document.querySelector("#key").value = "b"`)
	b.click("Count them")
	b.waitFor(`!document.querySelector(".mistake")`)
	b.click("Replay 1 event")
	b.see("1 event will be delivered again.")
	if got := f.Describe(); got != "b1:due" {
		t.Errorf("got %q", got)
	}
}
