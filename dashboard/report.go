package dashboard

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
)

// An action that has done what its button said redirects to a page that shows a message. Any other outcome gets a page of
// its own, so that nobody takes it for a success.

const nothingChanged = "Nothing was changed"

// reportPage says what an action has left undone, and why.
type reportPage struct {
	Title string
	Texts []string
	Back  string
}

// newActionContext lets an action continue if the browser disconnects, as it does when a second click replaces the first
// request.
func newActionContext(r *http.Request) (context.Context, context.CancelFunc) {
	const patience = 10 * time.Minute
	return context.WithTimeout(context.WithoutCancel(r.Context()), patience)
}

// serveSuccess redirects to the named page, which shows the message once. The ticket must have been redeemed.
func (v *view) serveSuccess(w http.ResponseWriter, r *http.Request, t ticket, message, next string, q url.Values) {
	ctx, cancel := context.WithTimeout(r.Context(), readTimeout)
	defer cancel()
	if !v.tickets.saveMessage(ctx, t, message) {
		v.serveReport(w, r, http.StatusOK, &reportPage{Title: "Done", Texts: []string{message}, Back: next + "?" + q.Encode()})
		return
	}
	q.Set(messageField, string(t))
	// http.Redirect would make the URL absolute, but we don't know where the dashboard is mounted.
	w.Header().Set("Location", next+"?"+q.Encode())
	w.WriteHeader(http.StatusSeeOther)
}

// serveFailure shows why an action has stopped. Its title says what the action has changed before that.
func (v *view) serveFailure(w http.ResponseWriter, r *http.Request, title string, err error, back string) {
	report := &reportPage{Title: title, Texts: []string{describeFailure(err)}, Back: back}
	status := statusOf(err)
	switch {
	case errors.Is(err, errRedeemed):
		report.Title = "Nothing was changed this time"
		status = http.StatusConflict
	case errors.Is(err, rheo.ErrConflict):
		status = http.StatusConflict
	case errors.Is(err, rheo.ErrAmbiguous):
		report.Title = "The action may not have finished"
		report.Texts = append(report.Texts, "Check what it has changed before you try again.")
	}
	v.serveReport(w, r, status, report)
}

// describeFailure turns an error into a sentence, without the name of its kind.
func describeFailure(err error) string {
	text := describeError(err).Text
	for _, kind := range []error{rheo.ErrConflict, rheo.ErrInvalid, rheo.ErrNotFound} {
		text = strings.TrimPrefix(text, strings.TrimPrefix(kind.Error(), "rheo: ")+": ")
	}
	return strings.ToUpper(text[:1]) + strings.TrimSuffix(text[1:], ".") + "."
}

func (v *view) serveReport(w http.ResponseWriter, r *http.Request, status int, report *reportPage) {
	v.status = status
	v.writePage(w, r, page{name: "report", load: func(*view, context.Context) (any, error) { return report, nil }})
}
