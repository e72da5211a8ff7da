package dashboard

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// The search, scheduled and replay pages are about events, but mention the jobs that those events stand for. They read a
// job table only if the shared snapshot says that there is one, and they still work if that read fails.

// HasJobs reports whether any stream has a job table.
func (p *progress) HasJobs() bool {
	return p != nil && slices.ContainsFunc(p.Streams, func(s streamProgress) bool { return len(s.JobTables) > 0 })
}

// jobGroups returns the names of the groups that run jobs.
func (s *streamProgress) jobGroups() (names []string) {
	if s == nil {
		return nil
	}
	for _, table := range s.JobTables {
		names = append(names, table.Group)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// queueName returns the name of the queue's own stream, which is s itself unless s holds a priority class.
func (s *streamProgress) queueName() string {
	for _, table := range s.JobTables {
		if table.ClassOf != "" {
			return table.ClassOf
		}
	}
	return s.Name
}

// listClasses returns the names of a queue's streams apart from its own. A filter for jobs includes them with the queue.
func (p *progress) listClasses(queue string) (classes []string) {
	for i := range p.Streams {
		s := &p.Streams[i]
		if s.Name != queue && s.queueName() == queue {
			classes = append(classes, s.Name)
		}
	}
	return classes
}

func describeUnreadJobs(err error) string {
	return "The jobs could not be read: " + formatLine(describeError(err).Text)
}

// foundJobs is what the search box finds in the job tables.
type foundJobs struct {
	Rows    []jobRow
	Key     string // set if jobs have the text as their key
	Warning string
}

// findJobsByText returns the job that has the text as its ID, and the latest jobs that have it as their key.
func (v *view) findJobsByText(ctx context.Context, text string) (found foundJobs) {
	const few = 5
	if !v.Progress.HasJobs() {
		return found
	}
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	records, _, keyErr := v.admin.Page(ctx, jobs.Filter{Filter: rheo.Filter{Keys: []string{text}}, OmitResults: true}, "", few)
	if len(records) > 0 {
		found.Key = text
	}
	record, idErr := v.admin.Get(ctx, text)
	if idErr == nil {
		records = slices.DeleteFunc(records, func(r jobs.Record) bool { return r.ID == record.ID })
		records = slices.Insert(records, 0, record)
	}
	for i := range records {
		found.Rows = append(found.Rows, v.newJobRow(&records[i], v.showArguments(&records[i]).Payload))
	}
	for _, err := range []error{idErr, keyErr} {
		if err != nil && !errors.Is(err, rheo.ErrNotFound) && !errors.Is(err, rheo.ErrInvalid) {
			found.Warning = describeUnreadJobs(err)
		}
	}
	return found
}

// jobLink is how a page about an event refers to its job.
type jobLink struct {
	ID     string
	Status jobs.Status
}

// findScheduledJobs returns the jobs that wait for these scheduled events, by the event's ID. A job that has a position
// belongs to an earlier event with the same ID, and one in another stream to an event of a priority class.
func (d *Dashboard) findScheduledJobs(ctx context.Context, stream string, eventIDs ...string) (map[string]jobLink, error) {
	links := make(map[string]jobLink)
	progress, _ := d.readProgress(ctx)
	if len(eventIDs) == 0 || len(progress.findStream(stream).jobGroups()) == 0 {
		return links, nil
	}
	ctx, cancel := context.WithTimeout(ctx, detailsTimeout)
	defer cancel()
	for r, err := range d.admin.Query(ctx, jobs.Filter{Filter: rheo.Filter{IDs: eventIDs}, Streams: []string{stream}}) {
		if err != nil {
			return links, err
		}
		if r.Sequence == 0 && r.Stream == stream {
			links[r.EventID] = jobLink{r.ID, r.Status}
		}
	}
	return links, nil
}

// viewScheduled adds their jobs to a trace's scheduled events. It returns all of the events even with an error.
func (d *Dashboard) viewScheduled(ctx context.Context, events []rheo.ScheduledEvent) (views []scheduledView, err error) {
	ids := make(map[string][]string)
	for i := range events {
		e := &events[i]
		ids[e.Stream] = append(ids[e.Stream], e.ID)
	}
	links := make(map[string]map[string]jobLink)
	for stream := range ids {
		links[stream], err = d.findScheduledJobs(ctx, stream, ids[stream]...)
		if err != nil {
			break
		}
	}
	for _, e := range events {
		views = append(views, scheduledView{e, links[e.Stream][e.ID]})
	}
	return views, err
}

// skippedJobs describes the finished jobs whose events a replay delivers without running them.
type skippedJobs struct {
	Text  string
	Retry []offer
	// ListURL replaces Retry for a queue with priority classes, where a retry would include the jobs of those too.
	ListURL string
}

// describeSkippedJobs looks up the replay's events by ID, because its search compares their timestamps, whereas a search
// for jobs compares when they were due. isMore says that there are more events than these.
func (v *view) describeSkippedJobs(ctx context.Context, id groupID, s *search, eventIDs []string, isMore bool) (skipped skippedJobs) {
	const (
		batch    = 500
		patience = 3 * time.Second
	)
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	retry := &jobSearch{search: *s, groupID: id, Status: string(jobs.Succeeded + "," + jobs.Cancelled)}
	filter := jobs.Filter{Streams: []string{id.Stream}, Group: id.Group, Statuses: retry.statuses()}
	classes := v.Progress.listClasses(id.Stream)
	n := 0
	for filter.IDs = range slices.Chunk(eventIDs, batch) {
		count, err := v.countWithoutClasses(ctx, filter, classes)
		if errors.Is(err, context.DeadlineExceeded) && n > 0 {
			isMore = true
			break
		}
		if err != nil {
			return skippedJobs{Text: "A replay does not run jobs that have succeeded or were cancelled. " + describeUnreadJobs(err)}
		}
		n += count
	}
	if n == 0 && !isMore {
		return skipped
	}
	amount := countOf(n, "finished job")
	if isMore {
		amount = "at least " + amount
	}
	skipped.Text = "The replay will not run " + amount + ", because it skips jobs that have succeeded or were cancelled."
	if len(classes) > 0 {
		skipped.ListURL = retry.url("jobs")
		return skipped
	}
	skipped.Retry = []offer{v.offerJobAction(&retryJobs, retry, "Run the finished jobs again")}
	return skipped
}

// countWithoutClasses counts the matching jobs of a queue's own stream. Its classes can have events with the same IDs.
func (d *Dashboard) countWithoutClasses(ctx context.Context, filter jobs.Filter, classes []string) (n int, err error) {
	counts, err := d.admin.Count(ctx, filter, 0)
	for _, count := range counts {
		n += count
	}
	if err != nil || len(classes) == 0 {
		return n, err
	}
	filter.Streams = classes
	inClasses, err := d.countWithoutClasses(ctx, filter, nil)
	if errors.Is(err, rheo.ErrNotFound) { // the classes don't have the filter's group
		return n, nil
	}
	return max(n-inClasses, 0), err
}
