package memstore_test

import (
	"testing"

	"github.com/rheo-go/rheo/internal/tests/cutoff"
	"github.com/rheo-go/rheo/store/memstore"
)

// A stop is a call to the store. The test of kvstore stops between the steps of such a call, which are the same here.
func TestPairs(t *testing.T) {
	t.Parallel()
	cutter := new(cutoff.Cutter)
	config := cutoff.PairConfig{Stopper: cutter, Clock: new(cutoff.Clock)}
	s := memstore.New(&memstore.Options{Clock: config.Clock})
	config.First = cutoff.Peer{Store: s, Observer: cutoff.CallCounter{Cutter: cutter}}
	config.Second = cutoff.Peer{Store: s}
	cutoff.RunPairs(t, config)
}
