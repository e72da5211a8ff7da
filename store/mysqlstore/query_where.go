package mysqlstore

import (
	"fmt"
	"math"
	"strings"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file translates the conditions of a query to SQL. The translation may select too much, because Go checks each
// event again, but never too little. For example, payload.country = "DE" becomes "the payload contains DE or a
// backslash". That rules out most rows, and needs no JSON function.
//
// The filters of groups use it, too (groupStorage.Select). If it selects too little, a group skips events for good.

// translateOrder returns the order of a query, and the condition for events that follow the page before. It does not compare rows, as in
// (part, seq) > (1, 2), because the server would use no index for that.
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

// translateQuery returns the part of a query that the server checks.
func translateQuery(plan *storekit.QueryPlan) list {
	where := []clause{matchSequences(plan), matchTime(plan)}
	for _, p := range plan.Where {
		if p.Op != "=" && p.Op != "in" {
			continue
		}
		switch p.Field {
		case "id", "type":
			where = append(where, matchText(p.Field, p.Values))
		case "key":
			where = append(where, matchText("event_key", p.Values))
		case "metadata", "payload":
			where = append(where, matchContained(p.Field, p.Values))
		}
	}
	return joinList(" AND ", where)
}

// matchSequences selects the partitions and sequences that a query reads.
func matchSequences(plan *storekit.QueryPlan) clause {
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

// matchTime selects the events with the timestamps that a query asks for.
func matchTime(plan *storekit.QueryPlan) clause {
	before := int64(math.MaxInt64)
	if !plan.Before.IsZero() {
		before = plan.Before.UnixMicro()
	}
	return newClause("ts >= $1 AND ts < $2", plan.Since.UnixMicro(), before) // no event is older than the zero time
}

// matchText selects rows whose column has one of the values. A text equals no value of another type.
func matchText(column string, values []any) clause {
	var texts []string
	for _, value := range values {
		if text, ok := value.(string); ok {
			texts = append(texts, text)
		}
	}
	if len(texts) == 0 {
		return newClause("FALSE")
	}
	return newClause(column+" IN ($1)", commaList(texts))
}

// matchContained selects rows whose JSON contains one of the values anywhere. If the JSON has a backslash, it may write the value in another
// way. The JSON functions of the server would lose events: they round large numbers, and give up on deep documents.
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
			either = append(either, newClause(contains, fmt.Sprint(value)))
		default: // a number can be written in several ways
			return newClause("TRUE")
		}
	}
	return newClause("($1)", joinList(" OR ", either))
}
