package dashboard

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"
)

// An open page stays up to date without a reload. Once a second the server renders it again, and sends it if it differs
// from the last version. So all logic is in Go, and the script only puts the new HTML in place.

const (
	updateInterval = time.Second
	// quietInterval is how long an update may be missing before the browser gets a sign that the connection works. Proxies end silent ones.
	quietInterval = 15 * time.Second
	writeTimeout  = 10 * time.Second
)

// dataLines begins each line as server-sent events need it. A carriage return ends a line, too.
var dataLines = strings.NewReplacer("\r", " ", "\n", "\ndata: ")

// serveUpdates sends the page again whenever it has changed, as server-sent events, until the browser leaves or the dashboard is closed.
func (d *Dashboard) serveUpdates(w http.ResponseWriter, r *http.Request, p page) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(d.lifetime.Context(), cancel)()
	browser := http.NewResponseController(w)
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // or else nginx keeps the updates back
	tick := time.NewTicker(updateInterval)
	defer tick.Stop()
	var sent []byte
	var sentAt time.Time
	for {
		html, err := d.renderUpdate(ctx, r, p)
		if err != nil { // the browser has left, or the dashboard is closed
			return
		}
		_ = browser.SetWriteDeadline(time.Now().Add(writeTimeout)) // replaces the timeout of your server, which is for short responses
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

// renderUpdate returns the parts of a page that change. All people who look at the same page get the same bytes.
func (d *Dashboard) renderUpdate(ctx context.Context, r *http.Request, p page) ([]byte, error) {
	v := d.newView(r)
	key := "update " + p.name + " " + r.URL.RawQuery + "\n" + v.User
	return share(ctx, d, key, func(ctx context.Context, _ []byte) ([]byte, error) {
		html, _ := v.render(context.WithoutCancel(ctx), p, true) // each read has its own timeout
		return html, nil
	})
}
