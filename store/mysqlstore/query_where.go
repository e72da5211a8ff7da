package mysqlstore

import (
	"fmt"
	"math"
	"strings"

	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
)

// This file translates a query's conditions to SQL. The SQL may select too much, since Go rechecks every event, but
// never too little. For example, payload.country = "DE" becomes "the payload contains DE or a backslash", which rules
// out most rows without a JSON function.
//
// Group filters use the same translation (groupStorage.Select), so selecting too little would make a group skip events
// permanently.

// translateOrder returns a query's ORDER BY list and the condition for events after the previous page. It avoids row
// comparisons such as (part, seq) > (1, 2), for which the server wouldn't use an index.
func translateOrder(r *store.QueryRequest) (order, following clause) {
	columns := "part ASC, seq ASC"
	condition := "part > $1 OR part = $1 AND seq > $2"
	if r.ByTime {
		columns = "ts ASC, " + columns
		condition = "ts > $3 OR ts = $3 AND (" + condition + ")"
	}
	if r.Descending {
		columns = strings.ReplaceAll(columns, "ASC", "DESC")
		condition = strings.ReplaceAll(condition, ">", "<")
	}
	if r.AfterSequence == 0 {
		condition = "TRUE"
	}
	return newClause(columns), newClause(condition, r.AfterPartition, r.AfterSequence, r.AfterTime.UnixMicro())
}

// maxMatchedKeys keeps a query within maxParameters. A query for more keys scans the log.
const maxMatchedKeys = 60_000

func translateQuery(plan *storequery.QueryPlan) list {
	where := []clause{matchSequences(plan), matchTime(plan)}
	for _, p := range plan.ListForDatabase() {
		if p.Op != "=" && p.Op != "in" {
			continue
		}
		switch p.Field {
		case "id", "type":
			where = append(where, matchText[string](p.Field, p.Values))
		case "key":
			if len(p.Values) <= maxMatchedKeys {
				where = append(where, matchText[private]("event_key", p.Values))
			}
		case "metadata", "payload":
			where = append(where, matchContained(p.Field, p.Values))
		}
	}
	return joinList(" AND ", where)
}

func matchSequences(plan *storequery.QueryPlan) clause {
	if plan.Within == nil {
		return newClause("part IN ($1) AND seq > $2 AND seq <= $3", commaList(plan.Partitions), plan.After, plan.Until)
	}
	ranges := make([]clause, len(plan.Partitions))
	for i, partition := range plan.Partitions {
		first, last := plan.Bounds(partition, math.MaxInt64)
		ranges[i] = newClause("part = $1 AND seq BETWEEN $2 AND $3", partition, first, last)
	}
	return newClause("($1)", joinList(" OR ", ranges))
}

func matchTime(plan *storequery.QueryPlan) clause {
	before := int64(math.MaxInt64)
	if !plan.Before.IsZero() {
		before = plan.Before.UnixMicro()
	}
	// A zero Since needs no special case, because no event is older than the zero time.
	return newClause("ts >= $1 AND ts < $2", plan.Since.UnixMicro(), before)
}

// matchText selects rows whose column equals one of the values. It ignores non-strings, which can never match.
func matchText[Text string | private](column string, values []any) clause {
	var texts []Text
	for _, value := range values {
		if text, ok := value.(string); ok {
			texts = append(texts, Text(text))
		}
	}
	if len(texts) == 0 {
		return newClause("FALSE")
	}
	return newClause(column+" IN ($1)", commaList(texts))
}

// matchContained selects rows whose JSON text contains one of the values, or a backslash, since an escape may spell a
// value differently. The server's JSON functions would miss events, because they round large numbers and give up on
// deeply nested documents.
func matchContained(column string, values []any) clause {
	const maxValues = 10
	if len(values) > maxValues {
		return newClause("TRUE")
	}
	contains := "LOCATE($1, " + column + ") > 0"
	either := []clause{newClause(contains, `\`)}
	for _, value := range values {
		switch value.(type) {
		case string, bool:
			either = append(either, newClause(contains, private(fmt.Sprint(value))))
		default: // a number can be written in several ways
			return newClause("TRUE")
		}
	}
	return newClause("($1)", joinList(" OR ", either))
}
