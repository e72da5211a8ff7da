package search

import (
	"encoding/json"
	"math"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/internal/search/marks"
	"github.com/rheo-go/rheo/store"
)

// These functions work out which parts of the log a search has to read. The bounds may be too wide, because every
// condition is checked again later.

// IsNeeded reports whether a query needs a stepwise search, because the store might have to read many more events than
// it returns.
func IsNeeded(r *store.QueryRequest) bool {
	if slices.ContainsFunc(r.Where, func(p store.Predicate) bool { return p.Field == "id" && (p.Op == "=" || p.Op == "in") }) {
		return false
	}
	if isOneStep(r) {
		return false
	}
	return r.ByTime || slices.ContainsFunc(r.Where, func(p store.Predicate) bool {
		return p.Field != "partition" && (p.Field != "sequence" || p.Op == "in")
	})
}

// isOneStep reports whether a query covers such a short range of a single partition that a search would only add round
// trips.
func isOneStep(r *store.QueryRequest) bool {
	most := int64(marks.FirstStep)
	if r.ByTime || selectTimes(r.Where) != marks.AllTimes {
		most = firstBudget
	}
	sequences := selectSequences(r.Where)
	return sequences.To-sequences.From <= most &&
		slices.ContainsFunc(r.Where, func(p store.Predicate) bool { return p.Field == "partition" && p.Op == "=" })
}

func selectTimes(where []store.Predicate) marks.Times {
	times := marks.AllTimes
	for _, p := range where {
		if p.Field != "timestamp" {
			continue
		}
		values := make([]int64, len(p.Values))
		for i, value := range p.Values {
			t := value.(time.Time)
			if p.Op == "<" {
				t = t.Add(-time.Nanosecond)
			}
			values[i] = t.UnixMicro()
		}
		oldest, newest := selectNumbers(p.Op, values)
		times = times.Intersect(marks.Times{Oldest: oldest, Newest: newest})
	}
	return times
}

// selectNumbers returns an inclusive range that contains every number that satisfies the condition, and possibly
// others.
func selectNumbers(op string, values []int64) (low, high int64) {
	switch {
	case len(values) == 0:
	case op == "=" || op == "in":
		return slices.Min(values), slices.Max(values)
	case op == ">" || op == ">=":
		return values[0], math.MaxInt64
	case op == "<" || op == "<=":
		return math.MinInt64, values[0]
	}
	return math.MinInt64, math.MaxInt64
}

func selectSequences(where []store.Predicate) store.Range {
	all := store.Range{From: 1, To: math.MaxInt64}
	for _, p := range where {
		if p.Field != "sequence" {
			continue
		}
		var values []int64
		for _, value := range p.Values {
			number, _ := value.(json.Number)
			if n, err := number.Int64(); err == nil {
				values = append(values, n)
			}
		}
		if len(values) == len(p.Values) {
			low, high := selectNumbers(p.Op, values)
			all = store.Range{From: max(all.From, low), To: min(all.To, high)}
		}
	}
	all.To = max(all.To, 0)
	return all
}

// SelectBlocks returns the part of each partition that may contain results for the query.
func SelectBlocks(r *store.QueryRequest, partitions int) (blocks []store.Block) {
	sequences := selectSequences(r.Where)
	onPartition := slices.DeleteFunc(slices.Clone(r.Where), func(p store.Predicate) bool { return p.Field != "partition" })
	continues := r.AfterSequence > 0 && !r.ByTime
	for partition := range partitions {
		b := store.Block{Partition: partition, First: sequences.From, Last: sequences.To}
		switch {
		case !match.All(onPartition, &match.Event{Partition: partition}):
			continue
		case !continues:
		case partition == r.AfterPartition && r.Descending:
			b.Last = min(b.Last, r.AfterSequence)
		case partition == r.AfterPartition:
			b.First = max(b.First, r.AfterSequence)
		case (partition > r.AfterPartition) == r.Descending:
			continue
		}
		blocks = append(blocks, b)
	}
	return blocks
}
