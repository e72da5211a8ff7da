package storekit

import "github.com/rheo-go/rheo/internal/storehook"

// init lets package delivery mark the claim of a fetch, which is no part of the contract for stores.
func init() {
	storehook.TagClaim = func(plan any, tag uint16) {
		f := plan.(*Fetch)
		f.claim = f.claim&^(0xffff<<storehook.TagShift) | uint64(tag)<<storehook.TagShift
	}
	storehook.MarkClaim = func(plan any, isMarked bool) {
		f := plan.(*Fetch)
		f.claim &^= storehook.ClaimMark
		if isMarked {
			f.claim |= storehook.ClaimMark
		}
	}
}
