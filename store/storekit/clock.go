package storekit

import "time"

// Clock provides the current time. Every store accepts one in its options, so that the conformance suite can
// advance time.
type Clock interface {
	Now() time.Time
}
