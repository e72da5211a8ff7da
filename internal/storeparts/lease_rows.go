package storeparts

import "github.com/rheo-go/rheo/internal/storehook"

// ClaimMark is the bit of a fencing token that a store may choose.
const ClaimMark = storehook.ClaimMark

// LockedLeases is among the mechanisms of a store whose AckTx locks the lease. Nobody can then take the event over until
// the transaction ends, so the conformance suite does not try to.
const LockedLeases = "locked leases in transactions"
