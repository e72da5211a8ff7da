package waiting

import "slices"

// Source.Lanes wants the first rows of each of many lanes: a top-N-per-group query. Some databases can do that only
// with a subquery for each lane, which is slow. ScanLanes first tries one plain query for 150 lanes together.
//
// For example, it wants 2 rows of each of the lanes 3, 5 and 8, and so asks for 6 rows. If it gets the lanes 3, 5, 5,
// 5, 5, 5, then lane 5 has used up the limit and cut off lane 8. Only that lane needs the slow query.
//
// Whatever the queries return, the result must be that of Source.Lanes. TestScanLanes compares them.

// ScanLanes implements [Source.Lanes] for a database in which a per-lane limit is expensive, using two queries that
// you provide. The scan query receives up to 150 lanes and returns their first rows by Lane, Rank and To, under one
// overall limit. That is usually enough, because most lanes are short or empty. If a long lane exhausts the limit,
// ScanLanes reads the remaining lanes with the slower each query, which applies the limit per lane.
func ScanLanes(lanes []int64, limit int, scan, each func(lanes []int64, limit int) ([]Row, error)) (all []Row, err error) {
	const lanesAtOnce = 150 // from 200 values in an IN list on, MySQL plans by statistics in place of index dives (eq_range_index_dive_limit)
	for some := range slices.Chunk(lanes, lanesAtOnce) {
		rows, err := scan(some, len(some)*limit)
		if err != nil {
			return nil, err
		}
		cutOff := findCutOffLanes(some, limit, rows)
		counts := make(map[int64]int)
		for _, r := range rows {
			counts[r.Lane]++
			isCutOff := len(cutOff) > 0 && r.Lane >= cutOff[0]
			if counts[r.Lane] <= limit && !isCutOff {
				all = append(all, r)
			}
		}
		if len(cutOff) == 0 {
			continue
		}
		rows, err = each(cutOff, limit)
		if err != nil {
			return nil, err
		}
		all = append(all, rows...)
	}
	return all, nil
}

// findCutOffLanes returns the lanes of which a scan may have returned too few rows, because it has reached its limit. They are the last of
// the lanes, which are ascending, as the rows are.
func findCutOffLanes(lanes []int64, limit int, rows []Row) []int64 {
	if len(rows) != len(lanes)*limit { // the scan has returned all rows that there are
		return nil
	}
	lastLane := rows[len(rows)-1].Lane
	i, _ := slices.BinarySearch(lanes, lastLane)
	hasEnoughOfLastLane := rows[len(rows)-limit].Lane == lastLane
	if hasEnoughOfLastLane {
		return lanes[i+1:]
	}
	return lanes[i:]
}
