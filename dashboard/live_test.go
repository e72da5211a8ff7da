package dashboard

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// openPage is a page that stays open.
type openPage struct {
	*httptest.ResponseRecorder
	mu    sync.Mutex // for the body
	ended chan struct{}
}

func (p *openPage) Write(text []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.ResponseRecorder.Write(text)
}

// takeText returns what the page has received since the last call.
func (p *openPage) takeText() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	defer p.Body.Reset()
	return p.Body.String()
}

// open opens a page that stays open until ctx ends.
func (b *testbed) open(ctx context.Context, path string) *openPage {
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost/"+path, http.NoBody)
	r.Header.Set("Accept", "text/event-stream")
	p := &openPage{ResponseRecorder: httptest.NewRecorder(), ended: make(chan struct{})}
	go func() {
		defer close(p.ended)
		b.dashboard.ServeHTTP(p, r)
	}()
	return p
}

func TestUpdates(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		must(b.client.EnsureStream(b.Context(), "orders", nil))
		page := b.open(b.Context(), "stream?stream=orders")
		wait := func(d time.Duration) string {
			time.Sleep(d)
			synctest.Wait()
			return page.takeText()
		}
		first := wait(0)
		if !strings.HasPrefix(first, "data: ") || !strings.Contains(first, "No events yet") || !strings.HasSuffix(first, "\n\n") {
			t.Errorf("the first update is %q", first)
		}
		if text := wait(quietInterval + 2*updateInterval); text != ":\n\n" {
			t.Errorf("nothing has changed, and the update is %q", text)
		}
		must(b.client.Stream("orders").Append(b.Context(), rheo.Event{Type: "OrderCancelled"}))
		if text := wait(2 * updateInterval); !strings.Contains(text, "OrderCancelled") {
			t.Errorf("the update is %q", text)
		}
	})
}

func TestClose(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		page := b.open(b.Context(), "")
		time.Sleep(time.Minute)
		select {
		case <-page.ended:
			t.Fatal("the page has ended before Close")
		default:
		}
		b.dashboard.Close()
		<-page.ended
	})
}

// TestOpenPages checks that fifty open pages call the store no more often than one.
func TestOpenPages(t *testing.T) {
	tier.Ordinary(t)
	withDashboard(t, func(b *testbed) {
		b.fill()
		paths := []string{
			"", "stream?stream=orders", "group?stream=orders&group=billing", "dead-letters", "stream?stream=orders&event=0-1",
		}
		count := func(pages int) int64 {
			ctx, leave := context.WithCancel(b.Context())
			defer leave()
			for range pages {
				for _, path := range paths {
					b.open(ctx, path)
				}
			}
			time.Sleep(2 * updateInterval)
			synctest.Wait()
			before := b.store.calls.Load()
			time.Sleep(time.Minute)
			synctest.Wait()
			return b.store.calls.Load() - before
		}
		one, fifty := count(1), count(50)
		if one == 0 || fifty > one {
			t.Errorf("one page makes %d calls a minute, and fifty make %d", one, fifty)
		}
		if none := count(0); none > 5 {
			t.Errorf("without open pages, there are %d calls a minute", none)
		}
	})
}
