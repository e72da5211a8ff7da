package storekit

import "github.com/rheo-go/rheo/internal/storehook"

// init lets package delivery mark the claim of a fetch, which is no part of the contract for stores.
func init() {
	storehook.MarkClaim = func(plan any, isMarked bool) {
		f := plan.(*Fetch)
		f.claim &^= storehook.ClaimMark
		if isMarked {
			f.claim |= storehook.ClaimMark
		}
	}
}
