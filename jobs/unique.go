package jobs

import (
	"github.com/rheo-go/rheo"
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
