package jobs

import (
	"cmp"
	"context"
	"encoding/base64"
	"iter"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/jobtable"
)

// Admin finds, retries and cancels the jobs of all of a store's queues, as the command line and the dashboard do. It is
// safe for concurrent use.
type Admin struct{ client *rheo.Client }

// NewAdmin returns the admin of the client's store. It needs no [Table], because each stream records its own.
func NewAdmin(client *rheo.Client) *Admin { return &Admin{client: client} }

// Record is everything that the table has about a job.
type Record struct {
	Job
	// Group is the group that runs the job.
	Group string
	// EventID, Partition and Sequence identify the job's event. Sequence is 0 until the first delivery. The last
	// job of a batch has no EventID until its members have finished.
	EventID   string
	Partition int
	Sequence  int64
	Metadata  map[string]string
	// Attempts has the last 25 attempts, oldest first.
	Attempts []Attempt
	// IsCancelling is true for a running job that has been asked to stop.
	IsUnique, IsCancelling, IsErased bool
	// BatchID is set for a member of a batch, and is the ID of the batch's last job.
	BatchID string
	// Batch counts the members of a last job that is waiting or has no event. Only [Admin.Get] sets it.
	Batch *Batch
	// Wait says why an unfinished job isn't running. Only [Admin.Get] sets it, and leaves it nil if it can't find out.
	Wait *Wait
}

// Attempt is one try at a job. It includes all of its steps and snoozes, but a run that a deploy or a crash has
// interrupted has an entry of its own, with the same number.
type Attempt struct {
	// Number starts at 1 again after a retry or a redrive.
	Number    int
	StartedAt time.Time
	// Duration is how long the handler ran. It is 0 if the handler hasn't returned.
	Duration time.Duration
	// Process is the [rheo.Options].ProcessName of the worker.
	Process string
	// Error is cut to 8 KiB.
	Error string
	// IsRerun is true for the first attempt after the job had finished and was made to run again.
	IsRerun bool
}

func newRecord(r *jobtable.Row, stream *jobtable.Stream) Record {
	event := r.Event(stream.Partitions)
	record := Record{
		Job: describeJob(r), Group: r.Group, EventID: event.ID, Partition: event.Partition, Sequence: r.Sequence, Metadata: event.Metadata,
		IsUnique: r.IsUnique, IsCancelling: r.Status == jobtable.Running && r.IsCancelRequested, IsErased: r.IsErased,
	}
	if r.IsUnpublished() {
		record.EventID = ""
	} else {
		record.BatchID = r.BatchID
	}
	var previous jobtable.Attempt
	for _, a := range r.Attempts() {
		record.Attempts = append(record.Attempts, Attempt{
			Number: a.Number, StartedAt: time.UnixMicro(a.StartedAt).UTC(), Duration: a.Duration, Process: a.Process, Error: a.Error,
			IsRerun: previous.IsLast || a.Number < previous.Number,
		})
		previous = a
	}
	return record
}

// Get returns a job, which may be an appended or scheduled one that has no row yet. A scheduled event whose ID is like
// that of a periodic job is found only if it is due at the time in its ID. If there is no such job, the error is
// [rheo.ErrNotFound].
func (a *Admin) Get(ctx context.Context, id string) (Record, error) {
	record, err := a.get(ctx, id)
	return record, wrapError("get a job", err)
}

func (a *Admin) get(ctx context.Context, id string) (Record, error) {
	if !jobtable.IsText(id) {
		return Record{}, newNotFoundError(id)
	}
	s, err := a.selectJobs(ctx, &Filter{Filter: rheo.Filter{IDs: []string{id}}}, false)
	if err != nil {
		return Record{}, err
	}
	s.search.Detail = jobtable.Whole
	r, _, err := s.findJob(ctx, id)
	if err != nil {
		return Record{}, err
	}
	record := s.newRecord(r)
	record.Wait = s.findWait(ctx, r)
	return a.addMembers(ctx, record, r)
}

// findJob returns the job of a selection by one ID. If it has no row, the result is one that isn't stored.
func (s *selection) findJob(ctx context.Context, id string) (found *jobtable.Row, hasRow bool, err error) {
	s.keepOwnersOf(id)
	for r, err := range s.listRows(ctx) {
		if err != nil {
			return nil, false, err
		}
		if found == nil || r.ID == id {
			found = r
		}
	}
	if found != nil {
		return found, true, nil
	}
	_, at := jobtable.ParseOccurrence(id) // any other ID takes a search of all scheduled events
	rowless, err := s.listRowless(ctx, &jobtable.DueTimes{From: at, To: at})
	if err != nil || len(rowless) == 0 {
		return nil, false, cmp.Or(err, newNotFoundError(id))
	}
	return rowless[0], false, nil
}

func (a *Admin) addMembers(ctx context.Context, record Record, r *jobtable.Row) (Record, error) {
	if !r.IsUnpublished() && r.Status != jobtable.Waiting {
		return record, nil
	}
	batch, err := countMembers(ctx, a.client, r, time.Time{})
	record.Batch = &batch
	return record, err
}

// Query yields the matching jobs, those with the latest RunAt first. An appended or scheduled job has no row until it is
// first delivered, so Query, Page and Count leave it out.
func (a *Admin) Query(ctx context.Context, filter Filter) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		if err := a.query(ctx, &filter, yield); err != nil {
			yield(Record{}, wrapError("find jobs", err))
		}
	}
}

// query reads long results one at a time, so that its memory doesn't depend on how many there are.
func (a *Admin) query(ctx context.Context, filter *Filter, yield func(Record, error) bool) error {
	s, err := a.selectJobs(ctx, filter, false)
	if err != nil {
		return err
	}
	s.search.FirstPage = 25 // many callers want only a few
	for rows, err := range s.search.Pages(ctx) {
		if err == nil {
			rows, err = s.keepMatching(ctx, rows)
		}
		if err == nil {
			rows, err = s.rereadMatching(ctx, rows, jobtable.WithShortResult)
		}
		if err != nil {
			return err
		}
		for _, r := range rows {
			current := []*jobtable.Row{r}
			if r.Result == nil && !filter.OmitResults {
				current, err = s.rereadMatching(ctx, current, jobtable.Whole)
			}
			if err != nil || len(current) > 0 && !yield(s.newRecord(current[0]), nil) {
				return err
			}
		}
	}
	return nil
}

// Page returns up to limit of the jobs of [Admin.Query], and the cursor of the next page, which is empty after the last
// one. Pass an empty cursor for the first page. The limit is at most 1,000.
//
// One call examines at most 20,000 jobs. If the filter selects only a few of those, the page can be short or empty
// although there is a next one.
func (a *Admin) Page(ctx context.Context, filter Filter, cursor string, limit int) (records []Record, next string, err error) {
	records, next, err = a.readPage(ctx, &filter, cursor, limit)
	return records, next, wrapError("find jobs", err)
}

func (a *Admin) readPage(ctx context.Context, filter *Filter, cursor string, limit int) (records []Record, next string, err error) {
	const (
		maxLimit    = 1000
		maxExamined = 20_000
	)
	if limit < 1 || limit > maxLimit {
		return nil, "", errkind.Invalidf("limit", "is %d, must be 1 to %d", limit, maxLimit)
	}
	s, err := a.selectJobs(ctx, filter, false)
	if err == nil && cursor != "" {
		s.search.Before, err = parseCursor(cursor)
	}
	if err != nil {
		return nil, "", err
	}
	s.search.FirstPage = limit + 1 // one more shows whether there is a next page
	var matching []*jobtable.Row
	examined := 0
	for rows, err := range s.search.Pages(ctx) {
		if err != nil {
			return nil, "", err
		}
		kept, err := s.keepMatching(ctx, rows)
		if err != nil {
			return nil, "", err
		}
		matching = append(matching, kept...)
		examined += len(rows)
		if len(matching) > limit {
			matching = matching[:limit]
			next = formatCursor(matching[limit-1])
			break
		}
		if examined >= maxExamined {
			next = formatCursor(rows[len(rows)-1])
			break
		}
	}
	whole, err := s.rereadMatching(ctx, matching, jobtable.Whole)
	if err != nil {
		return nil, "", err
	}
	for _, r := range whole {
		records = append(records, s.newRecord(r))
	}
	return records, next, nil
}

func formatCursor(r *jobtable.Row) string {
	return base64.RawURLEncoding.EncodeToString([]byte(strconv.FormatInt(r.RunAt, 10) + " " + r.ID))
}

func parseCursor(text string) (*jobtable.Cursor, error) {
	decoded, decodeErr := base64.RawURLEncoding.DecodeString(text)
	number, id, _ := strings.Cut(string(decoded), " ")
	runAt, err := strconv.ParseInt(number, 10, 64)
	if decodeErr != nil || err != nil || !jobtable.IsText(id) {
		return nil, errkind.Invalidf("cursor", "is %q, must come from an earlier page", text)
	}
	return &jobtable.Cursor{RunAt: runAt, ID: id}, nil
}

// Count returns the number of matching jobs for each status. It stops counting a status at limit, unless that is 0. With
// a limit, its cost doesn't depend on the size of the table, as long as the filter needs no scan. Otherwise, see [Admin.Tally].
func (a *Admin) Count(ctx context.Context, filter Filter, limit int) (map[Status]int, error) {
	counts, err := a.count(ctx, &filter, limit)
	return counts, wrapError("count jobs", err)
}

func (a *Admin) count(ctx context.Context, filter *Filter, limit int) (map[Status]int, error) {
	if limit < 0 {
		return nil, errkind.Invalidf("limit", "is %d, must not be negative", limit)
	}
	if limit == 0 {
		limit = math.MaxInt32
	}
	s, err := a.selectJobs(ctx, filter, false)
	if err != nil {
		return nil, err
	}
	counts := make(map[Status]int)
	if !s.needsScan() {
		totals, err := s.search.Count(ctx, limit)
		for status, n := range totals {
			counts[Status(status)] = n
		}
		return counts, err
	}
	for r, err := range s.listRows(ctx) {
		if err != nil {
			return nil, err
		}
		counts[Status(r.Status)] = min(counts[Status(r.Status)]+1, limit)
	}
	return counts, nil
}
