package dashboard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/jobs"
)

// This file shows one scheduled event, and cancels it. A program can schedule another event under the same key and name at
// any time, so the confirmation's form carries the version of the event that it showed, and the store removes only that.

const versionField = "version"

type scheduledID struct{ stream, key, name string }

func (id scheduledID) query() url.Values {
	return url.Values{"stream": {id.stream}, "key": {id.key}, "name": {id.name}}
}

func (v *view) scheduledID() scheduledID {
	return scheduledID{v.Query.Get("stream"), v.Query.Get("key"), v.Query.Get("name")}
}

// scheduledList returns the query of the list from which the user came.
func (v *view) scheduledList() url.Values {
	q, _ := url.ParseQuery(v.Query.Get("list"))
	q.Set("stream", v.Query.Get("stream"))
	return q
}

var errNotScheduled = fmt.Errorf("%w: the event is no longer scheduled, because it has been appended, cancelled or erased", rheo.ErrNotFound)

// findScheduled returns the event with the payload that users may see.
func (d *Dashboard) findScheduled(ctx context.Context, id scheduledID) (*rheo.ScheduledEvent, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	for e, err := range d.client.Stream(id.stream).Scheduled(ctx, rheo.Filter{Keys: []string{id.key}}) {
		if err != nil {
			return nil, err
		}
		if e.Name == id.name {
			e.Payload = d.showPayload(e.Event)
			return &e, nil
		}
	}
	return nil, errNotScheduled
}

// findScheduledJob returns the zero value if the event has no job, or if the jobs can't be read.
func (d *Dashboard) findScheduledJob(ctx context.Context, stream, eventID string) jobLink {
	links, _ := d.findScheduledJobs(ctx, stream, eventID)
	return links[eventID]
}

type scheduledEventPage struct {
	*rheo.ScheduledEvent
	Title              string
	Shown              shownBytes
	Pairs              [][2]string
	Job                jobLink
	ListURL, CancelURL string
}

func (v *view) loadScheduledEvent(ctx context.Context) (any, error) {
	id := v.scheduledID()
	e, err := v.findScheduled(ctx, id)
	if err != nil {
		return nil, err
	}
	return &scheduledEventPage{
		ScheduledEvent: e, Title: wording.Key(e.Name), Shown: showBytes(e.Payload, "scheduled-payload?"+id.query().Encode()),
		Pairs: listMetadata(e.Metadata), Job: v.findScheduledJob(ctx, id.stream, e.ID),
		ListURL: "scheduled?" + v.scheduledList().Encode(), CancelURL: cancel + "?" + v.Query.Encode(),
	}, nil
}

func (v *view) serveScheduledPayload(w http.ResponseWriter, r *http.Request) {
	e, err := v.findScheduled(r.Context(), v.scheduledID())
	if err != nil {
		http.Error(w, err.Error(), statusOf(err))
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = w.Write(e.Payload)
}

const repeatWarning = "If Repeat is still running in any process, it appends the event on time anyway. To end the series, stop that call first, and then cancel the event."

// isOccurrence reports whether the event seems to come from [rheo.Stream.Repeat], which puts the due time into the ID.
func isOccurrence(e *rheo.ScheduledEvent) bool {
	return e.ID != e.Name && strings.Contains(e.ID, e.At.UTC().Format("/2006-01-02T15:04:05"))
}

func (v *view) confirmCancel(ctx context.Context) (any, error) {
	id := v.scheduledID()
	e, err := v.findScheduled(ctx, id)
	if err != nil {
		return nil, err
	}
	text := "The event " + wording.QuoteKey(e.Name)
	var flags []string
	if e.Key != "" {
		text += " of the key " + wording.QuoteKey(e.Key)
		flags = []string{"--key", e.Key}
	}
	text += " is due at " + formatSeconds(e.At) + "."
	fields := url.Values{ticketField: {string(newTicket())}, versionField: {e.Version}}
	if isOccurrence(e) {
		text += " It looks like the next occurrence of a Repeat. " + repeatWarning
		fields.Set("repeats", "yes")
	} else {
		text += " If you cancel it, no group gets it, unless your program schedules it again."
	}
	status := v.findScheduledJob(ctx, id.stream, e.ID).Status
	if status == jobs.Cancelled {
		text += " Its job has already been cancelled."
	} else if status != "" {
		text += " Its job is cancelled too."
		fields.Set("job", e.ID)
	}
	return &questionPage{
		Title: "Cancel this scheduled event?", Texts: []string{text}, Button: "Cancel the event", Dismiss: "Keep it", IsFinal: true, Fields: fields,
		URL: cancel + "?" + v.Query.Encode(), Command: v.Command(cancel, []string{id.stream, id.name}, append(flags, "--if-version", e.Version)...),
		Back: "scheduled?" + v.scheduledList().Encode(),
	}, nil
}

func (v *view) serveCancel(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	id := v.scheduledID()
	t := ticket(r.PostFormValue(ticketField))
	if err := v.runCancel(ctx, id, t, r.PostFormValue(versionField)); err != nil {
		v.serveFailure(w, r, "Nothing was cancelled", err, "scheduled?"+v.scheduledList().Encode())
		return
	}
	message := "1 scheduled event cancelled."
	eventID := r.PostFormValue("job")
	if eventID != "" && v.findScheduledJob(ctx, id.stream, eventID).Status == jobs.Cancelled {
		message = "The scheduled event and its job were cancelled."
	}
	if r.PostFormValue("repeats") == "yes" {
		message += " " + repeatWarning
	}
	v.serveSuccess(w, r, t, message, "scheduled", v.scheduledList())
}

// runCancel returns nil only if it has cancelled the event.
func (v *view) runCancel(ctx context.Context, id scheduledID, t ticket, version string) error {
	if version == "" { // which would match any event
		return errIncomplete
	}
	if err := v.tickets.redeem(ctx, t); err != nil {
		return err
	}
	isCancelled, err := v.client.Stream(id.stream).CancelVersion(ctx, id.key, id.name, version)
	v.reads.forget()
	if isCancelled || errors.Is(err, rheo.ErrAmbiguous) {
		v.options.Logger.LogAttrs(ctx, slog.LevelInfo, auditMessage, slog.String("user", v.User), slog.String("action", cancel),
			slog.String("stream", id.stream), slog.Int("events", 1), slog.String("key", id.key), slog.String("name", id.name))
	}
	if isCancelled || err != nil {
		return err
	}
	current, err := v.findScheduled(ctx, id)
	if err != nil {
		return err
	}
	return fmt.Errorf("%w: since you were asked to confirm, another event has been scheduled with this key and name; it is due at %s",
		rheo.ErrConflict, formatSeconds(current.At))
}
