package playground

import (
	"embed"
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"net/netip"
	"net/url"
)

//go:embed static
var staticFiles embed.FS

// newHandler serves the page, its API and the dashboard, whose style sheet the page shares.
func newHandler(w *world, dashboard http.Handler) http.Handler {
	files, _ := fs.Sub(staticFiles, "static") // fails only if the name is malformed
	mux := http.NewServeMux()
	mux.Handle("/", http.FileServerFS(files))
	mux.Handle("/dashboard/", dashboard)
	mux.HandleFunc("GET /snapshots", w.serveSnapshots)
	mux.HandleFunc("POST /actions/{name}", w.serveAction)
	return refuseOtherSites(mux)
}

// refuseOtherSites guards against cross-site request forgery and DNS rebinding.
func refuseOtherSites(next http.Handler) http.Handler {
	next = http.NewCrossOriginProtection().Handler(next)
	return http.HandlerFunc(func(response http.ResponseWriter, r *http.Request) {
		host := (&url.URL{Host: r.Host}).Hostname()
		if _, err := netip.ParseAddr(host); err != nil && host != "localhost" {
			http.Error(response, "open the playground as localhost, or by its IP address", http.StatusForbidden)
			return
		}
		response.Header().Set("Content-Security-Policy", "default-src 'self'; base-uri 'none'; frame-ancestors 'none'")
		next.ServeHTTP(response, r)
	})
}

// serveSnapshots streams each new snapshot as a server-sent event, until the browser disconnects.
func (w *world) serveSnapshots(response http.ResponseWriter, r *http.Request) {
	response.Header().Set("Content-Type", "text/event-stream")
	for {
		s := w.latest.Load()
		data, err := json.Marshal(s)
		if err != nil {
			return
		}
		fmt.Fprintf(response, "data: %s\n\n", data)
		if http.NewResponseController(response).Flush() != nil {
			return
		}
		select {
		case <-s.replaced:
		case <-r.Context().Done():
			return
		}
	}
}

// serveAction passes a click to the world. The next snapshot shows the result.
func (w *world) serveAction(response http.ResponseWriter, r *http.Request) {
	select {
	case w.actions <- action{name: r.PathValue("name"), consumer: r.URL.Query().Get("consumer")}:
		response.WriteHeader(http.StatusNoContent)
	case <-r.Context().Done():
	}
}
