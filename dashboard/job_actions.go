package dashboard

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// An action on jobs has one address. GET counts the jobs and asks for confirmation, and POST acts on them.
//
// The confirmation's form lists the jobs that it has counted, and the POST applies to those of them that still match.
// Comparing only the numbers would not do, because a job can enter the selection while another leaves it.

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
		"If it is older than the queue's retention, anything else that reads the queue gets it again too.",
	none: "Only jobs that have finished can run again, unless they have been erased. " +
		"A search by the status queued or retrying also takes the jobs that are waiting for a time.",
	statuses: append([]jobs.Status{jobs.Queued, jobs.Retrying}, finishedStatuses...), plan: (*jobs.Admin).PlanRetry,
}

var cancelJobs = jobAction{
	name: "cancel-jobs", command: "jobs cancel", verb: "Cancel", past: "cancelled",
	explain:  "A job that is not running is cancelled at once. A running job is asked to stop, and still succeeds if its handler finishes anyway.",
	none:     "Only jobs that have not finished can be cancelled.",
	statuses: unfinishedStatuses, isFinal: true, plan: (*jobs.Admin).PlanCancel,
}

const (
	stillRunning = "A job that was running can still succeed, if its handler finishes anyway."
	dueNow       = "A job that is waiting for a time becomes due at once, and keeps its attempts. The next run of a periodic job keeps to its schedule."
	waitingAgain = "A job that has the status waiting runs once its batch has finished."
)

var jobActions = map[string]*jobAction{retryJobs.name: &retryJobs, cancelJobs.name: &cancelJobs}

// questionPage is the confirmation of an action on jobs or on a scheduled event.
type questionPage struct {
	Title         string
	Texts         []string
	Button, URL   string // empty if there is nothing to confirm
	Fields        url.Values
	IsFinal       bool
	Command       string
	Back, Dismiss string
}

const (
	jobHashLength = 8 // in base64, so a million counted jobs are mistaken for another one about once in 300 million times
	// maxCountedJobs keeps the form below the 10 MB that package http parses.
	maxCountedJobs = 1_000_000
)

// hashJob returns what stands for a job in the form. A job that has run again since the count is not the one to retry,
// whereas an unfinished job changes all the time, and is still the one to cancel.
func (a *jobAction) hashJob(id string, version int64) string {
	if a == &cancelJobs {
		version = 0
	}
	sum := sha256.Sum256(fmt.Append(nil, version, " ", id))
	return base64.RawURLEncoding.EncodeToString(sum[:])[:jobHashLength]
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

func (v *view) planJobs(ctx context.Context, a *jobAction, s *jobSearch, keep func(id string, version int64) bool) (*jobs.Plan, error) {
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
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	plan, err := a.plan(v.admin, ctx, filter)
	if err != nil {
		return nil, err
	}
	plan.Narrow(keep)
	return plan, nil
}

func (a *jobAction) confirmationPage() page {
	load := func(v *view, ctx context.Context) (any, error) { return v.confirmJobs(ctx, a) }
	return page{name: "question", load: load}
}

func (v *view) confirmJobs(ctx context.Context, a *jobAction) (*questionPage, error) {
	s := parseJobSearch(v.Query)
	page := &questionPage{Back: s.returnURL(), Dismiss: "Back", IsFinal: a.isFinal}
	s.search = s.withFixedTimes()
	asOf := time.Now().UTC().Format(time.RFC3339Nano)
	var counted strings.Builder
	plan, err := v.planJobs(ctx, a, &s, func(id string, version int64) bool {
		counted.WriteString(a.hashJob(id, version))
		return true
	})
	if err != nil {
		return nil, err
	}
	if plan.Count == 0 {
		page.Title = "No job to " + strings.ToLower(a.verb)
		page.Texts = []string{a.none}
		return page, nil
	}
	page.Command = v.jobCommand(a.command, &s, "--as-of", asOf)
	if plan.Count > maxCountedJobs {
		page.Title = "Too many jobs to " + strings.ToLower(a.verb) + " here"
		page.Texts = []string{"The search selects " + countOf(plan.Count, "job") + ". Narrow it, or use the command."}
		return page, nil
	}
	page.Button = a.verb + " " + countOf(plan.Count, "job")
	page.Texts = []string{describeStatuses(plan), a.explain}
	switch postponed := a.countPostponed(plan); postponed {
	case 0:
	case plan.Count:
		page.Button = "Run " + countOf(plan.Count, "job") + " now"
		page.Texts[1] = dueNow
	default:
		page.Texts = append(page.Texts, dueNow)
	}
	page.Title = page.Button + "?"
	if a == &cancelJobs && s.ID == "" && plan.ByStatus[jobs.Queued] > 0 {
		page.Texts[0] += " The count includes any appended or scheduled jobs that are not listed yet."
	}
	if a == &cancelJobs {
		page.Texts = append(page.Texts, v.explainCancelledBatch(ctx, plan)...)
	}
	page.URL = s.url(a.name)
	page.Fields = url.Values{ticketField: {string(newTicket())}, countedField: {counted.String()}}
	return page, nil
}

// countPostponed returns how many of the plan's jobs the action makes due ahead of their time.
func (a *jobAction) countPostponed(plan *jobs.Plan) int {
	if a != &retryJobs {
		return 0
	}
	return plan.ByStatus[jobs.Queued] + plan.ByStatus[jobs.Retrying]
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

func (v *view) serveJobAction(ctx context.Context, w http.ResponseWriter, r *http.Request, a *jobAction) {
	s := parseJobSearch(v.Query)
	t := ticket(r.PostFormValue(ticketField))
	plan, gone, err := v.planCountedJobs(ctx, a, &s, r.PostFormValue(countedField))
	if err == nil {
		err = v.tickets.redeem(ctx, t)
	}
	if err != nil {
		v.serveFailure(w, r, nothingChanged, err, s.returnURL())
		return
	}
	outcome, err := v.applyPlan(ctx, a, &s, plan)
	if err != nil {
		v.serveFailure(w, r, "The action stopped after "+countOf(outcome.Changed, "job"), err, s.returnURL())
		return
	}
	var notes []string
	if outcome.Changed > 0 && plan.ByStatus[jobs.Running] > 0 {
		notes = append(notes, stillRunning)
	}
	for _, obstacle := range outcome.Obstacles {
		notes = append(notes, "A job that is due may still wait, because "+strings.TrimSuffix(formatLine(shorten(obstacle, 300)), ".")+".")
	}
	filter, _, _ := v.parseJobFilter(&s) // planJobs has checked it
	hasRequeued := outcome.Changed > 0 && a == &retryJobs && a.countPostponed(plan) < plan.Count
	if hasRequeued && v.hasWaitingJobs(ctx, filter) {
		notes = append(notes, waitingAgain)
	}
	if hasRequeued {
		notes = append(notes, v.describeJobPauses(ctx, filter)...)
	}
	left := describeSkipped(outcome.Skipped, gone)
	if len(left) > 0 {
		v.serveReport(w, r, http.StatusOK, &reportPage{Title: a.describe(plan, outcome.Changed), Texts: append(left, notes...), Back: s.returnURL()})
		return
	}
	next, q := s.returnPage()
	v.serveSuccess(w, r, t, strings.TrimSpace(a.describe(plan, outcome.Changed)+". "+strings.Join(notes, " ")), next, q)
}

// describeJobPauses names the pauses that hold back the queued jobs among those that the filter selects. It goes by the
// first page of those jobs, and ignores errors.
func (v *view) describeJobPauses(ctx context.Context, filter jobs.Filter) (notes []string) {
	const pageSize = 1000
	filter.Statuses = []jobs.Status{jobs.Queued}
	records, _, _ := v.admin.Page(ctx, filter, "", pageSize)
	keys := make(map[groupID][]string)
	for i := range records {
		id := groupID{records[i].Stream, records[i].Group}
		keys[id] = append(keys[id], records[i].Key)
	}
	for id := range keys {
		g, err := v.group(id).Info(ctx)
		if err != nil {
			continue
		}
		if text := formatPauses(v.readPauses(ctx, &g).Delaying(keys[id]...)); text != "" {
			notes = append(notes, id.String()+":"+text)
		}
	}
	slices.Sort(notes)
	return notes
}

// planCountedJobs selects those of the form's jobs that still match. gone is the number of the others.
func (v *view) planCountedJobs(ctx context.Context, a *jobAction, s *jobSearch, counted string) (plan *jobs.Plan, gone int, err error) {
	if counted == "" || len(counted)%jobHashLength != 0 {
		return nil, 0, fmt.Errorf("%w: the form lacks the count of the jobs; go back and count them again", rheo.ErrInvalid)
	}
	left := make(map[string]int)
	for i := 0; i < len(counted); i += jobHashLength {
		left[counted[i:i+jobHashLength]]++
	}
	plan, err = v.planJobs(ctx, a, s, func(id string, version int64) bool {
		hash := a.hashJob(id, version)
		left[hash]--
		return left[hash] >= 0
	})
	if err != nil {
		return nil, 0, err
	}
	return plan, len(counted)/jobHashLength - plan.Count, nil
}

func (v *view) applyPlan(ctx context.Context, a *jobAction, s *jobSearch, plan *jobs.Plan) (jobs.Outcome, error) {
	outcome, err := plan.Apply(ctx)
	v.reads.forget()
	attrs := []slog.Attr{
		slog.String("user", v.User), slog.String("action", a.name), slog.String("stream", s.Stream), slog.String("group", s.Group),
		slog.Int("jobs", outcome.Changed), slog.String("id", s.ID), slog.String("status", s.Status), slog.String("key", s.Key),
		slog.String("search", formatCommand(s.flags()...)), slog.String("batch", s.Batch),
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
	add(gone, "they had changed since the count")
	for _, reason := range slices.Sorted(maps.Keys(skipped)) {
		add(skipped[reason], reason)
	}
	return sentences
}

// describe returns a sentence without its full stop, such as "12 jobs were cancelled".
func (a *jobAction) describe(plan *jobs.Plan, changed int) string {
	past := a.past
	switch postponed := a.countPostponed(plan); postponed {
	case 0:
	case plan.Count:
		past = "made due"
	default:
		past = "retried"
	}
	if changed == 0 {
		return "No job was " + past
	}
	return countVerb(int64(changed), "job", "was", "were") + " " + past
}
