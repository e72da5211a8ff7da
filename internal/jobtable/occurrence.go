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

// isInOtherClass reports whether a row that has the ID of the event's job belongs to another class of the same queue.
func (r *Row) isInOtherClass(stream *Stream, e *match.Event) bool {
	isOfQueue := cmp.Or(r.queueID, r.StreamID) == cmp.Or(stream.QueueID, stream.ID)
	return isOfQueue && r.StreamID != stream.ID && (r.Key == e.Key || r.IsErased)
}
