package reasons

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/wording"
)

// Holds summarizes the open circuit breakers of all of a group's consumers, so that a hold shared by twenty
// processes is shown only once.
type Holds struct {
	// List contains each distinct hold. Failing ones come before slow ones, then broader before narrower, then
	// older before newer.
	List []Hold
	// More is a lower bound on the number of additional keys and types, which the store counted but did not list.
	More int
}

// Hold is a circuit breaker that is open in one or more processes. Its time and reason come from the process in
// which it opened first.
type Hold struct {
	rheo.Hold
	Processes []string
}

// MergeHolds combines equivalent holds from different processes.
func MergeHolds(holds []rheo.Hold) Holds {
	var merged Holds
	// The number of holds per process, including the unlisted ones.
	counts := make(map[string]int)
	most := 0
	for _, h := range slices.SortedStableFunc(slices.Values(holds), compareHolds) {
		at := slices.IndexFunc(merged.List, func(other Hold) bool { return other.Kind == h.Kind && other.Key == h.Key && other.Type == h.Type })
		if at < 0 {
			at = len(merged.List)
			merged.List = append(merged.List, Hold{Hold: h})
		}
		if same := &merged.List[at]; !slices.Contains(same.Processes, h.Consumer) {
			same.Processes = append(same.Processes, h.Consumer)
			counts[h.Consumer] += 1 + h.More
			most = max(most, counts[h.Consumer])
		}
	}
	merged.More = max(0, most-len(merged.List))
	return merged
}

func compareHolds(a, b rheo.Hold) int {
	widestFirst := []rheo.HoldKind{rheo.HoldEverything, rheo.HoldType, rheo.HoldKey, rheo.HoldEarlier}
	switch {
	case a.Slow && !b.Slow:
		return 1
	case b.Slow && !a.Slow:
		return -1
	}
	return cmp.Or(slices.Index(widestFirst, a.Kind)-slices.Index(widestFirst, b.Kind), a.Since.Compare(b.Since))
}

// Subject says what the circuit breaker is open for, as in: the key "ann".
func (h *Hold) Subject() string {
	switch h.Kind {
	case rheo.HoldKey:
		return "the key " + wording.QuoteKey(h.Key)
	case rheo.HoldType:
		return fmt.Sprintf("the type %.60q", h.Type)
	case rheo.HoldEarlier:
		return "events that have kept failing since an outage"
	default:
		return "all events"
	}
}

// Subject says in a few words what the circuit breakers are open for, as in: the type "refund" and 12 keys (such as
// "ann" and "bob"). List must not be empty.
func (h Holds) Subject() string {
	if first := &h.List[0]; first.Kind != rheo.HoldType && first.Kind != rheo.HoldKey {
		return first.Subject()
	}
	var parts []string
	for _, kind := range []rheo.HoldKind{rheo.HoldType, rheo.HoldKey} {
		ofKind := slices.DeleteFunc(slices.Clone(h.List), func(one Hold) bool { return one.Kind != kind })
		if len(ofKind) == 1 {
			parts = append(parts, ofKind[0].Subject())
		} else if len(ofKind) > 1 {
			parts = append(parts, describeSeveral(ofKind))
		}
	}
	if h.More > 0 {
		parts = append(parts, fmt.Sprintf("at least %d more", h.More))
	}
	return strings.Join(parts, " and ")
}

// describeSeveral counts two or more holds of one kind, and names the oldest two.
func describeSeveral(holds []Hold) string {
	names := wording.QuoteKey(holds[0].Key+holds[0].Type) + " and " + wording.QuoteKey(holds[1].Key+holds[1].Type)
	if len(holds) > 2 {
		names = "such as " + names
	}
	return fmt.Sprintf("%d %ss (%s)", len(holds), holds[0].Kind, names)
}

// Since returns when the oldest hold began. List must not be empty.
func (h Holds) Since() time.Time {
	return slices.MinFunc(h.List, func(a, b Hold) int { return a.Since.Compare(b.Since) }).Since
}
