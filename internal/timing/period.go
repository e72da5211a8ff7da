package timing

import "time"

// NextMultiple returns the first multiple of the period that is later than t. Stored event IDs and unique keys depend on it.
func NextMultiple(t time.Time, period time.Duration) time.Time {
	return t.Truncate(period).Add(period)
}
