package jobs

import (
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/jobtable"
)

// Unique returns a copy of the event that asks to be unique: no such job is added while its twin is queued, running or
// waiting for a retry. A twin is a unique job in the same queue with the same type and key, even if the key is empty
// or the priority differs.
// To make a job unique by its arguments, build the key from them.
//
// A job that is being cancelled is no twin. The new job is added, and waits until the other's handler has returned.
//
// You can also pass the event to Append or Schedule. It is then checked when it is delivered, and a duplicate
// becomes a [Cancelled] job whose Error names its twin. In an ordered group, that happens only if the twin was
// inserted later, because an event is not delivered until the earlier ones with its key have finished.
//
// If you pass the event to Repeat, the oldest of the waiting occurrences runs, and any that falls due before that one has
// finished is cancelled as a duplicate.
//
// The request is stored in the metadata entry "rheo_unique", so call Unique after you have set Metadata.
func Unique(event rheo.Event) rheo.Event {
	return withEntry(event, jobtable.UniqueEntry, "true")
}

// UniquePer is like [Unique], but allows one job in each period, as in "sync this list at most once an hour". A twin has
// the same type, key and period length, and is due in the same period. It keeps out the new job even if it has succeeded,
// but not if it has failed or has been cancelled or erased. A job that has succeeded isn't removed before its period ends.
//
// Periods are counted as by [rheo.Every], so an hour starts on the hour and a day at midnight UTC. Jobs of different
// periods are independent, and may run moments apart or at the same time. A job stays in the period in which it was first
// due, even if it is inserted late, retried or run early. An event that you pass to Append, Schedule or Repeat is due at its timestamp.
//
// If the period isn't positive, inserting the job returns [rheo.ErrInvalid], and an appended event is treated as [Unique].
func UniquePer(event rheo.Event, period time.Duration) rheo.Event {
	return withEntry(event, jobtable.UniqueEntry, period.String())
}

func checkPeriod(event *rheo.Event) error {
	period, hasPeriod := jobtable.ParsePeriod(event.Metadata)
	if hasPeriod && period <= 0 {
		return errkind.Invalidf("period", "is %v, must be positive; pass a longer one to jobs.UniquePer", period)
	}
	return nil
}
