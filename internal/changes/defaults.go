package changes

import "time"

// The defaults for a group. Stores apply them, and the client needs them for [ListUnset].
const (
	DefaultMaxAttempts   = 25
	DefaultMinRetryDelay = time.Second
	DefaultMaxRetryDelay = time.Hour
)

// DefaultQueueMaxAge is the MaxAge of a job queue for which nobody has chosen one.
const DefaultQueueMaxAge = 7 * 24 * time.Hour
