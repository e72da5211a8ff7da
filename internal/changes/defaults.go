package changes

import "time"

// The defaults for a group. Stores apply them, and the client needs them for [ListUnset].
const (
	DefaultMaxAttempts   = 25
	DefaultMinRetryDelay = time.Second
	DefaultMaxRetryDelay = time.Hour
)
