package storeparts

// LockedLeases is among the mechanisms of a store whose AckTx locks the lease. Nobody can then take the event over until
// the transaction ends, so the conformance suite does not try to.
const LockedLeases = "locked leases in transactions"
