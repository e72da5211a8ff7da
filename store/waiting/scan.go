package waiting

import "slices"

// Source.Lanes is a top-N-per-group query, which some databases can run only as a slow subquery per lane. ScanLanes
// therefore first tries one plain query for 150 lanes at once.
//
// For example, to get 2 rows from each of the lanes 3, 5 and 8, it asks for 6 rows. If they come from the lanes 3, 5,
// 5, 5, 5, 5, then lane 5 has used up the limit, and only lane 8 needs the slow query. TestScanLanes checks that the
// result always matches Source.Lanes.

// ScanLanes implements [Source.Lanes] for a database in which a per-lane limit is expensive, using two queries that
// you provide. The scan query receives up to 150 lanes and returns their first rows by Lane, Rank and To, under one
// overall limit. That is usually enough, because most lanes are short or empty. If a long lane exhausts the limit,
// ScanLanes reads the remaining lanes with the slower each query, which applies the limit per lane.
func ScanLanes(lanes []int64, limit int, scan, each func(lanes []int64, limit int) ([]Row, error)) (all []Row, err error) {
	// With 200 or more values in an IN list, MySQL plans from statistics instead of index dives
	// (eq_range_index_dive_limit).
	const lanesAtOnce = 150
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

// findCutOffLanes returns the lanes for which a scan may have returned too few rows because it hit its overall limit.
// Both lanes and rows are ascending, so the result is a suffix of lanes.
func findCutOffLanes(lanes []int64, limit int, rows []Row) []int64 {
	if len(rows) != len(lanes)*limit { // the scan didn't hit its limit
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
