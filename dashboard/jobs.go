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
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// The Jobs page counts and lists the jobs of all queues. A table can hold millions of finished jobs, so every read here
// has a limit. The page is live, for the sake of the jobs' progress. Only its updates are shared, so a reload shows the
// table as it is.

const maxJobCount = 10_000

type jobsPage struct {
	Title   string
	Search  jobSearch
	Mistake string   // why the search is not valid, unless a field of the form says so
	Streams []string // the choices for the queue
	Classes []string // the priority classes that the chosen queue includes
	Groups  []string // the choices for the group, if the queue has several
	Fields  []string

	Counts []statusCount
	// CountsIgnore names the parts of the search that the counts don't take into account.
	CountsIgnore string
	Backlogs     []queueBacklog
	MoreBacklogs int64
	unfinished   int64 // the number of unfinished events in the queues that the search covers

	Rows []jobRow
	// First and Next are the URLs of other pages of the list, or "".
	First, Next string
	Hint        string // a likely reason why nothing matches
	Hints       []hint
	Command     string

	Actions   []offer
	NoActions string // why there are none
}

type statusCount struct {
	Status    jobs.Status
	Text, URL string
	IsChosen  bool
}

// queueBacklog is a group's number of waiting events. Some of them may be jobs that have no row yet.
type queueBacklog struct {
	groupID
	Waiting int64
}

// A jobRow has neither the arguments nor the result, and its progress is masked, so that a template can't reveal them.
type jobRow struct {
	jobs.Record
	Summary string // the start of the arguments
}

func (v *view) loadJobs(ctx context.Context) (any, error) {
	if v.StoreError != nil {
		return nil, v.StoreError
	}
	if !v.Progress.HasJobs() {
		return nil, fmt.Errorf("%w: no stream has jobs; a stream gets them when your service calls jobs.Open or jobs.New", rheo.ErrNotFound)
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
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
	if len(page.Backlogs) > 0 && v.isBacklogListed(ctx, page) {
		page.Backlogs = nil
	}
	return page, v.countJobs(ctx, page)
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

// listQueues fills in the form's choices, and the backlogs of the queues that the search covers.
func (p *jobsPage) listQueues(progress *progress) {
	const mostBacklogs = 3
	for i := range progress.Streams {
		s := &progress.Streams[i]
		groups := s.jobGroups()
		if len(groups) > 0 || s.Name == p.Search.Stream {
			p.Streams = append(p.Streams, s.Name)
		}
		if s.Name == p.Search.Stream && len(groups) > 1 {
			p.Groups = groups
		}
		isStreamCovered := p.Search.Stream == "" || p.Search.Stream == s.Name || p.Search.Stream == s.queueName()
		for _, name := range groups {
			g := s.findGroup(name)
			isCovered := isStreamCovered && (p.Search.Group == "" || p.Search.Group == name)
			if g == nil || !isCovered {
				continue
			}
			p.unfinished += g.Unfinished
			if g.Unfinished > g.InFlight {
				p.Backlogs = append(p.Backlogs, queueBacklog{groupID{s.Name, name}, g.Unfinished - g.InFlight})
			}
		}
	}
	p.Classes = progress.listClasses(p.Search.Stream)
	p.Streams = includeChoice(p.Streams, p.Search.Stream)
	p.Groups = includeChoice(p.Groups, p.Search.Group)
	slices.SortStableFunc(p.Backlogs, func(a, b queueBacklog) int { return cmp.Compare(b.Waiting, a.Waiting) })
	if more := len(p.Backlogs) - mostBacklogs; more > 0 {
		p.Backlogs = p.Backlogs[:mostBacklogs]
		p.MoreBacklogs = int64(more)
	}
}

// isBacklogListed reports whether there is a row for every unfinished event, as in a queue whose jobs are all inserted.
// A delayed job's row doesn't count, because its event is still scheduled.
func (v *view) isBacklogListed(ctx context.Context, page *jobsPage) bool {
	if page.Search.Group != "" || page.unfinished > maxJobCount { // counting could take long
		return false
	}
	filter := jobs.Filter{Filter: rheo.Filter{Before: time.Now()}, Statuses: []jobs.Status{jobs.Queued, jobs.Running, jobs.Retrying}}
	if page.Search.Stream != "" {
		filter.Streams = []string{page.Search.Stream}
	}
	counts, err := v.admin.Count(ctx, filter, int(page.unfinished))
	return err == nil && int64(counts[jobs.Queued]+counts[jobs.Running]+counts[jobs.Retrying]) >= page.unfinished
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

func (d *Dashboard) newJobRow(r *jobs.Record, shownArguments json.RawMessage) jobRow {
	row := jobRow{Record: *r, Summary: showControls(summarizeJSON(shownArguments))}
	row.Args = ""
	row.Result = ""
	row.Progress = string(d.showOutput(r, "progress", r.Progress))
	return row
}

func (r *jobRow) IsFinished() bool { return slices.Contains(finishedStatuses, r.Status) }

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

// countJobs counts by the parts of the search that have an index, because the others would make it read every job.
func (v *view) countJobs(ctx context.Context, page *jobsPage) error {
	filter, _, err := v.parseJobFilter(&page.Search)
	if err != nil {
		return err
	}
	filter.Statuses = nil
	filter.Group = ""
	filter.Types = nil
	filter.Where = nil
	counts, err := v.admin.Count(ctx, filter, maxJobCount)
	if err != nil {
		return err
	}
	for _, status := range allStatuses {
		narrowed := page.Search
		narrowed.Status = string(status)
		count := statusCount{Status: status, Text: formatNumber(counts[status]), URL: narrowed.url("jobs"), IsChosen: page.Search.Status == narrowed.Status}
		if counts[status] >= maxJobCount {
			count.Text = formatNumber(maxJobCount) + "+"
		}
		page.Counts = append(page.Counts, count)
	}
	var ignored []string
	if page.Search.Group != "" {
		ignored = append(ignored, "group")
	}
	if page.Search.Type != "" {
		ignored = append(ignored, "type")
	}
	for _, c := range page.Search.Conditions {
		ignored = append(ignored, c.Field)
	}
	page.CountsIgnore = strings.Join(ignored, ", ")
	return nil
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
