package jobtable

import (
	"cmp"
	"context"
	"math"
	"regexp"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/match"
)

// When a periodic job changes its priority, two classes can get the same occurrence, because the former one still has it
// scheduled or an older program is still running. Both events have the ID "digest/2030-01-07T08:00:00Z", so we give both
// the job ID "mail/digest/2030-01-07T08:00:00Z". The table's primary key then lets only one class add that row.

// PeriodicEntry is the metadata entry of an occurrence's event, which tells it from a user's event with such an ID. It is stored.
const PeriodicEntry = "rheo_periodic"

// ChoosePrefix returns the name with which the ID of one of the stream's jobs starts. That is the stream's own name, or the
// queue's for an occurrence of a periodic job. Pass the ID of the job or of its event.
func (s *Stream) ChoosePrefix(id string) string {
	queue := s.ClassOf()
	if queue != "" && isOccurrence(id) {
		return queue
	}
	return s.Name
}

// JobID returns the usual ID of an event's job.
func (s *Stream) JobID(eventID string) string { return JobID(s.ChoosePrefix(eventID), eventID) }

// isOccurrence reports whether an ID contains a time, as those from rheo.Stream.Repeat do.
func isOccurrence(id string) bool {
	for part := range strings.SplitSeq(id, "/") {
		part, _, _ = strings.Cut(part, "#") // see formatSuffix
		if strings.HasSuffix(part, "Z") {
			if _, err := time.Parse(time.RFC3339, part); err == nil {
				return true
			}
		}
	}
	return false
}

func isPeriodic(e *match.Event) bool { return e.Metadata[PeriodicEntry] != "" }

// isInOtherClass reports whether a row that has the ID of the event's job is the same occurrence in another class of the queue.
// It is enough that one of them has the PeriodicEntry, because the other may come from rheo.Stream.Repeat.
func (r *Row) isInOtherClass(stream *Stream, e *match.Event) bool {
	isOfQueue := cmp.Or(r.queueID, r.StreamID) == cmp.Or(stream.QueueID, stream.ID)
	if !isOfQueue || r.StreamID == stream.ID {
		return false
	}
	own := r.Event(1)
	isSameJob := r.Type == e.Type && (r.Key == e.Key || r.IsErased)
	return isSameJob && (isPeriodic(e) || isPeriodic(&own))
}

// occurrenceID matches a name, a time, the hash of the key if there is one, and what formatSuffix may have added.
var occurrenceID = regexp.MustCompile(`^(.+/)([\d-]+T[\d:.]+Z)(?:/[\da-f]{24})?(?:#.*)?$`)

// ParseOccurrence returns the start that the IDs of all of a periodic job's occurrences share, and this one's time. Both
// are zero for an ID that rheo.Stream.Repeat can't have made.
func ParseOccurrence(id string) (series string, at time.Time) {
	parts := occurrenceID.FindStringSubmatch(id)
	if parts == nil {
		return "", at
	}
	at, err := time.Parse(time.RFC3339, parts[2])
	if err != nil {
		return "", at
	}
	return parts[1], at.Add(time.Microsecond - 1).Truncate(time.Microsecond) // as a scheduled event's time is stored
}

// IsRepeated reports whether an event is an occurrence, even one from rheo.Stream.Repeat, which has no PeriodicEntry.
func IsRepeated(e *match.Event) bool {
	series, at := ParseOccurrence(e.ID)
	hasHash := !strings.HasSuffix(e.ID, "Z")
	return series != "" && (isPeriodic(e) || at.Sub(e.Timestamp).Abs() <= time.Microsecond && hasHash == (e.Key != ""))
}

// IsOfSeries reports whether r is an occurrence of the same unique periodic job as the other row.
func (r *Row) IsOfSeries(other *Row) bool {
	series, _ := ParseOccurrence(r.ID)
	wanted, _ := ParseOccurrence(other.ID)
	return series == wanted && r.wantedKey() == other.wantedKey()
}

// isFutureOccurrence reports whether the job is an occurrence that has yet to fall due.
func (r *Row) isFutureOccurrence() bool {
	_, at := ParseOccurrence(r.ID)
	return at.UnixMicro() == r.RunAt && at.After(time.Now())
}

// A duplicate's error names its twin. FindLastHolder reads that, so the text can't change.
const twinPrefix, twinSuffix = "the job ", " has the same key"

// DescribeTwin returns the error of a duplicate.
func DescribeTwin(id string) string { return twinPrefix + id + twinSuffix }

// FindLastHolder returns the job that last held the key of r's periodic job, and the time until which it did. It reads
// only the latest occurrence that has been decided, because that one is the holder or names it.
func (t *Table) FindLastHolder(ctx context.Context, r *Row) (id string, until int64, err error) {
	series, _ := ParseOccurrence(r.ID)
	listArgs := func(from string) []any { // a time starts with a digit, and ':' follows the digits
		return []any{series + from, series + ":", cmp.Or(r.queueID, r.StreamID), r.Group, r.Type, Private(r.Key)}
	}
	ids, err := readValues[string](ctx, t, t.pool, "find_decided_by_id", listArgs("0")...)
	if err != nil || len(ids) == 0 {
		return "", 0, err
	}
	// Within a second, IDs don't sort by time, because their fractions differ in length.
	_, at := ParseOccurrence(ids[0])
	rows, err := t.readRows(ctx, t.pool, State, "find_decided_by_time", listArgs(at.Format("2006-01-02T15:04:05"))...)
	if err == nil && len(rows) > 0 && rows[0].Status == Cancelled && rows[0].attempts == "" {
		twin := strings.TrimSuffix(strings.TrimPrefix(rows[0].Error, twinPrefix), twinSuffix)
		rows, err = t.readRows(ctx, t.pool, State, "find", twin)
	}
	if err != nil || len(rows) == 0 {
		return "", 0, err
	}
	return rows[0].ID, rows[0].heldKeyUntil(), nil
}

func (r *Row) heldKeyUntil() (until int64) {
	if r.UniqueKey != "" && !r.IsFinished() { // an earlier version of the periodic job may have had a period
		return math.MaxInt64
	}
	if r.Status != Cancelled {
		return r.UpdatedAt
	}
	// A cancelled job's row changes again when its event is skipped, which can be hours later.
	for _, a := range r.Attempts() {
		until = a.StartedAt + a.Duration.Microseconds()
	}
	return until
}
