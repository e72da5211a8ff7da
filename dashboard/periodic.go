package dashboard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/jobs"
)

// This file lists the periodic jobs, and runs one by hand. The list isn't live, because the database finds them among all
// delayed jobs. It shows no arguments, so there is nothing to mask.

const runPeriodic = "run-periodic"

type periodicPage struct {
	Title, Queue, Command string
	Rows                  []periodicRow
}

type periodicRow struct {
	jobs.Periodic
	RunURL string
}

func (r *periodicRow) IsOverdue() bool { return r.Next.RunAt.Before(time.Now()) }

func (v *view) listPeriodic(ctx context.Context, queues []string) ([]jobs.Periodic, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return v.admin.Periodic(ctx, queues...)
}

func (v *view) loadPeriodic(ctx context.Context) (any, error) {
	page := &periodicPage{Title: "Periodic jobs", Queue: v.Query.Get("stream")}
	var queues []string
	if page.Queue != "" {
		queues = []string{page.Queue}
	}
	page.Command = v.Command("jobs periodic", queues)
	all, err := v.listPeriodic(ctx, queues)
	for i := range all {
		q := url.Values{"stream": {all[i].Queue}, "name": {all[i].Name}, "key": {all[i].Key}}
		page.Rows = append(page.Rows, periodicRow{Periodic: all[i], RunURL: runPeriodic + "?" + q.Encode()})
	}
	return page, err
}

// findPeriodic returns the queues that have a periodic job with the name. It is the search box's last resort, because it
// looks at every queue, and it ignores errors.
func (v *view) findPeriodic(ctx context.Context, name string) (queues []string) {
	if !v.Progress.HasJobs() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	all, _ := v.admin.Periodic(ctx)
	for i := range all {
		if all[i].Name == name {
			queues = append(queues, all[i].Queue)
		}
	}
	return slices.Compact(queues)
}

func formatPeriodicURL(queue string) string { return "periodic?stream=" + url.QueryEscape(queue) }

func (v *view) confirmPeriodic(ctx context.Context) (any, error) {
	queue := v.Query.Get("stream")
	name := v.Query.Get("name")
	key := v.Query.Get("key")
	all, err := v.listPeriodic(ctx, []string{queue})
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(all, func(p jobs.Periodic) bool { return p.Name == name && p.Key == key }) {
		return nil, fmt.Errorf("%w: the queue has no such periodic job; reload the list", rheo.ErrNotFound)
	}
	job := wording.QuoteKey(name)
	flags := []string{"--run", name}
	if key != "" {
		job += " for the key " + wording.QuoteKey(key)
		flags = append(flags, "--key", key)
	}
	return &questionPage{
		Title: "Run this periodic job now?", Button: "Run the job", Dismiss: "Back", Back: formatPeriodicURL(queue),
		Texts: []string{"This adds one run of " + job + " to the queue " + queue + ", with its usual arguments and priority. Its schedule stays as it is."},
		URL:   runPeriodic + "?" + v.Query.Encode(), Fields: url.Values{ticketField: {string(newTicket())}},
		Command: v.Command("jobs periodic", []string{queue}, flags...),
	}, nil
}

func (v *view) serveRunPeriodic(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	queue := v.Query.Get("stream")
	name := v.Query.Get("name")
	key := v.Query.Get("key")
	t := ticket(r.PostFormValue(ticketField))
	if err := v.tickets.redeem(ctx, t); err != nil {
		v.serveFailure(w, r, nothingChanged, err, formatPeriodicURL(queue))
		return
	}
	id, isNew, err := v.admin.RunPeriodic(ctx, queue, name, key)
	v.reads.forget()
	if isNew || errors.Is(err, rheo.ErrAmbiguous) {
		v.options.Logger.LogAttrs(ctx, slog.LevelInfo, auditMessage, slog.String("user", v.User), slog.String("action", runPeriodic),
			slog.String("stream", queue), slog.String("name", name), slog.String("key", key), slog.String("id", id))
	}
	switch {
	case err != nil:
		v.serveFailure(w, r, nothingChanged, err, formatPeriodicURL(queue))
	case !isNew:
		text := "This periodic job is unique, and the job " + id + " has the same type and key."
		v.serveReport(w, r, http.StatusConflict, &reportPage{Title: "No job was added", Texts: []string{text}, Back: formatPeriodicURL(queue)})
	default:
		pauses := v.describeJobPauses(ctx, jobs.Filter{Filter: rheo.Filter{IDs: []string{id}}, Streams: []string{queue}})
		message := strings.Join(append([]string{"This job was added as an extra run of " + wording.QuoteKey(name) + "."}, pauses...), " ")
		v.serveSuccess(w, r, t, message, "job", url.Values{"id": {id}})
	}
}

// overdueRun is a run of a periodic job that has fallen due. The list of jobs lacks it until it starts.
type overdueRun struct {
	Name string
	jobs.Occurrence
}

// findOverdue searches the queues' unfinished jobs for a live page, so it gives up if there are many of either.
func (v *view) findOverdue(ctx context.Context, chosen string, queues []jobs.QueueInfo) (overdue []overdueRun, err error) {
	const (
		maxQueues = 5
		maxRuns   = 5
	)
	var names []string
	var unfinished int64
	for i := range queues {
		if n := queues[i].Backlog + queues[i].Delayed; n > 0 {
			names = append(names, queues[i].Name)
			unfinished += n
		}
	}
	if len(names) == 0 || len(names) > maxQueues || unfinished > maxJobCount {
		return nil, nil
	}
	all, err := share(ctx, v.Dashboard, "overdue "+chosen, func(ctx context.Context, _ []jobs.Periodic) ([]jobs.Periodic, error) {
		return v.admin.Periodic(ctx, names...)
	})
	for i := range all {
		for _, run := range []jobs.Occurrence{all[i].Last, all[i].Next} {
			if run.Status == jobs.Queued && run.RunAt.Before(time.Now()) {
				overdue = append(overdue, overdueRun{all[i].Name, run})
			}
		}
	}
	return takeFirst(overdue, maxRuns), err
}
