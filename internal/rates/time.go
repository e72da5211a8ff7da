package rates

import "time"

// Time is a reading of the store's clock, in Unix microseconds. That is the only clock that all processes share, and a
// separate type prevents accidental comparisons with the local clock.
type Time int64

// Never is the year 10000, which serves as the end time of an indefinite pause. It is stored, so it must not change.
const Never = 253402300800_000_000

// TimeOf converts a time that came from the store or from an operator.
func TimeOf(t time.Time) Time { return Time(t.UnixMicro()) }

// UTC converts t for display.
func (t Time) UTC() time.Time { return time.UnixMicro(int64(t)).UTC() }

// Add returns t+d.
func (t Time) Add(d time.Duration) Time { return t + Time(d.Microseconds()) }

// Sub returns the duration from earlier to t. It saturates at about 292 years, so t may be [Never].
func (t Time) Sub(earlier Time) time.Duration { return t.UTC().Sub(earlier.UTC()) }
