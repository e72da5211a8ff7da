package rates

import "time"

// Time is a reading of the store's clock, in microseconds since 1970. All processes share that clock, and no other. A type of its own keeps
// it from being compared with the clock of this machine.
type Time int64

// Never is the end of a pause that has none: the year 10000. It is stored, so it must not change.
const Never = 253402300800_000_000

// TimeOf converts a time that the store has returned, or that an operator has named.
func TimeOf(t time.Time) Time { return Time(t.UnixMicro()) }

// UTC returns the time for people to see.
func (t Time) UTC() time.Time { return time.UnixMicro(int64(t)).UTC() }

// Add returns the time d later.
func (t Time) Add(d time.Duration) Time { return t + Time(d.Microseconds()) }

// Sub returns the duration from earlier to t. It saturates at about 292 years, so t may be [Never].
func (t Time) Sub(earlier Time) time.Duration { return t.UTC().Sub(earlier.UTC()) }
