// Package casesample chooses the conformance cases that a store runs in CI. Most stores share the ledger engine, so a
// case about its rules proves little more on the fifth store than on the first. The memory and file stores run every
// case, and the others do in the long tier.
package casesample

import (
	"slices"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

// sharedTopics are about rules that the ledger engine or package rheo has, for which a store only loads and saves data.
var sharedTopics = []string{
	"leases", "strikes", "fencing", "frontier", "ordering", "keys", "reordering", "strict", "fairness", "held",
	"redrive", "wait", "drain", "trace", "progress", "skipped",
}

// Sample is a quarter of the suite's cases, and the first case of each topic. Call one of its methods from
// storetest.Config.Open.
type Sample struct {
	leftOut []string // as in the names of subtests: "topic/some_case"
}

// New takes a sample of storetest.Cases. Give each store another quarter, from 0 to 3, so that their samples complement
// each other.
func New(cases []string, quarter int) Sample {
	var sample Sample
	counts := make(map[string]int) // by topic
	for _, name := range cases {
		topic, _, _ := strings.Cut(name, "/")
		index := counts[topic]
		counts[topic]++
		if index > 0 && index%4 != quarter {
			sample.leftOut = append(sample.leftOut, strings.ReplaceAll(name, " ", "_"))
		}
	}
	return sample
}

// LimitLedger is for a store with a ledger. It limits the shared topics to the sample, and calls [Sample.LimitCrowded].
func (s Sample) LimitLedger(t *testing.T) {
	t.Helper()
	topic, _, _ := strings.Cut(s.findLeftOut(t), "/")
	if slices.Contains(sharedTopics, topic) {
		tier.Repetition(t)
	}
	s.LimitCrowded(t)
}

// LimitCrowded limits the cases that repeat others among many waiting events to the sample, and those about erasure.
// With -short, the suite takes a sample of them itself.
func (s Sample) LimitCrowded(t *testing.T) {
	t.Helper()
	name, isCrowded := strings.CutPrefix(s.findLeftOut(t), "crowded/")
	if isCrowded && !strings.HasPrefix(name, "erase") && !testing.Short() {
		tier.Repetition(t)
	}
}

// findLeftOut returns the name of the case that t runs if it isn't in the sample, and otherwise "".
func (s Sample) findLeftOut(t *testing.T) string {
	t.Helper()
	for _, name := range s.leftOut {
		if strings.HasSuffix(t.Name(), "/"+name) {
			return name
		}
	}
	return ""
}
