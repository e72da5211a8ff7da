package storehook

// ClaimMark is the bit of a fencing token that a store may choose. So both a lease and a ledger can tell the store that
// it keeps something else for the lease.
const ClaimMark uint64 = 1 << 63

// MarkClaim sets or clears ClaimMark in a *storekit.Fetch, before that is applied. Package storekit sets the variable.
var MarkClaim func(plan any, isMarked bool)
