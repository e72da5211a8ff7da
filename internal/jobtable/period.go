package jobtable

import (
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/timing"
)

// A job that is unique for a period has a key of its own kind: the hash includes the period's length, and the period's end
// follows the stream's ID. That makes at most 59 bytes, of the 64 that MySQL's column can hold. The job keeps this key
// when it succeeds, so that it keeps out its twins like an unfinished job.
//
// The key can't be computed again, because a row is usually read without its metadata, and its RunAt can change. The row
// therefore has a copy in savedKey until it is erased.

const periodSeparator = "@"

// ParsePeriod returns the duration in a UniqueEntry, if there is one. It may be zero or negative.
func ParsePeriod(metadata map[string]string) (period time.Duration, ok bool) {
	entry := metadata[UniqueEntry]
	if entry == "" { // which saves ordinary jobs the cost of an error
		return 0, false
	}
	period, err := time.ParseDuration(entry)
	return period, err == nil
}

// newPeriodKey returns the key for the period in which the job is due. It is stored, so it can't change.
func (r *Row) newPeriodKey(period time.Duration) string {
	end := timing.NextMultiple(time.UnixMicro(r.RunAt), period)
	return r.newKey(period.String()) + periodSeparator + strconv.FormatInt(end.UnixMicro(), 36)
}

// HasPeriod reports whether the job is unique for a period.
func (r *Row) HasPeriod() bool { return strings.Contains(r.savedKey, periodSeparator) }

// holdsOpenPeriod reports whether the job holds the key of a period that has yet to end.
func (r *Row) holdsOpenPeriod() bool {
	_, text, _ := strings.Cut(r.UniqueKey, periodSeparator)
	end, err := strconv.ParseInt(text, 36, 64)
	return err == nil && time.Now().UnixMicro() < end
}

// lacksPeriodKey reports whether the job has succeeded after a cancellation or a wrong verdict had freed its period's key.
func (r *Row) lacksPeriodKey() bool {
	return r.Status == Succeeded && r.HasPeriod() && r.UniqueKey == ""
}

// regainKey asks for the key of such a job. Only [Table.EditInTx] can save this edit, because a twin may have the key.
func (r *Row) regainKey() bool {
	if !r.lacksPeriodKey() {
		return false
	}
	r.UniqueKey = r.savedKey
	return true
}
