package dashboard

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"errors"
	"html/template"
	"io/fs"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
	"github.com/rheo-go/rheo/internal/wording"
)

// Each page consists of a template and a function that loads its data. To add a page, add NAME.html and an entry in
// pages.

type page struct {
	name   string
	isLive bool // the page is updated while it is open
	// load returns the template's data, which must have a Title field.
	load func(v *view, ctx context.Context) (any, error)
}

// pages is keyed by the last segment of the URL path.
var pages = map[string]page{
	"":              {"overview", true, (*view).loadOverview},
	"stream":        {"stream", true, (*view).loadStream},
	"group":         {"group", true, (*view).loadGroup},
	"dead-letters":  {"deadletters", true, (*view).loadDeadLetters},
	"letters":       {"letters", false, (*view).loadLetters},
	"scheduled":     {"scheduled", false, (*view).loadScheduled},
	"try":           {"try", true, (*view).loadTry},
	"confirm":       {"confirm", false, (*view).loadConfirm},
	"replay":        {"replay", false, (*view).loadReplay},
	"find":          {"find", false, (*view).loadFind},
	"queues":        {"queues", true, (*view).loadQueues},
	"queue":         {"queue", true, (*view).loadQueue},
	"jobs":          {"jobs", true, (*view).loadJobs},
	"job":           {"job", true, (*view).loadJob},
	retryJobs.name:  retryJobs.confirmationPage(),
	cancelJobs.name: cancelJobs.confirmationPage(),

	"scheduled-event": {"scheduled_event", false, (*view).loadScheduledEvent},
	cancel:            {"question", false, (*view).confirmCancel},
	"periodic":        {"periodic", false, (*view).loadPeriodic},
	runPeriodic:       {"question", false, (*view).confirmPeriodic},
}

// A view holds the state of one request for a page.
type view struct {
	*Dashboard
	Query      url.Values
	User       string    // "" if the visitor has read-only access
	Progress   *progress // stale if StoreError is set, and nil if the store has never responded
	StoreError error
	message    string // the result of the action that has led to this page
	status     int    // the HTTP status of a page that has loaded, if it is not 200
	redirect   string // a relative URL that shows the same page at less cost
}

func (d *Dashboard) newView(r *http.Request) *view {
	v := &view{Dashboard: d, Query: r.URL.Query()}
	if d.options.User != nil {
		v.User = d.options.User(r)
	}
	return v
}

func (v *view) Name() string { return v.options.Name }

// groupID returns the group named in the URL.
func (v *view) groupID() groupID { return groupID{v.Query.Get("stream"), v.Query.Get("group")} }

// frame is the root value of every template.
type frame struct {
	*view
	page  page
	Page  any // the result of page.load
	Now   time.Time
	Files map[string]string // the versions of the static files
}

func (f *frame) PageName() string { return f.page.name }

func (f *frame) IsLive() bool { return f.page.isLive }

// Names returns the streams and groups that the search field suggests.
func (f *frame) Names() []string {
	const most = 200
	var names []string
	if f.Progress != nil {
		for _, s := range f.Progress.Streams {
			names = append(names, s.Name)
			for _, g := range s.Groups {
				names = append(names, groupID{s.Name, g.Name}.String())
			}
		}
	}
	return names[:min(len(names), most)]
}

// render returns the page as HTML. An update contains only the parts that change. It omits the current time, because
// updates are only sent when they differ from the previous one.
func (v *view) render(ctx context.Context, p page, isUpdate bool) (html []byte, status int) {
	v.Progress, v.StoreError = v.readProgress(ctx)
	data, err := p.load(v, ctx)
	status = cmp.Or(v.status, http.StatusOK)
	if err != nil {
		p.name = "error"
		data = describeError(err)
		status = statusOf(err)
	}
	frame := frame{view: v, page: p, Page: data, Now: time.Now(), Files: fileVersions()}
	root := "page"
	if isUpdate {
		root = "update"
	}
	var b bytes.Buffer
	if err := templates()[p.name].ExecuteTemplate(&b, root, &frame); err != nil {
		v.options.Logger.ErrorContext(ctx, "cannot show a page of the dashboard", "page", p.name, "error", err)
		return []byte("This page could not be rendered. See the log for details."), http.StatusInternalServerError
	}
	return b.Bytes(), status
}

func (v *view) writePage(w http.ResponseWriter, r *http.Request, p page) {
	html, status := v.render(r.Context(), p, false)
	if v.redirect != "" {
		w.Header().Set("Location", v.redirect)
		status = http.StatusSeeOther
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write(html)
}

type errorPage struct{ Title, Text string }

func describeError(err error) errorPage {
	const most = 1000 // an error may quote user input
	text := shorten(strings.TrimPrefix(err.Error(), "rheo: "), most)
	switch {
	case errors.Is(err, rheo.ErrNotFound):
		text, _, _ = strings.Cut(text, "; create it with") // which is advice for a program
		return errorPage{"Not found", text}
	case errors.Is(err, rheo.ErrInvalid):
		return errorPage{"This request is not valid", text}
	case errors.Is(err, context.DeadlineExceeded):
		return errorPage{"This took too long", "The store did not respond within 10 seconds. If you were searching, try a shorter time range."}
	}
	return errorPage{"The store is not responding", text}
}

func statusOf(err error) int {
	switch {
	case errors.Is(err, rheo.ErrNotFound):
		return http.StatusNotFound
	case errors.Is(err, rheo.ErrInvalid):
		return http.StatusBadRequest
	}
	return http.StatusServiceUnavailable
}

var (
	//go:embed *.html
	templateFiles embed.FS
	//go:embed static
	staticFiles embed.FS
)

// templates maps each page's name to its template, which includes the frame and the shared parts.
var templates = sync.OnceValue(func() map[string]*template.Template {
	shared := template.New("").Funcs(template.FuncMap{
		"number": formatNumber[int64], "total": formatNumber[int], "count": countOf[int64], "rate": formatRate, "duration": formatDuration,
		"wait": formatWait, "time": formatTime, "seconds": formatSeconds, "short": formatShort, "exact": formatExactTime,
		"headline": reasons.Headline, "seen": formatSeen, "work": formatWork, "due": formatDue, "key": wording.Key,
		"line": formatLine, "show": showControls, "shorten": shorten, "axis": func() []axisMark { return axisOfAges },
	})
	shared = template.Must(shared.ParseFS(templateFiles, "frame.html", "parts.html", "search.html", "pictures.html", "event.html", "queue_parts.html"))
	all := make(map[string]*template.Template)
	names := []string{"error", "overtaken", "report"}
	for _, p := range pages {
		names = append(names, p.name)
	}
	for _, name := range names {
		all[name] = template.Must(template.Must(shared.Clone()).ParseFS(templateFiles, name+".html"))
	}
	return all
})

// fileVersions returns a content hash for each static file, so that browsers can cache the file until it changes.
var fileVersions = sync.OnceValue(func() map[string]string {
	versions := make(map[string]string)
	files, _ := fs.Glob(staticFiles, "static/*")
	for _, file := range files {
		content, _ := staticFiles.ReadFile(file)
		sum := sha256.Sum256(content)
		versions[path.Base(file)] = hex.EncodeToString(sum[:6])
	}
	return versions
})

func serveFile(w http.ResponseWriter, r *http.Request, name string) {
	if _, ok := fileVersions()[name]; !ok {
		http.Error(w, "there is no such page", http.StatusNotFound)
		return
	}
	if r.URL.RawQuery != "" {
		w.Header().Set("Cache-Control", "max-age=31536000, immutable")
	}
	http.ServeFileFS(w, r, staticFiles, "static/"+name)
}
