package dashboard

import (
	"context"
	"errors"
	"html"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
)

// rejectPrices creates an ordered and an unordered group. In both, events 2 to 5 and 7 are dead letters, and event 6 has
// overtaken event 2.
func (b *testbed) rejectPrices() (index *rheo.Group) {
	prices := must(b.client.EnsureStream(b.Context(), "prices", nil))
	for key := range strings.SplitSeq("aabcdab", "") {
		must(prices.Append(b.Context(), rheo.Event{Key: key}))
	}
	for name, ordering := range map[string]rheo.Ordering{"index": rheo.OrderingKey, "mail": rheo.OrderingNone} {
		group := must(prices.EnsureGroup(b.Context(), name, &rheo.GroupConfig{Ordering: ordering}))
		b.consume(group, func(_ context.Context, d *rheo.Delivery) error {
			if d.Sequence == 1 || d.Sequence == 6 {
				return nil
			}
			return rheo.Reject(errors.New("no such price"))
		})
	}
	return prices.Group("index")
}

func TestRedriveLeavesOvertakenLetters(t *testing.T) {
	t.Parallel()
	for name, form := range map[string]string{"the dialog's default": "out-of-order=no", "a button without a dialog": ""} {
		t.Run(name, func(t *testing.T) {
			withDashboard(t, func(b *testbed) {
				index := b.rejectPrices()
				w := b.press("redrive?stream=prices&group=index&all=yes", form)
				if left := must(index.Info(b.Context())).DeadLetters; w.Code != http.StatusConflict || left != 1 {
					t.Errorf("status %d, and %d dead letters are left", w.Code, left)
				}
				for _, want := range []string{
					"4 events will be delivered again", "1 dead letter was not redriven", "rheo replay prices index --key a --where",
					"in docs/guides/inbox.md instead, because the inbox would skip the later events.",
					`action="redrive?all=yes&amp;group=index&amp;stream=prices&amp;until=`, `name="out-of-order" value="yes">Redrive 1 event out of order`,
				} {
					if !strings.Contains(w.Body.String(), want) {
						t.Errorf("the response has no %q:\n%s", want, w.Body)
					}
				}
				w = b.submit(w.Body.String(), "out-of-order=yes")
				if left := must(index.Info(b.Context())).DeadLetters; w.Code != http.StatusSeeOther || left != 0 {
					t.Errorf("out of order: status %d, and %d dead letters are left", w.Code, left)
				}
			})
		})
	}
}

func TestPagesOfOrderedGroup(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.rejectPrices()
		const dialog = "confirm?action=redrive&all=yes&"
		b.see(dialog+"stream=prices&group=index", "of the same key", `name="out-of-order" value="no" checked`, `name="out-of-order" value="yes">`)
		if strings.Contains(b.see(dialog+"stream=prices&group=mail"), "out-of-order") {
			t.Error("the dialog of an unordered group asks about order")
		}
		// A trial with a later dead letter would overtake the earlier ones of its key.
		for _, page := range []string{"dead-letters?", "letters?", dialog} {
			before, _, _ := strings.Cut(b.see(page+"stream=prices&group=index", "Try one first"), "Try one first")
			if url := before[strings.LastIndex(before, "redrive?"):]; !strings.Contains(url, "event=0-2&") {
				t.Errorf("%s tries %s", page, url)
			}
		}
		if strings.Contains(b.see("replay?stream=prices&group=index&key=a"), "before=") {
			t.Error("the replay of an ordered group leaves out the newest events")
		}
	})
}

// findTrialURL returns the URL of a list's button "Try one first", which contains the whole form.
func (b *testbed) findTrialURL() string { return b.findTrialURLOf("index") }

func (b *testbed) findTrialURLOf(group string) string {
	before, _, _ := strings.Cut(b.see("letters?stream=prices&group="+group, "Try one first"), "Try one first")
	url, _, _ := strings.Cut(before[strings.LastIndex(before, "redrive?"):], `"`)
	return html.UnescapeString(url)
}

func (b *testbed) expectBody(w *httptest.ResponseRecorder, status int, want ...string) {
	b.Helper()
	for _, text := range want {
		if w.Code != status || !strings.Contains(w.Body.String(), text) {
			b.Errorf("the response has the status %d, or no %q:\n%s", w.Code, text, w.Body)
		}
	}
}

func TestTrialSkipsOvertakenLetters(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		index := b.rejectPrices()
		for _, want := range []string{"0-3", "0-4", "0-5", "0-7"} {
			w := b.post(b.findTrialURL(), "")
			if next := w.Header().Get("Location"); !strings.HasPrefix(next, "try?") || !strings.Contains(next, "event="+want+"&") {
				t.Fatalf("the trial of %s leads to %q:\n%s", want, next, w.Body)
			}
		}
		must(index.Stream().Append(b.Context(), rheo.Event{Key: "e"}, rheo.Event{Key: "e"}))
		b.consume(index, func(_ context.Context, d *rheo.Delivery) error {
			if d.Sequence == 8 {
				return rheo.Reject(errors.New("no such price"))
			}
			return nil
		})
		for range 2 {
			b.expectBody(b.post(b.findTrialURL(), ""), http.StatusConflict, "2 dead letters were not redriven")
		}
	})
}

func TestChoiceOfAnyOrderIsKept(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		index := b.rejectPrices()
		dialog := b.see("confirm?action=redrive&all=yes&stream=prices&group=index", " --out-of-order</code>")
		_, trial, _ := strings.Cut(dialog, `formaction="`)
		trial, _, _ = strings.Cut(trial, `"`)
		w := b.submit(regexp.MustCompile(` action="redrive[^"]*"`).ReplaceAllLiteralString(dialog, ` action="`+trial+`"`), "out-of-order=yes")
		page := b.see(w.Header().Get("Location"), "event 2", "Redrive the other 4 out of order", `name="out-of-order" value="yes"`)
		b.submit(page, "")
		if left := must(index.Info(b.Context())).DeadLetters; left != 0 {
			t.Errorf("%d dead letters are left", left)
		}
	})
}

func TestRedriveWarnsOfStrandedLetters(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		index := b.rejectPrices()
		const dialog = "confirm?action=redrive&stream=prices&group=index&"
		const warning = "This will overtake 1 earlier dead letter of the same key"
		if strings.Contains(b.see(dialog+"all=yes"), "will overtake") {
			t.Error("a redrive of all dead letters has a warning")
		}
		w := b.submit(b.see(dialog+"event=0-7", warning), "") // as a button without a confirmation would
		b.see(w.Header().Get("Location"), warning)
		if left := must(index.Info(b.Context())).DeadLetters; left != 5 {
			t.Errorf("%d dead letters are left", left)
		}
	})
}

func TestRedriveMentionsAPausedKey(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		if err := b.rejectPrices().PauseKey(b.Context(), "c", "unpaid", time.Time{}); err != nil {
			t.Fatal(err)
		}
		const note = "The key &#34;c&#34; is paused"
		dialog := b.see("confirm?action=redrive&all=yes&stream=prices&group=index", note)
		b.expectBody(b.submit(dialog, "out-of-order=no"), http.StatusConflict, note)
	})
}

func TestTrialAvoidsPausedKeys(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ group, paused, form, want string }{
		{"index", "b", "", "0-4"},
		{"index", "b", "out-of-order=yes", "0-2"},
		{"index", "ab", "out-of-order=yes", "0-4"},
		{"index", "bcd", "", "0-3"}, // the only other dead letter is overtaken
		{"mail", "abd", "", "0-4"},
	} {
		t.Run(c.group+" "+c.paused+" "+c.form, func(t *testing.T) {
			withDashboard(t, func(b *testbed) {
				group := b.rejectPrices().Stream().Group(c.group)
				for key := range strings.SplitSeq(c.paused, "") {
					if err := group.PauseKey(b.Context(), key, "unpaid", time.Time{}); err != nil {
						t.Fatal(err)
					}
				}
				w := b.post(b.findTrialURLOf(c.group), c.form)
				next := w.Header().Get("Location")
				if !strings.HasPrefix(next, "try?") || !strings.Contains(next, "event="+c.want+"&") {
					t.Fatalf("the trial leads to %q:\n%s", next, w.Body)
				}
				if c.paused == "bcd" {
					b.see(next, "The key &#34;b&#34; is paused")
				}
			})
		})
	}
}

func TestTrialDoesNotOvertakeAPausedKeyInAnOrderedPartition(t *testing.T) {
	letters := []failure{{position: position{0, 3}, Key: "b"}, {position: position{0, 2}, Key: "a"}, {position: position{1, 9}, Key: "c"}}
	got := positionsOf(dropPaused(letters, reasons.Pauses{Keys: []rheo.Limit{{Key: "a"}}}, rheo.OrderingPartition))
	if !slices.Equal(got, []position{{1, 9}}) {
		t.Errorf("the candidates are %v", got)
	}
}
