package match

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/rheo-go/rheo/store"
)

// When a deploy sets a group's filter, Rheo needs to know whether the filter really changed, and whether the group may
// now skip events that it used to receive. Covers answers both questions.

// Covers reports whether the filter wide selects every event that narrow selects. For example, type in (placed,
// refunded) covers type = placed. Because it compares predicates only in pairs, it can return a false negative, but
// never a false positive.
func Covers(wide, narrow []store.Predicate) bool {
	// Long filters have too many pairs to try. Once both are sorted, the predicate that implies the next one is usually at
	// or just after the previous hit, so each search starts there and wraps around.
	given := sortPredicates(narrow)
	at := 0
	for _, needed := range sortPredicates(wide) {
		if selectsAll(needed) {
			continue
		}
		tried := 0
		for tried < len(given) && !implies(given[at], needed) {
			at = (at + 1) % len(given)
			tried++
		}
		if tried == len(given) {
			return false
		}
	}
	return true
}

// sortPredicates brings similar predicates together. The order has no other meaning.
func sortPredicates(where []store.Predicate) []*store.Predicate {
	type entry struct {
		key       string
		predicate *store.Predicate
	}
	entries := make([]entry, len(where))
	for i := range where {
		p := &where[i]
		entries[i] = entry{fmt.Sprint(p.Field, p.Path, p.Op, p.Values[:min(len(p.Values), 1)]), p}
	}
	slices.SortFunc(entries, func(a, b entry) int { return strings.Compare(a.key, b.key) })
	sorted := make([]*store.Predicate, len(entries))
	for i := range entries {
		sorted[i] = entries[i].predicate
	}
	return sorted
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
		isListed := make(map[any]bool) // saves searching one long list for each value of another
		if needed.Op == "in" && len(given.Values) > 1 {
			for _, value := range needed.Values {
				isListed[value] = true
			}
		}
		return !slices.ContainsFunc(given.Values, func(value any) bool {
			exists := needed.Op != "exists" || value != "" // an empty key or type counts as missing
			return !isListed[value] && !meetsValue(needed, value, exists)
		})
	case ">", ">=", "<", "<=":
		isSameDirection := given.Op[0] == needed.Op[0]
		return isSameDirection && meetsValue(needed, given.Values[0], true)
	}
	return false
}
