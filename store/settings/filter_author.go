package settings

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"reflect"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/match"
)

// A filter that an operator has set is meant for all processes. One that a program has set is meant only for that
// version of the program. So the document records the role of the client that has set the filter.
//
// A process that does not know this record keeps it when it replaces the filter. So the record has a digest of its
// filter, and does not count for another one.

type filterAuthor struct {
	Role   string `json:"role"` // changes.Program or changes.Operator
	Digest string `json:"digest"`
}

func newFilterAuthor(role string, filter *rheo.Filter) filterAuthor {
	if role == "" {
		return filterAuthor{}
	}
	return filterAuthor{Role: role, Digest: digestFilter(filter)}
}

// filterRole returns who has set the filter, or "" if that is not known.
func (g Group) filterRole() string {
	if g.filterAuthor.Role != "" && g.filterAuthor.Digest == digestFilter(&g.Filter) {
		return g.filterAuthor.Role
	}
	if g.hasLastChanged("Filter") && !g.isPinned() { // that call had a revision, which the command line never passes
		return changes.Program
	}
	return ""
}

// roleAfter returns who has set the filter after a caller has asked for wanted, and changed the configuration to next.
// An operator or a higher revision can take over the stored filter by naming it. A program that restarts does not.
func (g Group) roleAfter(next, wanted *rheo.GroupConfig, caller string) string {
	isChanged := !reflect.DeepEqual(next.Filter, g.Filter)
	mayTakeOver := caller == changes.Operator || next.Revision > g.Revision
	if isChanged || mayTakeOver && hasFilter(wanted) && isSameFilter(&next.Filter, &wanted.Filter) {
		return caller
	}
	return g.filterRole()
}

func isSameFilter(a, b *rheo.Filter) bool {
	first, firstErr := a.Predicates()
	second, secondErr := b.Predicates()
	return firstErr == nil && secondErr == nil && match.Same(first, second)
}

// digestFilter is stored, so its result must never change. It does not depend on how a database writes a number.
func digestFilter(filter *rheo.Filter) string {
	where, _ := filter.Predicates() // the client has checked it
	hash := fnv.New64a()
	for _, p := range where {
		fmt.Fprintf(hash, "\n%s %q %s", p.Field, p.Path, p.Op)
		for _, value := range p.Values {
			switch value := value.(type) {
			case json.Number:
				number, _ := value.Float64()
				fmt.Fprintf(hash, " %g", number)
			case time.Time:
				fmt.Fprintf(hash, " %d", value.UnixMicro())
			default:
				fmt.Fprintf(hash, " %#v", value)
			}
		}
	}
	return strconv.FormatUint(hash.Sum64(), 36)
}
