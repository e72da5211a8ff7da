package skipped

import (
	"slices"
	"strings"

	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/store"
)

// Most changes of a filter only add a new type, and end no period. To recognize them without reading the log, this file
// compares the filters for one type at a time. It may find a period that turns out to have no events, but misses none.

// findLossOfType returns the earliest change that may have lost events of the type that the period's end has brought
// back. If there is none, it returns the end.
func (p *Period) findLossOfType(name string) (begin int) {
	returned := restrictToType(&p.changes[p.end], name)
	now := restrictToType(&p.changes[len(p.changes)-1], name)
	var excluding []conditions
	for _, c := range p.listExcluding() {
		excluding = append(excluding, restrictToType(&c, name))
	}
	begin = p.end
	for i := p.end - 2; i >= 0; i-- {
		if returned.isWithinAny(excluding) || now.isWithinAny(excluding) {
			break
		}
		had := restrictToType(&p.changes[i], name)
		if !had.isWithinAny(excluding) {
			begin = i + 1
		}
		excluding = append(excluding, had)
	}
	return begin
}

// conditions is what a filter requires of the events of one type.
type conditions struct {
	selectsType bool
	where       []store.Predicate
}

func restrictToType(c *Change, name string) conditions {
	restricted := conditions{selectsType: true}
	for _, p := range c.Where {
		switch {
		case !namesTypes(&p):
			restricted.where = append(restricted.where, p)
		case !match.All([]store.Predicate{p}, &match.Event{Type: name}):
			return conditions{}
		}
	}
	return restricted
}

// isWithinAny reports whether c certainly selects nothing beyond one of the others.
func (c conditions) isWithinAny(others []conditions) bool {
	covers := func(other conditions) bool { return other.selectsType && match.Covers(other.where, c.where) }
	return !c.selectsType || slices.ContainsFunc(others, covers)
}

// namesTypes reports whether a predicate treats all types alike, apart from those that it lists.
func namesTypes(p *store.Predicate) bool {
	return p.Field == "type" && (p.Op == "=" || p.Op == "!=" || p.Op == "in")
}

func listNamedTypes(changes []Change) []string {
	var names []string
	for i := range changes {
		for _, p := range changes[i].Where {
			for _, value := range p.Values {
				if name, ok := value.(string); ok && namesTypes(&p) {
					names = append(names, name)
				}
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// chooseOtherType returns a name that stands for all the types that no filter names.
func chooseOtherType(named []string) string { return strings.Join(named, "") + "." }
