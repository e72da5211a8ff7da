package timing

import "time"

// Deadline is an optional time at which something is due. The zero value is never due.
type Deadline struct {
	at    time.Time
	isSet bool
}

// At returns a deadline at t.
func At(t time.Time) Deadline { return Deadline{at: t, isSet: true} }

// After returns the deadline that is d from now.
func After(d time.Duration) Deadline { return At(time.Now().Add(d)) }

// IsSet reports whether there is a deadline.
func (d Deadline) IsSet() bool { return d.isSet }

// IsDue reports whether the deadline is set and has been reached.
func (d Deadline) IsDue() bool { return d.isSet && !time.Now().Before(d.at) }

// Time returns the deadline, or the zero time if it isn't set.
func (d Deadline) Time() time.Time { return d.at }

// Tighten keeps the earlier of two deadlines.
func (d *Deadline) Tighten(other Deadline) {
	if other.isSet && (!d.isSet || other.at.Before(d.at)) {
		*d = other
	}
}

// Earlier returns the earlier of two times.
func Earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// Later returns the later of two times.
func Later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
