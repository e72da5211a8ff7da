package dashboard

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/jobs"
)

// The Jobs page counts and lists the jobs of all queues. A table can hold millions of finished jobs, so every read here
// has a limit. The page is live, for the sake of the jobs' progress. Only its updates are shared, so a reload shows the
// table as it is.

const maxJobCount = 10_000

type jobsPage struct {
	Title   string
	Search  jobSearch
	Mistake string // why the search is not valid, unless a field of the form says so
	Queue   string // the chosen queue, without any priority
	// These are the form's choices. Only a chosen queue has priorities, and it has groups if there are several.
	Queues, Groups []string
	Priorities     []priorityChoice
	Fields         []string

	Counts       []statusCount
	Total        string // the number of jobs in the whole list
	Backlogs     []jobs.QueueInfo
	MoreBacklogs int64
	Warning      string // why numbers are missing

	Rows []jobRow
	// First and Next are the URLs of other pages of the list, or "".
	First, Next string
	Hint        string // a likely reason why nothing matches
	Hints       []hint
	Overdue     []overdueRun
	Command     string

	Actions   []offer
	NoActions string // why there are none
}

type statusCount struct {
	Status    jobs.Status
	Text, URL string
	IsChosen  bool
}

type priorityChoice struct {
	Priority    jobs.Priority
	Stream, URL string
}

// A jobRow has neither the arguments nor the result, and its progress is masked, so that a template can't reveal them.
type jobRow struct {
	jobs.Record
	Queue    string
	Priority jobs.Priority
	Summary  string // the start of the arguments
}

func (v *view) loadJobs(ctx context.Context) (any, error) {
	if v.StoreError != nil {
		return nil, v.StoreError
	}
	if !v.Progress.HasJobs() {
		return nil, fmt.Errorf("%w: no stream has jobs; a stream gets them when your service calls jobs.Open or jobs.New", rheo.ErrNotFound)
	}
	page := &jobsPage{Title: "Jobs", Search: parseJobSearch(v.Query)}
	page.listQueues(v.Progress)
	if !v.checkSearch(&page.Search.search) {
		return page, nil
	}
	err := v.listJobs(ctx, page)
	if errors.Is(err, rheo.ErrInvalid) || errors.Is(err, rheo.ErrNotFound) {
		page.Mistake = describeMistake(err)
		v.status = statusOf(err)
		return page, nil
	}
	if err != nil {
		return nil, err
	}
	page.Command = v.jobCommand("jobs", &page.Search)
	v.offerOnMatches(page)
	if err := cmp.Or(v.listBacklogs(ctx, page), v.countJobs(ctx, page)); err != nil { // the list is useful without them
		page.Warning = "The jobs could not be counted: " + formatLine(describeError(err).Text)
	}
	return page, nil
}

func (p *jobsPage) IsValid() bool { return p.Mistake == "" && p.Search.IsValid() }

// describeMistake leaves out the start of an error, which names the call and the kind of error.
func describeMistake(err error) string {
	text := strings.TrimPrefix(describeError(err).Text, "find jobs: ")
	for _, kind := range []error{rheo.ErrInvalid, rheo.ErrNotFound} {
		text = strings.TrimPrefix(text, strings.TrimPrefix(kind.Error(), "rheo: ")+": ")
	}
	return text
}

// listQueues fills in the form's choices.
func (p *jobsPage) listQueues(progress *progress) {
	p.Queue, _ = progress.splitPriority(p.Search.Stream)
	for i := range progress.Streams {
		s := &progress.Streams[i]
		if len(s.JobTables) > 0 && s.queueName() == s.Name {
			p.Queues = append(p.Queues, s.Name)
		}
	}
	p.Queues = includeChoice(p.Queues, p.Queue)
	if groups := progress.findStream(p.Queue).jobGroups(); len(groups) > 1 {
		p.Groups = groups
	}
	p.Groups = includeChoice(p.Groups, p.Search.Group)
	for _, priority := range []jobs.Priority{jobs.High, jobs.Normal, jobs.Low} {
		narrowed := p.Search
		narrowed.Stream = jobtable.NameClass(p.Queue, string(priority))
		if queue, _ := progress.splitPriority(narrowed.Stream); queue == p.Queue {
			p.Priorities = append(p.Priorities, priorityChoice{priority, narrowed.Stream, narrowed.url("jobs")})
		}
	}
	if len(p.Priorities) == 1 && p.Search.Stream == p.Queue {
		p.Priorities = nil
	}
}

// AllPriorities returns the address of the same search in the whole queue.
func (p *jobsPage) AllPriorities() string {
	widened := p.Search
	widened.Stream = p.Queue
	return widened.url("jobs")
}

// splitPriority returns the queue and the priority for a name such as mail:low or mail:normal. Any other name is a queue's.
func (p *progress) splitPriority(name string) (queue string, priority jobs.Priority) {
	s := cmp.Or(p.findStream(name), p.findStream(jobtable.TrimNormal(name)))
	if s == nil {
		return name, jobs.Normal
	}
	if s.queueName() == s.Name {
		return s.Name, jobs.Normal
	}
	return s.queueName(), jobs.Priority(strings.TrimPrefix(s.Name, jobtable.NameClass(s.queueName(), "")))
}

// listBacklogs finds the largest backlogs among the queues that the search covers.
func (v *view) listBacklogs(ctx context.Context, page *jobsPage) error {
	const most = 3
	queues, err := share(ctx, v.Dashboard, "backlogs "+page.Queue, func(ctx context.Context, _ []jobs.QueueInfo) ([]jobs.QueueInfo, error) {
		if page.Queue == "" {
			return v.admin.Queues(ctx)
		}
		return v.admin.Queues(ctx, page.Queue)
	})
	if err != nil {
		return err
	}
	page.Overdue, err = v.findOverdue(ctx, page.Queue, queues)
	queues = slices.DeleteFunc(slices.Clone(queues), func(q jobs.QueueInfo) bool {
		return q.Backlog == 0 || page.Search.Group != "" && q.Priorities[0].Group.Name != page.Search.Group
	})
	slices.SortStableFunc(queues, func(a, b jobs.QueueInfo) int { return cmp.Compare(b.Backlog, a.Backlog) })
	page.Backlogs = takeFirst(queues, most)
	page.MoreBacklogs = int64(len(queues) - len(page.Backlogs))
	return err
}

// includeChoice adds the value from the URL to a select element's choices, so that the form shows the search as it is.
func includeChoice(choices []string, chosen string) []string {
	if chosen == "" || slices.Contains(choices, chosen) {
		return choices
	}
	return append(choices, chosen)
}

// Statuses returns the form's choices for the status.
func (p *jobsPage) Statuses() []string {
	var choices []string
	for _, status := range allStatuses {
		choices = append(choices, string(status))
	}
	return includeChoice(choices, p.Search.Status)
}

func (v *view) listJobs(ctx context.Context, page *jobsPage) error {
	const few = 5
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	cursor := v.Query.Get("after")
	records, next, err := v.findJobs(ctx, &page.Search, cursor)
	if err != nil {
		return err
	}
	var examples []rheo.Event
	for i := range records {
		e := v.showArguments(&records[i])
		page.Rows = append(page.Rows, v.newJobRow(&records[i], e.Payload))
		if i < few && !records[i].IsErased {
			examples = append(examples, e)
		}
	}
	page.Fields = listJobFields(examples)
	if cursor != "" {
		page.First = page.Search.url("jobs")
	}
	if next != "" {
		q := page.Search.query()
		q.Set("after", next)
		page.Next = "jobs?" + q.Encode()
	}
	if len(records) == 0 {
		page.Hint = page.Search.explainNumbers()
	}
	if len(records) == 0 && cursor == "" {
		page.Hints = v.explainNoJobs(ctx, &page.Search)
	}
	return nil
}

func (v *view) newJobRow(r *jobs.Record, shownArguments json.RawMessage) jobRow {
	row := jobRow{Record: *r, Summary: showControls(summarizeJSON(shownArguments))}
	row.Args = ""
	row.Result = ""
	row.Progress = string(v.showOutput(r, "progress", r.Progress))
	row.Queue, row.Priority = v.Progress.splitPriority(r.Stream)
	return row
}

func (r *jobRow) IsFinished() bool { return slices.Contains(finishedStatuses, r.Status) }

// Failure returns the error of a failed or retrying job as one line. Any other job's error is that of an earlier attempt.
func (r *jobRow) Failure() string {
	if r.Status != jobs.Failed && r.Status != jobs.Retrying {
		return ""
	}
	return shorten(wording.Headline(r.Error), 300)
}

// ElementID lets the script recognize a row after an update. A job's ID can contain spaces, which an element's can't.
func (r *jobRow) ElementID() string {
	sum := sha256.Sum256([]byte(r.ID))
	return "job-" + hex.EncodeToString(sum[:8])
}

// listJobFields returns the names of the arguments and metadata, for the search form to suggest.
func listJobFields(events []rheo.Event) []string {
	var metadata []string
	for i := range events {
		for name := range events[i].Metadata {
			if formatLine(name) == name {
				metadata = append(metadata, "metadata."+name)
			}
		}
	}
	slices.Sort(metadata)
	metadata = slices.Compact(metadata)
	return append(listFields(events...), metadata[:min(len(metadata), maxMetadata)]...)
}

// explainNumbers returns a hint if the search compares an argument with a number, which never equals a string.
func (s *jobSearch) explainNumbers() string {
	for _, c := range s.Conditions {
		value, _ := c.parseValue()
		if number, ok := value.(json.Number); ok && c.Op == "=" && isPayloadField(c.Field) {
			return fmt.Sprintf("If %s is text rather than a number, put the value in quotes: %q.", c.Field, number)
		}
	}
	return ""
}

// IsPartial reports whether the search stopped at its limit before it had filled the page.
func (p *jobsPage) IsPartial() bool { return p.Next != "" && len(p.Rows) < maxRows }

// countJobs fills in the tiles, which ignore only the search's status, and the total. Updates reuse a slow count for a
// while, so that it doesn't hold up the jobs' progress.
func (v *view) countJobs(ctx context.Context, page *jobsPage) error {
	s := page.Search
	s.Status = ""
	tallies, err := shareFor(ctx, v.Dashboard, s.url("count jobs"), 0, func(ctx context.Context, _ jobTallies) (jobTallies, error) {
		return v.tallyJobs(ctx, s)
	})
	if err != nil {
		return err
	}
	var total jobs.Tally
	for _, status := range allStatuses {
		tally := tallies[status]
		s.Status = string(status)
		count := statusCount{Status: status, Text: formatNumber(tally.Count), URL: s.url("jobs"), IsChosen: page.Search.Status == s.Status}
		if tally.IsPartial {
			count.Text += "+"
		}
		page.Counts = append(page.Counts, count)
		if page.Search.mayMatch([]jobs.Status{status}) {
			total.Count += tally.Count
			total.IsPartial = total.IsPartial || tally.IsPartial
		}
	}
	switch {
	case page.First == "" && page.Next == "":
		page.Total = countOf(len(page.Rows), "job")
	case total.IsPartial: // the list may have looked further
		page.Total = "at least " + countOf(max(total.Count, len(page.Rows)), "job")
	default:
		page.Total = countOf(total.Count, "job")
	}
	return nil
}

type jobTallies = map[jobs.Status]jobs.Tally

func (d *Dashboard) tallyJobs(ctx context.Context, s jobSearch) (jobTallies, error) {
	filter, _, err := d.parseJobFilter(&s)
	if err != nil {
		return nil, err
	}
	if !d.searchesShownPayload(&s.search) {
		return d.admin.Tally(ctx, filter, maxJobCount)
	}
	tallies := make(jobTallies)
	for _, status := range allStatuses { // only the list's own search can apply conditions to masked arguments
		s.Status = string(status)
		found, next, err := d.findJobs(ctx, &s, "")
		if err != nil {
			return nil, err
		}
		tallies[status] = jobs.Tally{Count: len(found), IsPartial: next != ""}
	}
	return tallies, nil
}

// offerOnMatches offers its buttons even if the list is empty, because jobs that have no row yet can be cancelled too.
func (v *view) offerOnMatches(page *jobsPage) {
	s := &page.Search
	switch {
	case s.IsEmpty():
		page.NoActions = "To retry or cancel many jobs at once, search for them first."
	case v.searchesShownPayload(&s.search):
		page.NoActions = "This dashboard does not show arguments as they are stored, so it cannot retry or cancel jobs by them."
	default:
		for _, a := range []*jobAction{&retryJobs, &cancelJobs} {
			if s.mayMatch(a.statuses) {
				page.Actions = append(page.Actions, v.offerJobAction(a, s, a.verb+" all that match"))
			}
		}
	}
}
