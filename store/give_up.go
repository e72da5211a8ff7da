package store

import "errors"

// Package ledger implements the rules for giving up on an event that is in flight.

// GiveUpInFlight is like [GiveUp], but also covers leased events. An event whose lease has expired becomes a dead
// letter immediately. A valid lease is left in place, so that no later event with the same key starts while the handler
// is running.
//
// From then on, renewing that lease extends it but returns [ErrGivenUp]. Acknowledging the event returns the same error
// and changes nothing. The event becomes a dead letter when the lease is settled in any other way, or when a fetch
// finds that the lease has expired.
//
// This action is optional; see [Capabilities].StopsHandlers.
const GiveUpInFlight RepairAction = "give_up_in_flight"

// ErrGivenUp means that an operator gave up on the event while it was in flight; see [GiveUpInFlight]. A store
// wraps it together with rheo.ErrStaleLease.
var ErrGivenUp = errors.New("the event was given up by hand")
