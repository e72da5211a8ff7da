//go:build unix

package cli

import (
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

const (
	billingPage = "group?stream=orders&group=billing"
	lettersPage = "dead-letters?stream=orders&group=billing"
)

// TestDashboardRemedies ends the runbook's troubles with the buttons that the dashboard offers in them.
func TestDashboardRemedies(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	plays := map[string]func(*visitor){
		"retry now":          clickRetryNow,
		"unblock a key":      clickGiveUpOnBlockingEvent,
		"stop a handler":     clickGiveUpInFlight,
		"throttled group":    clickResumeOfThrottledGroup,
		"throttled key":      clickRetryOfThrottledKey,
		"redrive":            clickRedrive,
		"discard and replay": clickDiscardAndReplay,
		"pause":              clickPauseAndResume,
		"purge a key":        clickThroughPurge,
	}
	for _, kind := range shopStores {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			for name, play := range plays {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					playInShop(t, kind, func(s *shop) { play(&visitor{s}) })
				})
			}
		})
	}
}

// visitor is an operator who uses the dashboard.
type visitor struct{ *shop }

// send returns the page that a request ends at.
func (v *visitor) send(method, path, form string) string {
	v.t.Helper()
	status, page := visitDashboard(v.t, v.newClient("dashboard"), method, path, form)
	if status != http.StatusOK {
		v.t.Fatalf("%s %s: status %d\n%s", method, path, status, page)
	}
	return page
}

// submit sends a confirmation's form.
func (v *visitor) submit(page, typed string) string {
	v.t.Helper()
	action, form := readPostForm(v.t, page, typed)
	return v.send(http.MethodPost, action, form)
}

// find waits until a page has a link or a form whose URL matches the pattern, and returns the URL.
func (v *visitor) find(path, pattern string) (url string) {
	v.t.Helper()
	link := regexp.MustCompile(`(?:href|action)="(` + pattern + `[^"]*)`)
	v.await(path+" offers "+pattern, func() bool {
		match := link.FindStringSubmatch(v.send(http.MethodGet, path, ""))
		if match != nil {
			url, _, _ = strings.Cut(html.UnescapeString(match[1]), "#")
		}
		return match != nil
	})
	return url
}

// click presses a page's first button for the action, confirms it, and returns the page that follows.
func (v *visitor) click(path, action, form string) string {
	v.t.Helper()
	confirmation := v.find(path, `confirm\?action=`+action+`&`)
	v.find(confirmation, action+`\?`)
	return v.submit(v.send(http.MethodGet, confirmation, ""), form)
}

func clickRetryNow(v *visitor) {
	failed := v.startFailing(3)
	v.fixHandler()
	contains(v.t, v.click(billingPage, "retry-now", ""), "3 events will be retried immediately.")
	v.awaitHandled(failed...)
}

func clickGiveUpOnBlockingEvent(v *visitor) {
	behind := v.startBlocked()
	event := v.find(billingPage, `group\?[^"]*event=`)
	contains(v.t, v.click(event, "give-up", ""), "1 event given up.")
	v.awaitHandled(behind...)
	v.checkOrder("b", behind...)
}

func clickGiveUpInFlight(v *visitor) {
	v.options.LeaseDuration = 3 * time.Second // the handler learns of it when the lease is renewed
	v.hang("bad")
	v.start()
	v.add("bad", 1, acme, placed)
	v.await("the handler hangs", func() bool { return v.countCalls("bad") > 0 })
	event := v.find("stream?stream=orders&key="+acme, `stream\?[^"]*event=`)
	contains(v.t, v.click(event, "give-up-in-flight", ""), "1 event given up.")
	v.awaitDeadLetters(1)
}

func clickResumeOfThrottledGroup(v *visitor) {
	v.startThrottled(rheo.ThrottleGroup(time.Hour))
	v.click(billingPage, "resume", "")
	v.awaitHandled("bad-1")
}

func clickRetryOfThrottledKey(v *visitor) {
	v.startThrottled(rheo.Throttle(time.Hour))
	v.click(billingPage, "retry-key", "")
	v.awaitHandled("bad-1")
}

func clickRedrive(v *visitor) {
	dead := v.startRejecting(4)
	v.fixHandler()
	v.click(lettersPage, "redrive", "")
	v.awaitHandled(dead...)
	v.awaitDeadLetters(0)
}

func clickDiscardAndReplay(v *visitor) {
	dead := v.startRejecting(4)
	v.fixHandler()
	contains(v.t, v.click(lettersPage, "discard", ""), "4 dead letters discarded.")
	v.awaitDeadLetters(0)
	replay := v.send(http.MethodGet, "replay?stream=orders&group=billing&key="+acme, "")
	contains(v.t, v.submit(replay, ""), "4 events will be delivered again.")
	v.awaitHandled(dead...)
}

func clickPauseAndResume(v *visitor) {
	v.start()
	v.awaitFlow()
	contains(v.t, v.click(billingPage, "pause", "why=wrong+tax+rate&for=1h"), "You have paused the group.", "wrong tax rate")
	v.restart()
	waiting := v.add("waiting", 5, acme, placed)
	resume := v.send(http.MethodGet, v.find(billingPage, `confirm\?action=resume&`), "")
	v.checkOrder("waiting")
	v.submit(resume, "")
	v.awaitHandled(waiting...)
}

func clickThroughPurge(v *visitor) {
	v.startWithBacklog()
	v.schedule("bad-tomorrow", acme, reminder)
	v.click(billingPage, "pause-key", "key="+acme)
	contains(v.t, v.click(billingPage, "give-up-key", ""),
		"2 events given up. This leaves 200 matching events that the group has not reached yet, and 1 matching event that is scheduled.")
	cancel := v.send(http.MethodGet, v.find("scheduled?stream=orders", `cancel\?`), "")
	contains(v.t, v.submit(cancel, ""), "1 scheduled event cancelled.")
	v.fixHandler()
	v.restart()
	v.await("giving up leaves nothing", func() bool { return !strings.Contains(v.click(billingPage, "give-up-key", ""), "leave") })
	v.click(billingPage, "resume-key", "")
	v.checkPurged()
	v.awaitDeadLetters(202)
}
