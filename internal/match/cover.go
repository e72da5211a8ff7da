package match

import (
	"encoding/json"
	"slices"

	"github.com/rheo-go/rheo/store"
)

// When a deploy changes the filter of a group, Rheo must know two things: whether it is a change at all, and whether
// the group may now skip events that it used to get. Both come down to whether one filter selects all that another
// does.

// Covers reports whether the filter wide selects every event that narrow selects. For example, type in (placed, refunded) covers
// type = placed. It compares one predicate with one, so it may say no although the answer is yes, but never the reverse.
func Covers(wide, narrow []store.Predicate) bool {
	for _, needed := range wide {
		follows := func(given store.Predicate) bool { return implies(&given, &needed) }
		if !selectsAll(&needed) && !slices.ContainsFunc(narrow, follows) {
			return false
		}
	}
	return true
}

// Same reports whether two filters surely select the same events, for example because they only list the same types in another order.
func Same(a, b []store.Predicate) bool {
	return Covers(a, b) && Covers(b, a)
}

// selectsAll recognizes sequence > 0, which stands for no filter in the configuration of a group.
func selectsAll(p *store.Predicate) bool {
	return p.Field == "sequence" && (p.Op == ">" || p.Op == ">=") && meetsValue(p, json.Number("1"), true)
}

// implies reports whether each event that meets given also meets needed.
func implies(given, needed *store.Predicate) bool {
	if given.Field != needed.Field || !slices.Equal(given.Path, needed.Path) {
		return false
	}
	if given.Op == needed.Op && slices.EqualFunc(given.Values, needed.Values, equalScalars) {
		return true
	}
	switch given.Op {
	case "=", "in":
		return !slices.ContainsFunc(given.Values, func(value any) bool {
			exists := needed.Op != "exists" || value != "" // an empty key or type does not exist
			return !meetsValue(needed, value, exists)
		})
	case ">", ">=", "<", "<=":
		isSameDirection := given.Op[0] == needed.Op[0]
		return isSameDirection && meetsValue(needed, given.Values[0], true)
	}
	return false
}
