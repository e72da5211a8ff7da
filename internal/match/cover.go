package match

import (
	"encoding/json"
	"slices"

	"github.com/rheo-go/rheo/store"
)

// When a deploy sets a group's filter, Rheo needs to know whether the filter really changed, and whether the group may
// now skip events that it used to receive. Covers answers both questions.

// Covers reports whether the filter wide selects every event that narrow selects. For example, type in (placed,
// refunded) covers type = placed. Because it compares predicates only in pairs, it can return a false negative, but
// never a false positive.
func Covers(wide, narrow []store.Predicate) bool {
	for _, needed := range wide {
		follows := func(given store.Predicate) bool { return implies(&given, &needed) }
		if !selectsAll(&needed) && !slices.ContainsFunc(narrow, follows) {
			return false
		}
	}
	return true
}

// Same reports whether two filters certainly select the same events, as when they list the same types in a different
// order.
func Same(a, b []store.Predicate) bool {
	return Covers(a, b) && Covers(b, a)
}

// selectsAll recognizes predicates such as sequence > 0, which a group's configuration uses to mean "no filter".
func selectsAll(p *store.Predicate) bool {
	return p.Field == "sequence" && (p.Op == ">" || p.Op == ">=") && meetsValue(p, json.Number("1"), true)
}

// implies reports whether every event that satisfies given also satisfies needed.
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
			exists := needed.Op != "exists" || value != "" // an empty key or type counts as missing
			return !meetsValue(needed, value, exists)
		})
	case ">", ">=", "<", "<=":
		isSameDirection := given.Op[0] == needed.Op[0]
		return isSameDirection && meetsValue(needed, given.Values[0], true)
	}
	return false
}
