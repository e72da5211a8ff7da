package storehook

// A claim is the random fencing token that all leases from one fetch share. Package delivery sets some of its bits
// through these hooks. The mark bit tells mysqlstore that a lease has its own row, and the tag bits let package
// delivery count a group's processes. Claims are stored in ledgers, so the bit positions must not change.

// ClaimMark is the one bit of a fencing token that a store may choose. Because both the lease and the ledger contain
// the token, the store can tell from either of them that it has stored additional data for the lease.
const ClaimMark uint64 = 1 << 63

// MarkClaim sets or clears ClaimMark in the claim of a *storeparts.Fetch. Call it before the fetch is applied. Package
// storeparts assigns this variable.
var MarkClaim func(plan any, isMarked bool)

// TagClaim is like MarkClaim, but sets 16 other bits of the claim, so that a ledger shows which leases have the same
// owner. The tag must not be 0.
var TagClaim func(plan any, tag uint16)

// TagShift is the tag's bit position in a claim. The low bits stay random, because the ledger uses them to make random
// choices.
const TagShift = 40
