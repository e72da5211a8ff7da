package dashboard

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// A search for jobs is a search for events (search.go) with a queue and statuses added. The same URL query selects the
// jobs that the list shows and those that an action applies to.

var (
	unfinishedStatuses = []jobs.Status{jobs.Waiting, jobs.Queued, jobs.Running, jobs.Retrying}
	finishedStatuses   = []jobs.Status{jobs.Succeeded, jobs.Failed, jobs.Cancelled}
	allStatuses        = slices.Concat(unfinishedStatuses, finishedStatuses)
)

// jobSearch holds the fields of the Jobs page's form. Each of them is optional.
type jobSearch struct {
	search
	groupID
	Status string // one status, or several joined by commas
	ID     string // set by the buttons on a job's page
	Batch  string // the ID of a last job, whose page links to its members
}

func parseJobSearch(q url.Values) jobSearch {
	return jobSearch{
		search:  parseSearch(q),
		groupID: groupID{q.Get("stream"), q.Get("group")},
		Status:  strings.Join(q["status"], ","),
		ID:      q.Get("id"),
		Batch:   q.Get("batch"),
	}
}

func (s *jobSearch) IsEmpty() bool {
	return s.search.IsEmpty() && s.Stream == "" && s.Group == "" && s.Status == "" && s.ID == "" && s.Batch == ""
}

// url returns the address of the named page or action for this search.
func (s *jobSearch) url(name string) string {
	return strings.TrimSuffix(name+"?"+s.query().Encode(), "?")
}

func (s *jobSearch) query() url.Values {
	q := s.search.query(s.Stream)
	for name, value := range map[string]string{"stream": s.Stream, "group": s.Group, "status": s.Status, "id": s.ID, "batch": s.Batch} {
		q.Set(name, value)
		if value == "" {
			q.Del(name)
		}
	}
	return q
}

// statuses returns nil if any status will do.
func (s *jobSearch) statuses() (statuses []jobs.Status) {
	if s.Status == "" {
		return nil
	}
	for word := range strings.SplitSeq(s.Status, ",") {
		statuses = append(statuses, jobs.Status(word))
	}
	return statuses
}

// mayMatch reports whether the search allows any of the statuses.
func (s *jobSearch) mayMatch(statuses []jobs.Status) bool {
	return s.Status == "" || slices.ContainsFunc(s.statuses(), func(status jobs.Status) bool { return slices.Contains(statuses, status) })
}

// parseJobFilter is like parseShownSearch: the filter lacks the conditions on masked arguments, which matches checks.
func (d *Dashboard) parseJobFilter(s *jobSearch) (filter jobs.Filter, matches func(e rheo.Event) bool, err error) {
	if s.Error != "" || s.FailedSince != "" || s.FailedBefore != "" { // ignoring them would widen the selection
		return filter, nil, fmt.Errorf("%w: only dead letters can be selected by their error or their time of failure", rheo.ErrInvalid)
	}
	filter = jobs.Filter{Group: s.Group, Statuses: s.statuses(), BatchID: s.Batch, OmitResults: true}
	filter.Filter, matches, err = d.parseShownSearch(&s.search)
	if len(filter.Where) == 0 {
		filter.Where = nil
	}
	if s.Stream != "" {
		filter.Streams = []string{s.Stream}
	}
	if s.ID != "" {
		filter.IDs = []string{s.ID}
	}
	return filter, matches, err
}

// findJobs returns a page of matching jobs. The page can be short, or empty, although next is set, because a search that
// no index can answer reads only a part of the table.
func (d *Dashboard) findJobs(ctx context.Context, s *jobSearch, cursor string) (found []jobs.Record, next string, err error) {
	filter, matches, err := d.parseJobFilter(s)
	if err != nil {
		return nil, "", err
	}
	if !d.searchesShownPayload(&s.search) {
		return d.admin.Page(ctx, filter, cursor, maxRows)
	}
	// A cursor exists only at the end of a batch, so we keep all matches of the last batch, even if they overfill the page.
	const (
		batch       = 100
		mostBatches = 50
		patience    = 700 * time.Millisecond
	)
	began := time.Now()
	for range mostBatches {
		var records []jobs.Record
		records, cursor, err = d.admin.Page(ctx, filter, cursor, batch)
		if err != nil {
			return nil, "", err
		}
		for i := range records {
			if !records[i].IsErased && matches(eventOf(&records[i])) {
				found = append(found, records[i])
			}
		}
		if cursor == "" || len(found) >= maxRows || time.Since(began) > patience {
			break
		}
	}
	return found, cursor, nil
}

// jobCommand returns the command "jobs", "jobs retry" or "jobs cancel" for a search, or "" if no command can select the
// same jobs.
func (v *view) jobCommand(name string, s *jobSearch, more ...string) string {
	if v.searchesShownPayload(&s.search) {
		return ""
	}
	var arguments, flags []string
	if s.Stream != "" {
		arguments = []string{s.Stream}
	}
	if s.ID != "" {
		flags = append(flags, "--id", s.ID)
	}
	if s.Batch != "" {
		flags = append(flags, "--batch", s.Batch)
	}
	if s.Group != "" {
		flags = append(flags, "--group", s.Group)
	}
	for _, status := range s.statuses() {
		flags = append(flags, "--status", string(status))
	}
	flags = slices.Concat(flags, s.flags(), more)
	if name == "jobs" && slices.Contains([]string{"show", "retry", "cancel", "periodic"}, s.Stream) { // it would be read as a subcommand
		return v.Command(name, nil, append(flags, "--", s.Stream)...)
	}
	return v.Command(name, arguments, flags...)
}
