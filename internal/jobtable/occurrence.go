package jobtable

import (
	"cmp"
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
