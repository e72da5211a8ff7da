package store

import "errors"

// An operator can give up an event while a handler still works on it. This file has what a store needs for that;
// package ledger has the rules.

// GiveUpInFlight is like [GiveUp], and also makes dead letters of events whose lease has expired. If an event has a valid lease, it keeps it, so
// that no later event of its key begins while its handler runs. A renewal then extends the lease and returns [ErrGivenUp], and an acknowledgement
// only returns that error. Any other settlement makes the dead letter, and so does a fetch after the lease has expired.
//
// The action is optional: see [Capabilities].StopsHandlers.
const GiveUpInFlight RepairAction = "give_up_in_flight"

// ErrGivenUp means that a person has given up the event while it was in flight; see [GiveUpInFlight]. A store wraps it together with
// rheo.ErrStaleLease.
var ErrGivenUp = errors.New("the event was given up by hand")
