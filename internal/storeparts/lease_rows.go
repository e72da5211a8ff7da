package storeparts

import (
	"fmt"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/storehook"
)

// ErrLeaseLocked is the result of a settlement that the store skipped, because it would have made the whole partition
// wait for an open transaction.
var ErrLeaseLocked = fmt.Errorf("%w: %w; unless it commits, the event is redelivered after the lease expires", errkind.ErrStaleLease, errkind.ErrLocked)

// ClaimMark is the one bit of a fencing token that a store may choose.
const ClaimMark = storehook.ClaimMark

// LockedLeases is the mechanism that a store lists in its capabilities if its AckTx locks the lease. No other consumer
// can take over the event until the transaction ends, so the conformance suite does not attempt that.
const LockedLeases = "locked leases in transactions"
