package ledger

// This file has the two dictionaries that keep an encoded ledger small. Many runs repeat the same lease or string, such
// as a consumer's name, so the encoding spells out each value once and then refers back to it by number.
//
// The dictionaries aren't stored; the encoder and the decoder both build them as they go. The numbering is therefore
// part of the stored format (format.go), and you may change only how entries are looked up. TestEncodingIsPinned guards
// this.

// A lease holds the fields that all the runs of one fetch share.
type lease struct {
	claim    uint64
	expires  int64
	consumer string
}

// recentLeases holds the leases that were most recently written in full. Runs refer to them by distance, where 1 is the
// newest.
type recentLeases struct {
	ring     [leasesBack]lease
	added    int   // the total number of leases added
	lastUsed lease // the lease of the previous leased run; valid if added > 0
}

func (r *recentLeases) add(l lease) {
	r.ring[r.added%leasesBack] = l
	r.added++
}

func (r *recentLeases) maxDistance() int { return min(r.added, leasesBack) }

// atDistance requires a distance in 1..maxDistance.
func (r *recentLeases) atDistance(distance int) *lease { return &r.ring[(r.added-distance)%leasesBack] }

func (r *recentLeases) findDistance(l lease) (distance int, found bool) {
	for distance := 1; distance <= r.maxDistance(); distance++ {
		if *r.atDistance(distance) == l {
			return distance, true
		}
	}
	return 0, false
}

// use records a run's lease, so that the next leased run can repeat it with flagSameLease.
func (r *recentLeases) use(l lease) { r.lastUsed = l }

func (r *recentLeases) isLastUsed(l lease) bool { return r.added > 0 && r.lastUsed == l }

// newestExpiry returns the base for the next new lease's expiry delta, which is 0 for the first lease.
func (r *recentLeases) newestExpiry() int64 {
	if r.added == 0 {
		return 0
	}
	return r.atDistance(1).expires
}

// A stringTable numbers strings from 1 in the order of first use. The empty string is 0.
type stringTable struct {
	list    []string
	numbers map[string]int // an index of list; nil until there are more than scanStrings strings
}

// scanStrings is the largest table that is searched linearly. Building a map would double the allocations for a small
// ledger in BenchmarkEncode.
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

// add assigns the next number to a string that isn't in the table yet.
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
