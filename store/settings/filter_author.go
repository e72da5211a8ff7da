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

// A filter that an operator sets is meant for all processes, whereas a filter that a program sets is meant only for
// that version of the program. The document therefore records the role of the client that set the filter.
//
// An earlier release that replaces the filter leaves this record unchanged. To detect that, the record includes a
// digest of the filter, and is ignored if the digest no longer matches.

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

func (g Group) filterRole() string {
	if g.filterAuthor.Role != "" && g.filterAuthor.Digest == digestFilter(&g.Filter) {
		return g.filterAuthor.Role
	}
	// Without a valid record, infer the role: an unpinned filter (filter.go) was set by a call with a revision, which
	// the command-line tool never passes.
	if g.hasLastChanged("Filter") && !g.isPinned() {
		return changes.Program
	}
	return ""
}

// roleAfter returns the role to record for the filter after a call that asked for wanted and resulted in the
// configuration next. Even if the filter is unchanged, an operator or a call with a higher revision takes it over by
// specifying the same filter. A program that merely restarts does not.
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

// digestFilter hashes a filter in a way that does not depend on how a database formats numbers. Digests are stored, so
// the result must never change.
func digestFilter(filter *rheo.Filter) string {
	where, _ := filter.Predicates() // the client has already validated the filter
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
