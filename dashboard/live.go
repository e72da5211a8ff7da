package dashboard

import (
	"bytes"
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
)

// dataLines prefixes each line for server-sent events. Carriage returns are replaced, because they also end a line.
var dataLines = strings.NewReplacer("\r", " ", "\n", "\ndata: ")

func (p page) showsProgress() bool { return p.name == "jobs" || p.name == "job" }

// serveUpdates streams the page as server-sent events until the browser disconnects or the dashboard is closed.
func (d *Dashboard) serveUpdates(w http.ResponseWriter, r *http.Request, p page) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(d.lifetime.Context(), cancel)()
	browser := http.NewResponseController(w)
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // stop nginx from buffering the updates
	interval := updateInterval
	if p.showsProgress() {
		interval = jobsInterval
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	var sent []byte
	var sentAt time.Time
	for {
		html, err := d.renderUpdate(ctx, r, p)
		if err != nil { // the browser has left, or the dashboard is closed
			return
		}
		// Override the server's write timeout, which is meant for short responses.
		_ = browser.SetWriteDeadline(time.Now().Add(writeTimeout))
		if !bytes.Equal(html, sent) {
			fmt.Fprintf(w, "data: %s\n\n", dataLines.Replace(string(html)))
			sent = html
			sentAt = time.Now()
		} else if time.Since(sentAt) > quietInterval {
			fmt.Fprint(w, ":\n\n")
			sentAt = time.Now()
		}
		if browser.Flush() != nil {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// renderUpdate renders the changing parts of a page. Requests for the same URL by the same user share the result.
func (d *Dashboard) renderUpdate(ctx context.Context, r *http.Request, p page) ([]byte, error) {
	v := d.newView(r)
	key := "update " + p.name + " " + r.URL.RawQuery + "\n" + v.User
	minFresh := minFreshTime
	if p.showsProgress() {
		minFresh = jobsFreshTime
	}
	return shareFor(ctx, d, key, minFresh, func(ctx context.Context, _ []byte) ([]byte, error) {
		html, _ := v.render(context.WithoutCancel(ctx), p, true) // each read has its own timeout
		return html, nil
	})
}
