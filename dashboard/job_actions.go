package dashboard

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// An action on jobs has one address. GET counts the jobs and asks for confirmation, and POST acts on them.
//
// The confirmation's form carries the count and the time at which it was made. The POST selects the jobs as of that time,
// which leaves out the ones that have arrived since, as well as those that an earlier click has changed. Since no state
// is kept in between, any instance of the dashboard can receive the POST.

type jobAction struct {
	name     string // used in URLs and in the log
	command  string
	verb     string        // as in "Retry 12 jobs"
	past     string        // as in "12 jobs were cancelled"
	explain  string        // the confirmation's text
	none     string        // the confirmation's text if no job matches
	statuses []jobs.Status // of the jobs that the action applies to
	isFinal  bool
	plan     func(a *jobs.Admin, ctx context.Context, filter jobs.Filter) (*jobs.Plan, error)
}

var retryJobs = jobAction{
	name: "retry-jobs", command: "jobs retry", verb: "Retry", past: "queued to run again",
	explain: "A retried job loses its result and runs again, so it repeats its effects, such as sending an email. " +
		"If retention has removed its event, the event is appended again for all of the stream's groups.",
	none:     "Only jobs that have finished can run again, unless they have been erased.",
	statuses: finishedStatuses, plan: (*jobs.Admin).PlanRetry,
}

var cancelJobs = jobAction{
	name: "cancel-jobs", command: "jobs cancel", verb: "Cancel", past: "cancelled",
	explain:  "A job that is not running is cancelled at once. A running job is asked to stop, and still succeeds if its handler finishes anyway.",
	none:     "Only jobs that have not finished can be cancelled.",
	statuses: unfinishedStatuses, isFinal: true, plan: (*jobs.Admin).PlanCancel,
}

const (
	stillRunning = "A job that was running can still succeed, if its handler finishes anyway."
	waitingAgain = "A job that has the status waiting runs once its batch has finished."
)

var jobActions = map[string]*jobAction{retryJobs.name: &retryJobs, cancelJobs.name: &cancelJobs}

// jobActionPage is the confirmation, or the report of an action that has left some jobs.
type jobActionPage struct {
	Title, Warning string
	Texts          []string
	Button, URL    string // empty if there is nothing to confirm
	Counted        int
	AsOf           string
	IsFinal        bool
	Command        string
	Back, Dismiss  string
}

func (v *view) offerJobAction(a *jobAction, s *jobSearch, label string) offer {
	return offer{Label: label + "…", URL: s.url(a.name), Why: label, Command: v.jobCommand(a.command, s), CanClick: v.User != ""}
}

// returnPage is the job's page for an action on one job, and otherwise the list.
func (s *jobSearch) returnPage() (name string, q url.Values) {
	if s.ID != "" {
		return "job", url.Values{"id": {s.ID}}
	}
	return "jobs", s.query()
}

func (s *jobSearch) returnURL() string {
	name, q := s.returnPage()
	return name + "?" + q.Encode()
}

func (v *view) planJobs(ctx context.Context, a *jobAction, s *jobSearch, asOf time.Time) (*jobs.Plan, error) {
	switch {
	case s.IsEmpty():
		return nil, fmt.Errorf("%w: no job is selected; search for the jobs first", rheo.ErrInvalid)
	case v.searchesShownPayload(&s.search): // the count would reveal the hidden values
		return nil, fmt.Errorf("%w: this dashboard does not show arguments as they are stored, so it cannot select jobs by them; "+
			"choose the jobs by their queue, status, type, key, time or metadata", rheo.ErrInvalid)
	}
	filter, _, err := v.parseJobFilter(s)
	if err != nil {
		return nil, err
	}
	filter.AsOf = asOf
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return a.plan(v.admin, ctx, filter)
}

func (a *jobAction) confirmationPage() page {
	load := func(v *view, ctx context.Context) (any, error) { return v.confirmJobs(ctx, a) }
	return page{name: "job_action", load: load}
}

func (v *view) confirmJobs(ctx context.Context, a *jobAction) (*jobActionPage, error) {
	s := parseJobSearch(v.Query)
	page := &jobActionPage{Back: s.returnURL(), Dismiss: "Back", IsFinal: a.isFinal}
	s.search = s.withFixedTimes()
	asOf := time.Now()
	plan, err := v.planJobs(ctx, a, &s, asOf)
	if err != nil {
		return nil, err
	}
	if plan.Count == 0 {
		page.Title = "No job to " + strings.ToLower(a.verb)
		page.Texts = []string{a.none}
		return page, nil
	}
	page.Button = a.verb + " " + countOf(plan.Count, "job")
	page.Title = page.Button + "?"
	page.Texts = []string{describeStatuses(plan), a.explain}
	if a == &cancelJobs && s.ID == "" && plan.ByStatus[jobs.Queued] > 0 {
		page.Texts[0] += " The count includes any appended or scheduled jobs that are not listed yet."
	}
	if a == &cancelJobs {
		page.Texts = append(page.Texts, v.explainCancelledBatch(ctx, plan)...)
	}
	page.URL = s.url(a.name)
	page.Counted = plan.Count
	page.AsOf = asOf.UTC().Format(time.RFC3339Nano)
	page.Command = v.jobCommand(a.command, &s)
	return page, nil
}

// explainCancelledBatch returns the rules for cancelling a part of a batch, if the plan may have one. The plan doesn't say
// which of its jobs are members, so it is enough that any job is waiting.
func (v *view) explainCancelledBatch(ctx context.Context, plan *jobs.Plan) (sentences []string) {
	waiting := plan.ByStatus[jobs.Waiting]
	if waiting > 0 {
		sentences = append(sentences, "Cancelling a waiting job does not cancel the members of its batch.")
	}
	if plan.Count > waiting && v.hasWaitingJobs(ctx, jobs.Filter{}) {
		sentences = append(sentences, "A cancelled member of a batch counts as finished, so the job that waits for it still runs, unless you cancel that too.")
	}
	return sentences
}

// hasWaitingJobs ignores the filter's statuses. It returns false on error, because it only decides whether to add a hint.
func (d *Dashboard) hasWaitingJobs(ctx context.Context, filter jobs.Filter) bool {
	ctx, cancel := context.WithTimeout(ctx, detailsTimeout)
	defer cancel()
	filter.Statuses = []jobs.Status{jobs.Waiting}
	counts, _ := d.admin.Count(ctx, filter, 1)
	return counts[jobs.Waiting] > 0
}

// describeStatuses returns a sentence such as "By status: 3 succeeded, 2 failed."
func describeStatuses(plan *jobs.Plan) string {
	var parts []string
	for _, status := range allStatuses {
		if n := plan.ByStatus[status]; n > 0 {
			parts = append(parts, formatNumber(n)+" "+string(status))
		}
	}
	return "By status: " + strings.Join(parts, ", ") + "."
}

func (d *Dashboard) serveJobAction(w http.ResponseWriter, r *http.Request, a *jobAction) {
	v := d.newView(r)
	if v.User == "" {
		http.Error(w, "you have read-only access", http.StatusForbidden)
		return
	}
	report, err := v.runJobAction(r, a)
	if err == nil && report.location != "" {
		w.Header().Set("Location", report.location) // relative, because we don't know where the dashboard is mounted
		w.WriteHeader(http.StatusSeeOther)
		return
	}
	load := func(*view, context.Context) (any, error) { return report.page, err }
	v.writePage(w, r, page{name: "job_action", load: load})
}

// jobReport is the response to an action: either a redirect, if all went as confirmed, or a page that says what didn't.
type jobReport struct {
	location string
	page     *jobActionPage
}

func (v *view) runJobAction(r *http.Request, a *jobAction) (jobReport, error) {
	counted, countErr := strconv.Atoi(r.PostFormValue("counted"))
	asOf, timeErr := time.Parse(time.RFC3339Nano, r.PostFormValue("as-of"))
	if countErr != nil || timeErr != nil || counted < 1 || asOf.IsZero() {
		return jobReport{}, fmt.Errorf("%w: the form lacks the count of the jobs; go back and count them again", rheo.ErrInvalid)
	}
	s := parseJobSearch(v.Query)
	plan, err := v.planJobs(r.Context(), a, &s, asOf)
	if err != nil {
		return jobReport{}, err
	}
	if plan.Count > counted {
		page, err := v.confirmJobs(r.Context(), a)
		if err != nil {
			return jobReport{}, err
		}
		page.Warning = "Nothing was changed, because more jobs match than the " + formatNumber(counted) + " that you confirmed. This is the new count."
		v.status = http.StatusConflict
		return jobReport{page: page}, nil
	}
	outcome, err := v.applyPlan(r.Context(), a, &s, plan)
	if err != nil {
		return jobReport{}, fmt.Errorf("stopped after %s: %w", countOf(outcome.Changed, "job"), err)
	}
	left := describeSkipped(outcome.Skipped, counted-plan.Count)
	hasRunning := plan.ByStatus[jobs.Running] > 0 && outcome.Changed > 0
	filter, _, _ := v.parseJobFilter(&s) // planJobs has checked it
	hasWaiting := a == &retryJobs && outcome.Changed > 0 && v.hasWaitingJobs(r.Context(), filter)
	if len(left) > 0 {
		if hasRunning {
			left = append(left, stillRunning)
		}
		if hasWaiting {
			left = append(left, waitingAgain)
		}
		return jobReport{page: &jobActionPage{Title: a.describe(outcome.Changed), Texts: left, Back: s.returnURL(), Dismiss: "Continue"}}, nil
	}
	next, q := s.returnPage()
	q.Set("did", a.name)
	q.Set("jobs", strconv.Itoa(outcome.Changed))
	if hasRunning {
		q.Set("running", "yes")
	}
	if hasWaiting {
		q.Set("waiting", "yes")
	}
	return jobReport{location: next + "?" + q.Encode()}, nil
}

// applyPlan continues if the browser disconnects, as it does when a second click replaces the first request.
func (v *view) applyPlan(ctx context.Context, a *jobAction, s *jobSearch, plan *jobs.Plan) (jobs.Outcome, error) {
	const patience = 10 * time.Minute
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
	defer cancel()
	outcome, err := plan.Apply(ctx)
	v.reads.forget()
	attrs := []slog.Attr{
		slog.String("user", v.User), slog.String("action", a.name), slog.String("stream", s.Stream), slog.String("group", s.Group),
		slog.Int("jobs", outcome.Changed), slog.String("id", s.ID), slog.String("status", s.Status), slog.String("key", s.Key),
		slog.String("search", formatCommand(s.flags()...)),
	}
	if err != nil {
		attrs = append(attrs, slog.Any("error", err))
	}
	v.options.Logger.LogAttrs(ctx, slog.LevelInfo, auditMessage, attrs...)
	return outcome, err
}

// describeSkipped returns a sentence for each reason why jobs were left. gone is how many of the confirmed jobs no longer
// matched.
func describeSkipped(skipped map[string]int, gone int) (sentences []string) {
	add := func(n int, reason string) {
		if n > 0 {
			sentences = append(sentences, "Jobs that were left because "+reason+": "+formatNumber(n)+".")
		}
	}
	add(gone, "they had changed since the count, perhaps through an earlier click")
	for _, reason := range slices.Sorted(maps.Keys(skipped)) {
		add(skipped[reason], reason)
	}
	return sentences
}

// describe returns a sentence without its full stop, such as "12 jobs were cancelled".
func (a *jobAction) describe(changed int) string {
	if changed == 0 {
		return "No job was " + a.past
	}
	return countVerb(int64(changed), "job", "was", "were") + " " + a.past
}

// describeJobAction is the part of view.Done for actions on jobs.
func (v *view) describeJobAction(a *jobAction) string {
	n, err := strconv.Atoi(v.Query.Get("jobs"))
	if err != nil {
		return ""
	}
	if v.Query.Get("running") == "yes" {
		return a.describe(n) + ". " + stillRunning
	}
	if v.Query.Get("waiting") == "yes" {
		return a.describe(n) + ". " + waitingAgain
	}
	return a.describe(n) + "."
}
