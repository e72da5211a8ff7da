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

// filterRole returns "" if the author of the filter is unknown.
func (g Group) filterRole() string {
	if g.filterAuthor.Role != "" && g.filterAuthor.Digest == digestFilter(&g.Filter) {
		return g.filterAuthor.Role
	}
	// Early releases stored no record, but the command-line tool never passes a revision.
	if g.hasLastChanged("Filter") && g.hasLastChanged("Revision") {
		return changes.Program
	}
	return ""
}

// authorAfter returns the author to record after a call that asked for wanted and resulted in the filter next. Even if
// the filter is unchanged, a call that applies its settings takes it over, so that the handlers get no type that only an
// operator had asked for. A program that merely restarts with the stored filter does not.
func (g Group) authorAfter(next *rheo.Filter, wanted *rheo.GroupConfig, caller string) filterAuthor {
	isChanged := !reflect.DeepEqual(*next, g.Filter)
	isRestart := wanted.Revision == 0 && caller != changes.Operator && isSameFilter(&wanted.Filter, &g.Filter)
	if isChanged || isApplicable(wanted.Revision, g.Revision) && !isRestart {
		return newFilterAuthor(caller, next)
	}
	return g.filterAuthor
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
