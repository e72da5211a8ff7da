package sqlitestore

import (
	"strconv"
	"strings"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file translates the conditions of a query to SQL, as far as that is safe. For example, payload.country = "DE"
// becomes "the payload contains DE or a backslash". That rules out most rows, and needs no JSON function.

// condition is the part of a query that SQLite checks. It may select too many events, because [storekit.QueryPlan.Match] checks
// each again, but never too few.
type condition struct {
	text strings.Builder // begins with " AND " if it is not empty
	args []any
}

func (c *condition) add(text string, args ...any) {
	c.text.WriteString(" AND ")
	c.text.WriteString(text)
	c.args = append(c.args, args...)
}

// newCondition translates the limits of the timestamp, and the predicates on columns that SQLite compares as Match does.
// Of the conditions on metadata and payload, it translates only what the text must contain. The rest is left to Match, because the JSON
// functions of SQLite turn large numbers into floats.
func newCondition(plan *storekit.QueryPlan) *condition {
	c := &condition{}
	if !plan.Since.IsZero() {
		c.add("timestamp >= ?", plan.Since.UnixMicro())
	}
	if !plan.Before.IsZero() {
		c.add("timestamp < ?", plan.Before.UnixMicro())
	}
	for i := range plan.Where {
		switch p := &plan.Where[i]; p.Field {
		case "id", "type", "key":
			c.addText(p)
		case "metadata", "payload":
			c.addContained(p)
		}
	}
	return c
}

// addText adds a predicate on a column of text. Such a column equals no value of another type.
func (c *condition) addText(p *store.Predicate) {
	var values []any
	for _, v := range p.Values {
		if s, ok := v.(string); ok {
			values = append(values, s)
		}
	}
	const maxValues = 10_000 // SQLite has a limit of 32,766 parameters
	switch {
	case p.Op == "exists":
		if p.Field != "id" {
			c.add(p.Field + " <> ''")
		}
	case p.Op == "=" || p.Op == "in":
		if len(values) <= maxValues {
			c.add(p.Field+" IN ("+listPlaceholders(len(values))+")", values...)
		}
	case len(values) > 0:
		c.add(p.Field+" "+p.Op+" ?", values...)
	}
}

// addContained adds that a text in JSON contains one of the wanted values. That is much faster than to parse it. If the text has a
// backslash, it may write the value in another way.
func (c *condition) addContained(p *store.Predicate) {
	if p.Op != "=" && p.Op != "in" {
		return
	}
	const maxValues = 10 // more would take as long as Match
	if len(p.Values) > maxValues {
		return
	}
	text := `(instr(` + p.Field + `, '\') > 0`
	values := make([]any, len(p.Values))
	for i, v := range p.Values {
		switch v := v.(type) {
		case string:
			values[i] = v
		case bool:
			values[i] = strconv.FormatBool(v)
		default: // a number can be written in several ways
			return
		}
	}
	text += strings.Repeat(" OR instr("+p.Field+", ?) > 0", len(values))
	c.add(text+")", values...)
}

// listPlaceholders returns n question marks with commas between them.
func listPlaceholders(n int) string {
	return strings.TrimSuffix(strings.Repeat("?, ", n), ", ")
}
