package dashboard

import (
	"log/slog"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

// allowScheduling bypasses the store that counts calls, which cannot keep scheduled events.
func (b *testbed) allowScheduling() {
	b.dashboard.Close()
	b.client = rheo.New(b.store.Store, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
	options := b.dashboard.options
	b.dashboard = New(b.client, &options)
	b.Cleanup(b.dashboard.Close)
}

func TestEveryListHintsAtStraySpace(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.allowScheduling()
		group := b.createBilling(1, nil, "ann")
		b.consume(group, rejectAll)
		later := rheo.ScheduledEvent{Event: rheo.Event{Key: "ann"}, At: time.Now().Add(time.Hour)}
		must(group.Stream().Schedule(b.Context(), later))
		for _, c := range []struct{ path, things, found string }{
			{"letters?key=", "dead letters", "<h1>1 dead letter<"},
			{"scheduled?stream=orders&key=", "scheduled events", "<bdi>ann<"},
			{"replay?" + ofBilling + "&key=", "events", "Replay 1 event"},
		} {
			page := b.see(c.path+"ann+", "Some "+c.things+" have the text &#34;ann&#34; at key.")
			b.see(findLink(page, "Search for that"), c.found)
			b.expectNone(b.see(c.path+"eve+"), "Search for that")
		}
	})
}

func TestCorrectSearchIsNotRepeated(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.consume(b.createBilling(1, nil, "ann"), rejectAll)
		countCalls := func(search string) int64 {
			before := b.store.calls.Load()
			b.see("replay?" + ofBilling + "&" + search)
			return b.store.calls.Load() - before
		}
		countCalls("type=warm-up")
		once := countCalls("type=refund") // for which there is nothing to guess
		for _, search := range []string{"key=eve", "field=payload.id&op==&value=42"} {
			if calls := countCalls(search); calls > once {
				t.Errorf("%s makes %d calls, and a single search %d", search, calls, once)
			}
		}
	})
}

func TestSearchKeepsALoneSurrogateAsTyped(t *testing.T) {
	for word, want := range map[string]string{`"a\ud83d"`: `"a\ud83d"`, `"\ud83d\ude00"`: "😀", `"\ufffd"`: "\ufffd"} {
		if got := parseWord(word, false); got != want {
			t.Errorf("%s is parsed as %q, want %q", word, got, want)
		}
	}
}
