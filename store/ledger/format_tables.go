package ledger

// This file has the two dictionaries that keep an encoded ledger small. Many of its runs repeat a lease or a string
// such as a consumer's name. The encoding has each in full at its first use, and later only a number that refers back
// to it.
//
// The dictionaries are not stored: the encoder and the decoder each build them as they go. So the numbering is a part of the stored
// format (format.go), and only the way of looking up may change. TestEncodingIsPinned guards that.

// A lease has the fields that all runs of one fetch share.
type lease struct {
	claim    uint64
	expires  int64
	consumer string
}

// recentLeases has the leases that were last written in full. A run refers to one by its distance: 1 is the newest.
type recentLeases struct {
	ring     [leasesBack]lease
	added    int   // how many leases were ever added
	lastUsed lease // that of the last leased run; valid if added > 0
}

func (r *recentLeases) add(l lease) {
	r.ring[r.added%leasesBack] = l
	r.added++
}

func (r *recentLeases) maxDistance() int { return min(r.added, leasesBack) }

// atDistance returns a lease. The distance lies in 1..maxDistance.
func (r *recentLeases) atDistance(distance int) *lease { return &r.ring[(r.added-distance)%leasesBack] }

func (r *recentLeases) findDistance(l lease) (distance int, found bool) {
	for distance := 1; distance <= r.maxDistance(); distance++ {
		if *r.atDistance(distance) == l {
			return distance, true
		}
	}
	return 0, false
}

// use notes the lease of a run, which the next leased run can repeat with a flag.
func (r *recentLeases) use(l lease) { r.lastUsed = l }

func (r *recentLeases) isLastUsed(l lease) bool { return r.added > 0 && r.lastUsed == l }

// newestExpiry returns the expiry of the newest lease, or 0. The expiry of the next new lease is stored as a difference to it.
func (r *recentLeases) newestExpiry() int64 {
	if r.added == 0 {
		return 0
	}
	return r.atDistance(1).expires
}

// A stringTable numbers strings from 1 in the order of first use. The empty string is 0.
type stringTable struct {
	list    []string
	numbers map[string]int // the same as a map; nil up to scanStrings
}

// Up to scanStrings, a search needs no map. With one, a small ledger takes twice the allocations in BenchmarkEncode.
const scanStrings = 8

func (t *stringTable) findNumber(s string) (number int, found bool) {
	if s == "" {
		return 0, true
	}
	if t.numbers != nil {
		number, found = t.numbers[s]
		return number, found
	}
	for i, known := range t.list {
		if known == s {
			return i + 1, true
		}
	}
	return 0, false
}

// add gives the next number to a string that has none yet.
func (t *stringTable) add(s string) (number int) {
	t.list = append(t.list, s)
	number = len(t.list)
	switch {
	case t.numbers != nil:
		t.numbers[s] = number
	case len(t.list) > scanStrings:
		t.numbers = make(map[string]int)
		for i, known := range t.list {
			t.numbers[known] = i + 1
		}
	}
	return number
}
