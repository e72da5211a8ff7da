package storehook

// A claim is the random fencing token of a fetch. Package delivery sets some of its bits through these hooks, so that
// storekit need not export a way. With the mark, mysqlstore says that a lease has a row. With the tag, package delivery
// counts the processes of a group. Claims are stored in ledgers, so the positions of the bits must stay.

// ClaimMark is the bit of a fencing token that a store may choose. So both a lease and a ledger can tell the store that
// it keeps something else for the lease.
const ClaimMark uint64 = 1 << 63

// MarkClaim sets or clears ClaimMark in a *storekit.Fetch, before that is applied. Package storekit sets the variable.
var MarkClaim func(plan any, isMarked bool)

// TagClaim is like MarkClaim, and sets 16 other bits of the claim, so that a ledger shows which leases have the
// same owner. The tag must not be 0.
var TagClaim func(plan any, tag uint16)

// TagShift is the position of the tag in a claim. The low bits stay random, because a ledger draws lots with them.
const TagShift = 40
