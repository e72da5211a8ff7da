package costtest

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(testservers.Main(m)) }

var sizesFlag = flag.String("sizes", "", "the sizes to begin with, and the only ones that grow, as in 'events=500000,dead letters=10000'")

// The stores run one after the other, because all of them have the same heap.
func TestCostsStayFlat(t *testing.T) {
	program := buildProgram(t)
	for _, store := range slices.Sorted(maps.Keys(databases)) {
		t.Run(store, func(t *testing.T) {
			if store == "postgresql" {
				t.Run("states", checkGroupStates)
			}
			t.Run("scattered failures", func(t *testing.T) {
				checkScatteredFailures(t, newShop(t, store, program, map[size]int{partitions: 1, streams: 1, groups: 1, events: 2}))
			})
			if store == "postgresql" || store == "mysql" || store == "sqlite" {
				t.Run("jobs", func(t *testing.T) {
					if store == "mysql" {
						tier.Long(t)
					}
					checkJobs(t, newShop(t, store, program, map[size]int{partitions: 1, streams: 1, groups: 1}))
				})
			}
			t.Run("sizes", func(t *testing.T) {
				if (store == "mysql" || store == "mongodb") && *sizesFlag == "" {
					tier.Long(t)
				}
				checkStore(t, store, program)
			})
		})
	}
}

func checkStore(t *testing.T, store, program string) {
	t.Helper()
	listed := readListedCosts(t)
	small, growing := chooseSizes(t)
	s := newShop(t, store, program, small)
	first := comparison{}.measureAll(s)
	latest := first
	for _, what := range growing {
		c := comparison{listed: listed, grown: what, added: 9 * small[what], before: latest}
		switch what {
		case groups, streams: // they make most calls more expensive, which would hide the growth with later sizes
			s.resize(what, 10*small[what])
			c.measureAll(s)
			s.resize(what, small[what])
		case partitions: // they cannot be added to a stream
			large := maps.Clone(small)
			large[what] *= 10
			c.before = first
			c.measureAll(newShop(t, store, program, large))
		default:
			s.resize(what, 10*small[what])
			latest = c.measureAll(s)
		}
	}
}

// chooseSizes returns the sizes that a shop begins with, and those that grow, in their order.
func chooseSizes(t *testing.T) (small map[size]int, growing []size) {
	t.Helper()
	small = maps.Clone(defaultSizes)
	if *sizesFlag == "" {
		return small, allSizes
	}
	given := make(map[size]bool)
	for pair := range strings.SplitSeq(*sizesFlag, ",") {
		name, number, _ := strings.Cut(pair, "=")
		what := size(name)
		n, err := strconv.Atoi(number)
		if err != nil || !slices.Contains(allSizes, what) || n < defaultSizes[what] {
			t.Fatalf("-sizes has %q; each size must be one of these, and at least as large: %v", pair, defaultSizes)
		}
		small[what] = n
		given[what] = true
	}
	return small, slices.DeleteFunc(slices.Clone(allSizes), func(what size) bool { return !given[what] })
}

// comparison compares the costs in a shop with what they were before one size has grown. The zero value only measures.
type comparison struct {
	listed listedCosts
	grown  size
	added  int
	before map[string]cost // by the name of the call
}

// measureAll returns the costs by the name of the call.
func (c comparison) measureAll(s *shop) map[string]cost {
	s.t.Helper()
	s.analyze()
	costs := make(map[string]cost)
	slack := chooseSlack(c.added)
	slack.rows += s.extraRows
	measure := func(name string, slack cost, once func() cost) {
		if c.needsMeasuring(name, s.storeName) {
			costs[name] = c.measureCall(s, name, slack, once)
		}
	}
	calls := libraryCalls()
	switch {
	case tier.IsLong() || *sizesFlag != "":
		calls = allCalls()
	case s.storeName == "sqlite":
		calls = append(calls, pages()...)
	}
	for _, call := range calls {
		measure(call.name, slack, func() cost { return call.measure(s) })
	}
	check(s.t, s.billing.Seek(s.t.Context(), rheo.End))
	receiver := rheo.NewReceiver(s.billing, nil)
	s.measureReceive(receiver, false) // it starts the receiver
	s.awaitFirstTrim()
	measure(receiveAndSettle, slack, func() cost { return s.measureReceive(receiver, false) })
	if s.inTx != nil {
		measure(ackTx, slack, func() cost { return s.measureReceive(receiver, true) })
	}
	check(s.t, receiver.Close())

	stop := s.startConsumers()
	defer stop()
	measure(idleSecond, idleSlack, s.measureIdleSecond) // first, so that the work of their start does not count for the event
	measure(oneEvent, slack, s.measureOneEvent)
	return costs
}

// needsMeasuring saves the time for calls that may grow in every way. Later sizes then have no cost to compare with, either.
func (c comparison) needsMeasuring(name, store string) bool {
	if c.before == nil || tier.IsLong() || *sizesFlag != "" {
		return true
	}
	_, isKnown := c.before[name]
	return isKnown && c.listed.findAllowed(name, store, c.grown) < growsInTrips
}

// maxTries is how often the test measures a call before it believes that the cost has grown.
const maxTries = 6

// measureCall fails the test if the cost has grown more than the list allows.
func (c comparison) measureCall(s *shop, name string, slack cost, measure func() cost) cost {
	s.t.Helper()
	after := measure()
	isGiven := *sizesFlag != ""
	if c.before == nil || isGiven {
		after = after.least(measure()) // the first call has filled the caches, and made the time marks
	}
	if c.before == nil {
		return after
	}
	before := c.before[name]
	allowed := c.listed.findAllowed(name, s.storeName, c.grown)
	for try := 1; try < maxTries && findGrowth(before, after, slack) > allowed; try++ {
		after = after.least(measure())
	}
	report := fmt.Sprintf("%s, with ten times the %s: from %v to %v", name, c.grown, before, after)
	switch found := findGrowth(before, after, slack); {
	case found > allowed:
		s.t.Errorf("%s; make it flat, or give the reason in docs/costs.md", report)
	case found != staysFlat:
		s.t.Log(report + " (listed)")
	case isGiven:
		s.t.Log(report)
	}
	return after
}
