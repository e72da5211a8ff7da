package delivery

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
)

// Earlier versions of [Engine] let the database lease new events by modifying an encoded ledger itself. These names
// remain only so that stores with that feature still compile. The engine treats such a store as a plain [Swapper].

// Leaser is a [Swapper] whose database can add leases to an encoded ledger.
//
// Deprecated: The engine calls none of its methods.
type Leaser interface {
	LeasesNew() bool
	IsNear() bool
	LoadAndLease(ctx context.Context, q *Query, n *NewEvents) (Snapshot, error)
}

// NewEvents asks a [Leaser] for the events after the cursor.
//
// Deprecated: The engine no longer uses a Leaser.
type NewEvents struct {
	Config    string
	Claim     uint64
	Consumer  string
	Duration  time.Duration
	Version   int64
	PassesDue bool
	Receive   func(*rheo.Event) bool
	Leased    []Leased
	Expires   time.Time
}

// Leased is a ledger on which the database has leased the events from From to the cursor.
//
// Deprecated: The engine no longer uses a [Leaser].
type Leased struct {
	Row
	From int64
}

// AllowsLeasing returns false.
//
// Deprecated: The engine no longer uses a [Leaser].
func (w *Write) AllowsLeasing(*Change) bool { return false }
