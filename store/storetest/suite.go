// Package storetest is the conformance suite for [rheo.Store] implementations. [Run] checks the guarantees one by
// one, and [RunModel] makes random calls and compares their results with a model. Call both from your store's
// tests:
//
//	func TestConformance(t *testing.T) {
//		config := storetest.Config{Open: func(t *testing.T, clock storekit.Clock) rheo.Store {
//			return mystore.New(&mystore.Options{Clock: clock})
//		}}
//		storetest.Run(t, config)
//		storetest.RunModel(t, config)
//	}
//
// Most cases go through a [rheo.Client], as your users will. The suite calls the store directly only to act as a
// consumer, or to check something that the client does not expose.
//
// The suite never sleeps; it advances a fake [Clock] instead. A case is skipped only if the store lacks an optional
// feature, which the skip message names.
package storetest

// # Changing the source
//
// Most files list the cases for one topic, and allGroups collects them. Each case receives a subject, which is a fresh
// store with the helpers in steps.go and consume.go and the assertions in checks.go. A helper fails the test if its
// call fails, unless its name starts with "try". The sequential model is in model*.go, and the concurrent workload and
// its checker are in workload.go and history*.go.
//
// Cases run on every store, including third-party ones, so a case may check only what [rheo.Store] promises, and must
// list every optional feature that it needs. A case may also run among many waiting events (crowded.go), or without a
// [testing.T] ([RunCase]). The docs refer to cases by name, so search for a name before you change it.

import (
	"io"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Config tells the suite how to open your store.
type Config struct {
	// Open returns a new, empty store that uses the clock. If the store has an EnsureSchema(ctx) or Close() method,
	// the suite calls it. Use t.Cleanup for everything else.
	Open func(t *testing.T, clock storekit.Clock) rheo.Store
	// Reopen closes s and opens the same data again, like a new process. Stores with [store.Guarantees].Durable need
	// it.
	Reopen func(t *testing.T, s rheo.Store, clock storekit.Clock) rheo.Store
	// Join opens the same data a second time while s stays open, like a second process. Stores with
	// [store.Guarantees].Shared need it. Leave it nil if only one process can use the data.
	Join func(t *testing.T, s rheo.Store, clock storekit.Clock) rheo.Store
	// BeginTx starts a transaction in the database behind s. Stores with [store.Guarantees].Transactions need it.
	BeginTx func(t *testing.T, s rheo.Store) Transaction
	// RemoveRows deletes events directly from the database, bypassing s, as an impatient operator would. Leave it
	// nil if only the store can reach its data.
	RemoveRows func(t *testing.T, s rheo.Store, stream string, partition int, sequences []int64)
	// Empty removes all streams directly from the database and resets its counters, as a test's cleanup might.
	// Leave it nil if RemoveRows is nil.
	Empty func(t *testing.T, s rheo.Store)
	// BackUp takes a snapshot of the store's data. The returned function restores that snapshot and returns the
	// store to continue with, which should be s itself if the data can be replaced while s is open, as in a
	// failover. Leave BackUp nil if the data cannot be copied.
	BackUp func(t *testing.T, s rheo.Store, clock storekit.Clock) (restore func() rheo.Store)
	// OneWriter indicates that an open transaction blocks all other writers, as in SQLite.
	OneWriter bool
	// UnlimitedWaiting indicates that a partition keeps delivering when more than 10,000 of its events are waiting,
	// and that the store counts them by reason; see package waiting.
	UnlimitedWaiting bool
	// Groups restricts [Run] to the named groups of cases. Use it for a second run that differs only in the server
	// or in the connection. Default: all groups.
	Groups []string
	// Serial runs the cases one after the other. Set it if two stores cannot be open at the same time.
	Serial bool
	// Scale multiplies the number of events in large cases. Use less than 1 for a slow store. Default: 1.
	Scale float64
	// Timeout is the longest time that a case may take. Default: 2m.
	Timeout time.Duration
}

// Transaction is an open transaction in your database.
type Transaction struct {
	Tx               rheo.Tx
	Commit, Rollback func() error
}

// group is a named set of cases, not a consumer group.
type group struct {
	name  string
	cases []testCase
}

// A testCase checks one guarantee, on a store of its own.
type testCase struct {
	name  string
	needs []ability
	run   func(*subject)
	// isLarge marks a case that needs many calls or events at any Scale.
	isLarge bool
}

// ability is an optional feature of a store: an optional interface, a capability or a guarantee.
type ability struct {
	name string
	has  func(*subject) bool
}

var (
	atomicAppend  = ability{"atomic_append", func(s *subject) bool { return s.guarantees().AtomicAppend }}
	durable       = ability{"durable", func(s *subject) bool { return s.guarantees().Durable }}
	shared        = ability{"shared", func(s *subject) bool { return s.config.Join != nil || s.guarantees().Shared }}
	transactions  = ability{"transactions", func(s *subject) bool { return s.config.BeginTx != nil || s.guarantees().Transactions }}
	notifier      = ability{"store.Notifier", func(s *subject) bool { return hasInterface[store.Notifier](s.store) }}
	dueFinder     = ability{"store.DueFinder", func(s *subject) bool { return hasInterface[store.DueFinder](s.store) }}
	scheduler     = ability{"rheo.Scheduler", func(s *subject) bool { return hasInterface[rheo.Scheduler](s.store) }}
	removableRows = ability{"data that others can change", func(s *subject) bool { return s.config.RemoveRows != nil }}
	emptiable     = ability{"data that others can remove", func(s *subject) bool { return s.config.Empty != nil }}
	identities    = ability{"IDs of streams and groups", (*subject).hasIDs}
	reorderer     = ability{"rheo.Reorderer", func(s *subject) bool { return hasInterface[rheo.Reorderer](s.store) }}
	restorable    = ability{"data that can be restored", func(s *subject) bool { return s.config.BackUp != nil }}
	closer        = ability{"io.Closer", func(s *subject) bool { return hasInterface[io.Closer](s.store) }}
)

func hasInterface[T any](s rheo.Store) bool {
	_, ok := s.(T)
	return ok
}

// addNeed adds a required feature to each case, in place.
func addNeed(a ability, cases []testCase) []testCase {
	for i := range cases {
		cases[i].needs = append([]ability{a}, cases[i].needs...)
	}
	return cases
}

// Run checks every guarantee in subtests named group/case, and returns when they have all finished. With -short, it
// runs only a sample of the "crowded" group, which repeats other cases among many waiting events. If
// [Config].Scale is below 1, -short also leaves out the large cases that cannot be scaled down.
func Run(t *testing.T, c Config) {
	t.Helper()
	groups := allGroups()
	if len(c.Groups) > 0 {
		groups = slices.DeleteFunc(groups, func(g group) bool { return !slices.Contains(c.Groups, g.name) })
		if len(groups) < len(c.Groups) {
			t.Fatalf("Config.Groups has a name twice, or one that no group has: %q", c.Groups)
		}
	}
	for _, g := range groups {
		t.Run(g.name, func(t *testing.T) {
			for i, tc := range g.cases {
				isRepeat := g.name == "crowded" && i%crowdedSample != 0
				isTooLarge := tc.isLarge && c.Scale > 0 && c.Scale < 1
				if testing.Short() && (isRepeat || isTooLarge) {
					continue
				}
				t.Run(tc.name, func(t *testing.T) {
					if !c.Serial {
						t.Parallel()
					}
					s := openSubject(t, c)
					s.skipWithout(tc.needs)
					defer s.recoverPanic()
					tc.run(s)
				})
			}
		})
	}
}

// Cases returns the names of all cases, in the order in which [Run] starts them.
func Cases() []string {
	var names []string
	for _, g := range allGroups() {
		for _, tc := range g.cases {
			names = append(names, g.name+"/"+tc.name)
		}
	}
	return names
}

func allGroups() []group {
	groups := []group{
		{"log", logCases()},
		{"append", appendCases()},
		{"json", jsonCases()},
		{"query", queryCases()},
		{"paging", pagingCases()},
		{"index", indexCases()},
		{"groups", append(groupCases(), bystanderCases()...)},
		{"settings", settingsCases()},
		{"heartbeats", heartbeatCases()},
		{"leases", leaseCases()},
		{"sizes", sizeCases()},
		{"strikes", strikeCases()},
		{"fencing", fencingCases()},
		{"settle", settleCases()},
		{"frontier", frontierCases()},
		{"ordering", append(orderingCases(), lastEventCases()...)},
		{"keys", keyCases()},
		{"reordering", reorderingCases()},
		{"strict", strictCases()},
		{"fairness", fairnessCases()},
		{"waiting", waitingCases()},
		{"held", heldCases()},
		{"limits", limitCases()},
		{"replay", replayCases()},
		{"pause", pauseCases()},
		{"seek", seekCases()},
		{"deadletters", deadLetterCases()},
		{"redrive", append(redriveOrderCases(), redriveLockCases()...)},
		{"pending", pendingCases()},
		{"wait", groupWaitCases()},
		{"drain", drainCases()},
		{"trace", traceCases()},
		{"give-up", giveUpCases()},
		{"progress", progressCases()},
		{"missing", missingCases()},
		{"restore", restoreCases()},
		{"retention", retentionCases()},
		{"erase", eraseCases()},
		{"deletion", deletionCases()},
		{"schedule", append(scheduleCases(), scheduleScopeCases()...)},
		{"filters", filterCases()},
		{"skipped", skippedCases()},
		{"input", inputCases()},
		{"context", contextCases()},
		{"notify", notifyCases()},
		{"due", dueCases()},
		{"durability", append(durabilityCases(), durableScheduleCase(), durableWaitingCase())},
		{"sharing", append(sharingCases(), sharedScheduleCase())},
		{"transactions", slices.Concat(
			transactionCases(), committedEventCases(), scheduleTxCases(), lateCommitCases(), giveUpTxCases(), groupWaitTxCases(), strictTxCases(),
			transactionBatchCases(), transactionScopeCases(),
		)},
	}
	return append(groups, group{"crowded", crowdedCases(groups)})
}
