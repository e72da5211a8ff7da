package dashboard

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"
)

// To keep an open page current, the server renders it every second and sends it if it has changed. That keeps all logic
// in Go, and the script only has to swap in the new HTML.

const (
	updateInterval = time.Second
	// jobsInterval applies to the pages that show a job's progress, which may have taken most of a second to reach the
	// table. Their updates stay fresh for a little less, so that a tick doesn't get the result of the previous one.
	jobsInterval  = 500 * time.Millisecond
	jobsFreshTime = 400 * time.Millisecond
	// quietInterval is how often we send a keepalive while the page is unchanged, because proxies close idle
	// connections.
	quietInterval = 15 * time.Second
	writeTimeout  = 10 * time.Second
	// staleAfter is the age at which a page stops calling itself live, and says when it was read.
	staleAfter = 5 * time.Second
)

// dataLines prefixes each line for server-sent events. Carriage returns are replaced, because they also end a line.
var dataLines = strings.NewReplacer("\r", " ", "\n", "\ndata: ")

func (p page) showsProgress() bool { return p.name == "jobs" || p.name == "job" }

// serveUpdates streams the page as server-sent events until the browser disconnects or the dashboard is closed.
func (d *Dashboard) serveUpdates(w http.ResponseWriter, r *http.Request, p page) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(d.lifetime.Context(), cancel)()
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // stop nginx from buffering the updates
	interval := updateInterval
	if p.showsProgress() {
		interval = jobsInterval
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	browser := &subscriber{w: w}
	for {
		next, err := browser.await(func() (update, error) { return d.renderUpdate(ctx, r, p, browser.latest.html != nil) })
		if err != nil { // the browser has left, or the dashboard is closed
			return
		}
		if browser.send(next) != nil {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// An update holds the changing parts of a page.
type update struct {
	html   []byte
	readAt time.Time // when its oldest part was read
}

// renderUpdate renders an update. Requests for the same URL by the same user share the result. Until isOpen is true,
// it is as fresh as a page that is being loaded, because it would otherwise replace that page with an older one.
func (d *Dashboard) renderUpdate(ctx context.Context, r *http.Request, p page, isOpen bool) (update, error) {
	v := d.newView(r)
	key := "update " + p.name + " " + r.URL.RawQuery + "\n" + v.User
	minFresh := minFreshTime
	if p.showsProgress() {
		minFresh = jobsFreshTime
	}
	ctx, _ = trackFreshness(ctx, isOpen)
	return shareFor(ctx, d, key, minFresh, func(ctx context.Context, _ update) (update, error) {
		ctx, reads := trackFreshness(context.WithoutCancel(ctx), isOpen) // each read has its own timeout
		html, _ := v.render(ctx, p, true)
		return update{html, reads.oldest}, nil
	})
}

// A subscriber is the browser of an open page.
type subscriber struct {
	w      http.ResponseWriter
	latest update
	sent   string
	sentAt time.Time
}

// await calls render. If the page becomes stale in the meantime, it tells the browser without waiting for the store.
func (s *subscriber) await(render func() (update, error)) (update, error) {
	if s.latest.html == nil {
		return render()
	}
	warned := make(chan struct{})
	warning := time.AfterFunc(max(updateInterval, staleAfter-time.Since(s.latest.readAt)), func() {
		defer close(warned)
		_ = s.send(s.latest) // the next update reports any error
	})
	defer func() {
		if !warning.Stop() {
			<-warned
		}
	}()
	return render()
}

// send sends an update if the page has changed, or else a keepalive if one is due.
func (s *subscriber) send(u update) error {
	s.latest = u
	html := string(u.html)
	if time.Since(u.readAt) >= staleAfter {
		html += `<time id="as-of">` + formatSeconds(u.readAt) + "</time>"
	}
	response := http.NewResponseController(s.w)
	// Override the server's write timeout, which is meant for short responses.
	_ = response.SetWriteDeadline(time.Now().Add(writeTimeout))
	if html != s.sent {
		fmt.Fprintf(s.w, "data: %s\n\n", dataLines.Replace(html))
		s.sent = html
		s.sentAt = time.Now()
	} else if time.Since(s.sentAt) > quietInterval {
		fmt.Fprint(s.w, ":\n\n")
		s.sentAt = time.Now()
	}
	return response.Flush()
}
