package store

import "errors"

// An operator can give up an event while a handler still works on it. This file has what a store needs for that;
// package ledger has the rules.

// GiveUpInFlight is like [GiveUp], but also covers leased events. An event whose lease has expired becomes a dead
// letter immediately. A valid lease is left in place, so that no later event with the same key starts while the
// handler is running. From then on, a renewal extends the lease but returns [ErrGivenUp], and an acknowledgement
// returns that error without changing anything. Any other settlement makes the event a dead letter, as does a fetch
// after the lease expires.
//
// This action is optional; see [Capabilities].StopsHandlers.
const GiveUpInFlight RepairAction = "give_up_in_flight"

// ErrGivenUp means that an operator gave up on the event while it was in flight; see [GiveUpInFlight]. A store
// wraps it together with rheo.ErrStaleLease.
var ErrGivenUp = errors.New("the event was given up by hand")
