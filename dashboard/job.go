package dashboard

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jsonscan"
	"github.com/rheo-go/rheo/jobs"
)

// A job's page shows why it waits, and its arguments, progress, attempts and result. It stays live after the job has finished,
// because the job can still be retried or erased.

type jobPage struct {
	jobRow
	Title, Queue      string
	Arguments, Output shownBytes // Output is the result
	Pairs             [][2]string
	Attempts          []jobs.Attempt // the latest first
	// EventURL is "" if the event is not in the log, or if the job has not recorded its position yet.
	EventURL string
	// Members is set for the last job of a batch. It counts them as they are now if the job has no event yet, and
	// otherwise as they were when the batch finished.
	Members    *jobs.Batch
	MembersURL string
	Actions    []offer
	Command    string
}

// shownBytes is the start of a job's arguments or result, or of a scheduled event's payload.
type shownBytes struct {
	Text     string
	Size     int64
	IsCut    bool
	IsBinary bool   // Text is empty
	URL      string // serves all of the bytes
}

func (v *view) loadJob(ctx context.Context) (any, error) {
	r, err := v.readJob(ctx, v.Query.Get("id"))
	if err != nil {
		return nil, err
	}
	arguments := v.showArguments(&r).Payload
	page := &jobPage{
		jobRow: v.newJobRow(&r, arguments), Title: formatLine(cmp.Or(r.Type, "A job without a type")),
		Arguments: showBytes(arguments, jobDataURL(r.ID, "arguments")),
		Output:    showBytes(v.showOutput(&r, "result", r.Result), jobDataURL(r.ID, "result")),
		Pairs:     listMetadata(r.Metadata), Attempts: slices.Clone(r.Attempts), Command: v.Command("jobs show", []string{r.ID}),
	}
	slices.Reverse(page.Attempts)
	page.Queue = r.Stream
	if stream := v.Progress.findStream(r.Stream); stream != nil {
		page.Queue = stream.queueName()
	}
	at := position{r.Partition, r.Sequence}
	if !r.IsErased && v.Progress.findStream(r.Stream).mayHave(at) {
		q := url.Values{"stream": {r.Stream}, "event": {at.String()}}
		page.EventURL = "stream?" + q.Encode() + "#event"
	}
	page.Members = findBatch(&r)
	if page.Members != nil {
		page.MembersURL = v.searchMembers(&r).url("jobs")
	}
	// An ID also selects the jobs of other queues whose events have that ID.
	one := &jobSearch{groupID: groupID{r.Stream, r.Group}, ID: r.ID}
	if r.Wait != nil && r.Wait.CanRunNow {
		postponed := *one
		postponed.Status = string(r.Status)
		page.Actions = []offer{v.offerJobAction(&retryJobs, &postponed, "Run now")}
	}
	switch {
	case r.IsErased, r.IsCancelling:
	case page.IsFinished():
		page.Actions = []offer{v.offerJobAction(&retryJobs, one, "Run again")}
	default:
		page.Actions = append(page.Actions, v.offerJobAction(&cancelJobs, one, "Cancel the job"))
	}
	return page, nil
}

func findBatch(r *jobs.Record) *jobs.Batch {
	batch := jobs.BatchOf(eventOf(r))
	if r.Batch != nil || batch == (jobs.Batch{}) {
		return r.Batch
	}
	return &batch
}

// searchMembers returns the search for the members of a job's batch, which can be in any of the queue's classes.
func (v *view) searchMembers(last *jobs.Record) *jobSearch {
	s := &jobSearch{Batch: last.ID}
	stream := v.Progress.findStream(last.Stream)
	if stream != nil && v.Progress.findStream(stream.queueName()) != nil {
		s.Stream = stream.queueName()
	}
	return s
}

func (d *Dashboard) readJob(ctx context.Context, id string) (jobs.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return d.admin.Get(ctx, id)
}

// IsRunning reports whether the attempt in row i of the list is still running.
func (p *jobPage) IsRunning(i int) bool {
	return i == 0 && p.Status == jobs.Running && p.Wait == nil && p.Attempts[0].Error == ""
}

// Priority is "" for the normal one.
func (p *jobPage) Priority() string {
	return strings.TrimPrefix(strings.TrimPrefix(p.Stream, p.Queue), ":")
}

// HasOwnError reports whether the job has an error that its attempts don't show, such as why it has no result.
func (p *jobPage) HasOwnError() bool {
	return p.Error != "" && !slices.ContainsFunc(p.Attempts, func(a jobs.Attempt) bool { return a.Error == p.Error })
}

func jobDataURL(id, part string) string {
	return "job-data?" + url.Values{"id": {id}, "part": {part}}.Encode()
}

func showBytes(data []byte, allURL string) shownBytes {
	shown := shownBytes{Size: int64(len(data)), URL: allURL}
	switch {
	case !utf8.Valid(data):
		shown.IsBinary = true
	case jsonscan.Validate(data) == nil:
		text, complete := formatJSON(data, maxShown)
		shown.Text = showControls(text)
		shown.IsCut = !complete
	default:
		start := strings.ToValidUTF8(string(data[:min(len(data), maxShown)]), "")
		shown.Text = showControls(strings.ReplaceAll(start, "\r\n", "\n"))
		shown.IsCut = len(data) > maxShown
	}
	return shown
}

// serveJobData serves all of a job's arguments or result, masked as on its page.
func (d *Dashboard) serveJobData(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	job, err := d.readJob(r.Context(), q.Get("id"))
	if err != nil {
		http.Error(w, err.Error(), statusOf(err))
		return
	}
	var data []byte
	if q.Get("part") == "result" {
		data = d.showOutput(&job, "result", job.Result)
	} else {
		data = d.showArguments(&job).Payload
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if !utf8.Valid(data) {
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Content-Disposition", `attachment; filename="result"`)
	}
	_, _ = w.Write(data)
}

// eventOf rebuilds a job's event, with the unmasked arguments. The row doesn't keep the event's timestamp.
func eventOf(r *jobs.Record) rheo.Event {
	return rheo.Event{
		ID: r.EventID, Stream: r.Stream, Type: r.Type, Key: r.Key, Payload: json.RawMessage(r.Args), Metadata: r.Metadata,
		Timestamp: r.RunAt, Partition: r.Partition, Sequence: r.Sequence,
	}
}

// showArguments returns a job's event with the payload that users may see. An erased job has none.
func (d *Dashboard) showArguments(r *jobs.Record) rheo.Event {
	e := eventOf(r)
	if !r.IsErased {
		e.Payload = d.showPayload(e)
	}
	return e
}

// showOutput passes a job's result or progress through Options.ShowPayload, because both often repeat the arguments. That
// function expects JSON, so plain text goes in as a JSON string.
func (d *Dashboard) showOutput(r *jobs.Record, name, output string) []byte {
	data := []byte(output)
	if d.options.ShowPayload == nil || len(data) == 0 {
		return data
	}
	if !utf8.Valid(data) { // a JSON string can't hold it
		return []byte("This " + name + " is hidden, because it is not text and therefore cannot be masked.")
	}
	e := eventOf(r)
	if jsonscan.Validate(data) == nil {
		e.Payload = data
		return d.showPayload(e)
	}
	e.Payload = rheo.JSON(output)
	shown := d.showPayload(e)
	if text, isString := jsonscan.String(shown); isString {
		return []byte(text)
	}
	return shown
}
