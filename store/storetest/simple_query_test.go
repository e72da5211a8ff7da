package storetest_test

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
)

func (b *simpleStore) Query(ctx context.Context, r store.QueryRequest) (events []rheo.Event, more bool, err error) {
	s, _, err := b.lock(ctx, r.Stream, "")
	if err != nil {
		return nil, false, err
	}
	defer b.mu.Unlock()
	where := b.changePredicates(r.Where)
	var found []rheo.Event
	for p := range s.log {
		for i := range s.log[p] {
			if e := &s.log[p][i]; e.Payload != nil && s.hasEvent(place{p, int64(i + 1)}) && storequery.Match(where, e) {
				found = append(found, b.copyEvent(e))
			}
		}
	}
	if r.ByTime {
		slices.SortStableFunc(found, func(x, y rheo.Event) int {
			if b.has("timestamps are sorted as text") {
				return strings.Compare(x.Timestamp.Format(time.RFC1123), y.Timestamp.Format(time.RFC1123))
			}
			return x.Timestamp.Compare(y.Timestamp)
		})
	}
	if r.Descending && !b.has("the order is always ascending") {
		slices.Reverse(found)
	}
	found = b.continueAfter(r, found)
	if len(found) > r.Limit && !b.has("the limit is ignored") {
		found, more = found[:r.Limit], true
	}
	if b.has("a page may be empty") && len(s.log[0]) > 500 && r.AfterSequence == 0 {
		return nil, true, nil
	}
	return found, more && !b.has("there is only one page"), nil
}

// continueAfter leaves out the events of the pages before.
func (b *simpleStore) continueAfter(r store.QueryRequest, found []rheo.Event) []rheo.Event {
	if r.AfterSequence == 0 {
		return found
	}
	last := slices.IndexFunc(found, func(e rheo.Event) bool {
		if b.has("a page continues after the timestamp") && r.ByTime {
			return e.Timestamp.Equal(r.AfterTime)
		}
		return e.Partition == r.AfterPartition && e.Sequence == r.AfterSequence
	})
	switch {
	case b.has("a page continues after the sequence"):
		return slices.DeleteFunc(found, func(e rheo.Event) bool { return e.Sequence <= r.AfterSequence })
	case b.has("a descending page repeats its last event") && r.Descending:
		return found[last:]
	}
	return found[last+1:]
}

// changePredicates returns the predicates, or what a bug makes of them.
func (b *simpleStore) changePredicates(where []store.Predicate) []store.Predicate {
	where = slices.Clone(where)
	if b.has("only the first condition counts") {
		where = where[:min(1, len(where))]
	}
	for i := range where {
		p := &where[i]
		p.Values = slices.Clone(p.Values)
		for j := range p.Values {
			b.changeValue(p, j)
		}
		b.changePredicate(p)
	}
	return where
}

func (b *simpleStore) changeValue(p *store.Predicate, i int) {
	number, isNumber := p.Values[i].(json.Number)
	text, isText := p.Values[i].(string)
	switch {
	case b.has("numbers are compared as floats") && isNumber:
		f, _ := number.Float64()
		raw, _ := json.Marshal(f)
		p.Values[i] = json.Number(raw)
	case b.has("numbers equal texts") && isNumber && p.Op == "=":
		p.Op, p.Values = "in", []any{number, number.String()}
	case b.has("null equals a missing field") && p.Values[i] == nil && p.Op == "=":
		p.Op, p.Values = "!=", []any{"a text that does not occur"}
	case b.has("quotes are doubled") && isText && p.Field == "key":
		p.Values[i] = strings.ReplaceAll(text, "'", "''")
	case b.has("fractions of a sequence are cut") && isNumber && p.Field == "sequence":
		p.Values[i] = json.Number(strings.Split(number.String(), ".")[0])
	}
}

func (b *simpleStore) changePredicate(p *store.Predicate) {
	operators := map[string][2]string{ // the field and the operator that becomes another one
		"Since does not include its time": {"timestamp", ">="}, "Before includes its time": {"timestamp", "<"},
		"the upper sequence is not included": {"sequence", "<="}, "greater or equal is greater": {"payload", ">="},
	}
	if c := operators[b.bug]; c[0] == p.Field && c[1] == p.Op {
		p.Op = map[string]string{">=": ">", "<": "<=", "<=": "<"}[p.Op]
	}
	switch {
	case b.has("the lower sequence is ignored") && p.Field == "sequence" && p.Op == ">",
		b.has("partitions are not selected") && p.Field == "partition",
		b.has("an empty list selects everything") && p.Op == "in" && len(p.Values) == 0:
		p.Field, p.Path, p.Op, p.Values = "id", nil, "exists", nil
	case b.has("!= needs the field") && p.Op == "!=" && p.Field == "payload":
		p.Op, p.Values = "exists", nil
	case b.has("names are split at dots") && len(p.Path) > 0:
		p.Path = strings.Split(strings.Join(p.Path, "."), ".")
		if p.Field == "metadata" {
			p.Path = p.Path[:1]
		}
	case b.has("metadata are looked up in the payload") && p.Field == "metadata":
		p.Field, p.Path = "payload", []string{"metadata", p.Path[0]}
	}
}
