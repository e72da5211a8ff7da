package records

import (
	"fmt"
	"iter"
	"slices"
	"strings"
)

// MatchName returns the name that a flag refers to, among the names of a table's columns or an object's fields. An exact
// match wins, and otherwise letter case is ignored, so that --key customer finds CUSTOMER. MatchName returns "" if no
// name matches, and an error if several match equally well.
func MatchName(wanted string, names iter.Seq[string]) (string, error) {
	var similar []string
	for name := range names {
		if name == wanted {
			return name, nil
		}
		if strings.EqualFold(name, wanted) {
			similar = append(similar, name)
		}
	}
	switch len(similar) {
	case 0:
		return "", nil
	case 1:
		return similar[0], nil
	}
	slices.Sort(similar)
	return "", fmt.Errorf("%q could mean %q or %q; write the name with the same capitals as in the input", wanted, similar[0], similar[1])
}
