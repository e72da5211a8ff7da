package storeparts

import (
	"fmt"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/storehook"
)

// ErrLeaseLocked is the result of a settlement that would have made its partition wait for an open transaction.
var ErrLeaseLocked = fmt.Errorf("%w: %w; unless it commits, the event is redelivered after the lease expires", errkind.ErrStaleLease, errkind.ErrLocked)

// ClaimMark is the bit of a fencing token that a store may choose.
const ClaimMark = storehook.ClaimMark

// LockedLeases is among the mechanisms of a store whose AckTx locks the lease. Nobody can then take the event over until
// the transaction ends, so the conformance suite does not try to.
const LockedLeases = "locked leases in transactions"
