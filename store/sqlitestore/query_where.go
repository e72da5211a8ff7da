package sqlitestore

import (
	"strconv"
	"strings"

	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
)

// This file translates a query's conditions to SQL where that is safe. For example, payload.country = "DE" becomes "the
// payload contains DE or a backslash", which rules out most rows without a JSON function.

// condition is the part of a query that SQLite evaluates. It may select too many events, since
// [storequery.Page.Wants] rechecks each, but never too few.
type condition struct {
	text strings.Builder // starts with " AND " unless empty
	args []any
}

func (c *condition) add(text string, args ...any) {
	c.text.WriteString(" AND ")
	c.text.WriteString(text)
	c.args = append(c.args, args...)
}

// newCondition translates the time bounds, and the predicates on columns that SQLite compares the same way as Match.
// Predicates on metadata and payload become mere substring tests, because SQLite's JSON functions turn large numbers
// into floats.
func newCondition(plan *storequery.QueryPlan) *condition {
	c := &condition{}
	if !plan.Since.IsZero() {
		c.add("timestamp >= ?", plan.Since.UnixMicro())
	}
	if !plan.Before.IsZero() {
		c.add("timestamp < ?", plan.Before.UnixMicro())
	}
	predicates := plan.ListForDatabase()
	for i := range predicates {
		switch p := &predicates[i]; p.Field {
		case "id", "type", "key":
			c.addText(p)
		case "metadata", "payload":
			c.addContained(p)
		}
	}
	return c
}

// addText adds a predicate on a text column. It ignores non-string values, which can never match.
func (c *condition) addText(p *store.Predicate) {
	var values []any
	for _, v := range p.Values {
		if s, ok := v.(string); ok {
			values = append(values, s)
		}
	}
	const maxValues = 10_000 // SQLite allows at most 32,766 parameters
	switch {
	case p.Op == "exists":
		if p.Field != "id" {
			c.add(p.Field + " <> ''")
		}
	case p.Op == "=" || p.Op == "in":
		if len(values) <= maxValues && len(c.args) <= 2*maxValues {
			c.add(p.Field+" IN ("+listPlaceholders(len(values))+")", values...)
		}
	case len(values) > 0:
		c.add(p.Field+" "+p.Op+" ?", values...)
	}
}

// addContained requires the JSON text to contain one of the values, which is much faster than parsing it. Text with a
// backslash always passes, since an escape may spell a value differently.
func (c *condition) addContained(p *store.Predicate) {
	if p.Op != "=" && p.Op != "in" {
		return
	}
	const maxValues = 10 // with more, SQLite is no faster than Match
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

func listPlaceholders(n int) string {
	return strings.TrimSuffix(strings.Repeat("?, ", n), ", ")
}
