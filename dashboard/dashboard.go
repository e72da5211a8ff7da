// Package dashboard shows streams and groups in a browser: what needs attention, how far behind each group is, what it has done and not
// done, why events fail, and the events themselves. Mount it in your own server, behind your own login:
//
//	pages := dashboard.New(client, nil)
//	http.Handle("/rheo/", requireLogin(pages))
//
// By default people can only look. If [Options.User] names them, they can also pause groups, and redrive, discard, retry and replay events.
//
// The pages ask your store only while somebody looks at them, and once a minute for the charts. Many open pages cost as much as one.
//
// # Changing the source
//
// A view is one request for a page. A function such as loadGroup returns the data of a page, and a template such as
// group.html shows it; pages.go lists them. Templates use fields and methods by name, so search the HTML files before
// you rename one. An action is a change that a person makes, an offer is its button, and a selection says which events
// it concerns (actions.go).
//
// A live page is rendered each second, so it must share its reads of the store (reads.go). Texts from events pass
// formatLine or showControls. Routes must keep working, because people link to them. Verdicts about groups belong in
// package diagnosis. internal/tests/browsertest checks the pages in a browser.
package dashboard

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storekit"
)

// Dashboard serves the pages. It is an [http.Handler]. Create one with [New].
type Dashboard struct {
	client    *rheo.Client
	options   Options
	lifetime  storekit.Lifetime
	protector http.CrossOriginProtection
	reads     reads
	history   history
	letters   consumerLetters
	logPanic  sync.Once
}

// Options configures a [Dashboard].
type Options struct {
	// Name stands at the top of each page, for example "shop, production". Optional.
	Name string
	// User names the person who sends a request, as your login knows them. If it returns a name, the pages have buttons that change what
	// becomes of events, and the logger notes who has used them. If it returns "", the pages show commands to copy instead. Default: nobody
	// has a name.
	User func(r *http.Request) string
	// Hosts has the names under which people reach the pages, for example "admin.example.com". Requests for other names are refused, so that
	// no other website can read your events through the browser of a colleague. Localhost and IP addresses always work.
	Hosts []string
	// ShowPayload returns the payload of an event as people may see it. Use it to mask personal data, or to decode Protobuf. The pages show
	// and search only its result, which is JSON or else plain text. It must not change the event, and must be safe for concurrent use.
	// Keys, metadata and errors are shown as they are. Default: the stored payload.
	ShowPayload func(e rheo.Event) []byte
	// Command is how the commands to copy begin. Default: "rheo".
	Command string
	// Logger receives who has changed what. Default: [slog.Default].
	Logger *slog.Logger
}

// New returns a dashboard for the store of the client. Mount it under a path that ends with a slash. You need not remove the path from the
// requests.
//
// Its charts begin now: it notes the progress of all groups once a minute, until you call Close.
func New(client *rheo.Client, options *Options) *Dashboard {
	d := &Dashboard{client: client}
	if options != nil {
		d.options = *options
	}
	d.options.Command = cmp.Or(d.options.Command, "rheo")
	d.options.Logger = cmp.Or(d.options.Logger, slog.Default())
	d.lifetime.Go(func() { d.noteProgress(d.lifetime.Context()) })
	return d
}

// Close ends the pages that are open, and stops to note the progress of groups. A server waits in Shutdown until all responses have ended,
// so pass Close to [http.Server.RegisterOnShutdown].
func (d *Dashboard) Close() { d.lifetime.Close() }

// noteProgress reads the progress of all groups once a minute, for the charts. It returns when ctx ends.
func (d *Dashboard) noteProgress(ctx context.Context) {
	tick := time.NewTicker(sampleInterval)
	defer tick.Stop()
	for {
		_, _ = d.readProgress(ctx) // the pages show the error
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// ServeHTTP implements [http.Handler].
func (d *Dashboard) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	setSecurityHeaders(w.Header())
	if err := d.checkRequest(r); err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	// All links are relative, and the pages have one name without a slash. So it does not matter where they are mounted.
	name := r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:]
	page, isPage := pages[name]
	action, isAction := actions[name]
	switch {
	case isAction && r.Method == http.MethodPost:
		d.serveAction(w, r, action)
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		http.Error(w, "use GET", http.StatusMethodNotAllowed)
	case isPage && page.isLive && strings.Contains(r.Header.Get("Accept"), "text/event-stream"):
		d.serveUpdates(w, r, page)
	case isPage:
		d.servePage(w, r, page)
	case name == "payload":
		d.servePayload(w, r)
	default:
		serveFile(w, r, name)
	}
}
