// Package dashboard is a web UI for your streams and groups. It shows what needs attention, how far behind each
// group is, which events it has finished, why events are failing, and the events themselves. Mount it in your own
// server, behind your own authentication:
//
//	pages := dashboard.New(client, &dashboard.Options{Hosts: []string{"admin.example.com"}})
//	defer pages.Close()
//	http.Handle("/rheo/", requireLogin(pages))
//
// Until you set [Options].Hosts or [Options].User, the dashboard answers only requests from a loopback address that no
// proxy has forwarded. Either option opens it to everyone whom your authentication lets through.
//
// The dashboard is read-only by default. People identified by [Options].User can also pause groups, and redrive,
// discard, retry and replay events. If the store has jobs (package jobs), they can also retry and cancel those.
//
// It queries your store only while someone has a page open, plus once a minute for the charts. Viewers share these
// queries, so many open pages cost no more than one.
package dashboard

// # Changing the source
//
// A view represents one request for a page. A function such as loadGroup returns the page's data, and a template such
// as group.html renders it; pages.go lists them. Templates refer to fields and methods by name, so search the HTML
// files before renaming anything. An action is a change that a user makes, an offer is its button, and a selection says
// which events it applies to (actions.go).
//
// Live pages are rendered every second, so they must share their store reads (reads.go). Text from events must go
// through formatLine or showControls. Routes must keep working, because people link to them. Verdicts about groups
// belong in package diagnosis. internal/tests/browsertest checks the pages in a browser.

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/jobs"
)

// Dashboard serves the pages. It is an [http.Handler]. Create one with [New].
type Dashboard struct {
	client    *rheo.Client
	admin     *jobs.Admin
	options   Options
	lifetime  storeparts.Lifetime
	protector http.CrossOriginProtection
	reads     reads
	history   history
	letters   consumerLetters
	tickets   *tickets
	logPanic  sync.Once
}

// Options configures a [Dashboard].
type Options struct {
	// Name is shown at the top of each page, for example "shop, production". Optional.
	Name string
	// User returns the name of the authenticated user who sent a request. Named users get buttons to act on groups
	// and events, and their actions are logged. If it returns "", the pages show commands to copy instead, so User
	// is no substitute for a login. Setting it opens the dashboard to other machines. Default: the dashboard is
	// read-only for everyone.
	User func(r *http.Request) string
	// Hosts lists the host names under which the dashboard is served, such as "admin.example.com". Requests for other
	// names are refused, so that a malicious website cannot use DNS rebinding to read your events through a colleague's
	// browser. Localhost and IP addresses are always accepted as names. Listing any name or address opens the dashboard
	// to other machines, so put it behind your login first. Default: only this machine is served, unless User is set.
	Hosts []string
	// ShowPayload transforms an event's payload for display, for example to mask personal data or decode Protobuf.
	// The dashboard shows and searches only the result, which may be JSON or plain text. The function must not
	// modify the event, and must be safe for concurrent use. It also receives each job's arguments as a payload, and
	// likewise its result and progress, which arrive as JSON strings unless they are JSON already. Keys, metadata and
	// errors are not masked. Default: the stored payload.
	ShowPayload func(e rheo.Event) []byte
	// Command is the prefix of the commands that the dashboard suggests. Change it if people need a wrapper script or
	// the --store flag. Default: "rheo".
	Command string
	// Logger receives an audit log of who changed what. Default: [slog.Default].
	Logger *slog.Logger
}

// New returns a dashboard for the client's store. Mount it under a path that ends with a slash; there is no need
// for [http.StripPrefix].
//
// From now until you call Close, the dashboard samples every group's progress once a minute for its charts.
func New(client *rheo.Client, options *Options) *Dashboard {
	d := &Dashboard{client: client, admin: jobs.NewAdmin(client), tickets: newTickets(client)}
	if options != nil {
		d.options = *options
	}
	d.options.Command = cmp.Or(d.options.Command, "rheo")
	d.options.Logger = cmp.Or(d.options.Logger, slog.Default())
	d.lifetime.Go(func() { d.sampleProgress(d.lifetime.Context()) })
	return d
}

// Close disconnects open pages and stops sampling. Pass it to [http.Server.RegisterOnShutdown], because Shutdown
// would otherwise wait for the live updates of open pages to end.
func (d *Dashboard) Close() { d.lifetime.Close() }

// sampleProgress samples every group's progress once a minute for the charts, until ctx is cancelled.
func (d *Dashboard) sampleProgress(ctx context.Context) {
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
	// We route by the last path segment and use only relative links, so that the dashboard can be mounted anywhere.
	name := r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:]
	page, isPage := pages[name]
	_, isAction := actions[name]
	_, isJobAction := jobActions[name]
	switch {
	case r.Method == http.MethodPost && (isAction || isJobAction || name == cancel || name == runPeriodic):
		d.servePost(w, r, name)
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		http.Error(w, "use GET", http.StatusMethodNotAllowed)
	case isPage && page.isLive && strings.Contains(r.Header.Get("Accept"), "text/event-stream"):
		d.serveUpdates(w, r, page)
	case isPage:
		v := d.newView(r)
		v.message = d.tickets.takeMessage(r.Context(), ticket(v.Query.Get(messageField)))
		v.writePage(w, r, page)
	case name == "job-data":
		d.serveJobData(w, r)
	case name == "scheduled-payload":
		d.newView(r).serveScheduledPayload(w, r)
	case name == "payload":
		d.servePayload(w, r)
	default:
		serveFile(w, r, name)
	}
}
