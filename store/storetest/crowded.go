package storetest

import (
	"slices"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storekit"
)

// When many events in a partition are waiting, a store moves them into a different structure, such as separate rows.
// Every feature must also work in that state, so the "crowded" cases rerun other cases on a [crowdedStore], which adds
// a hidden "crowd" of delayed events. For example, "seek/all leases end" becomes "crowded/seek - all leases end".

// With -short, only one in every crowdedSample crowded cases runs.
const crowdedSample = 8

// crowdedGroups names the groups of cases that are rerun.
var crowdedGroups = []string{"replay", "seek", "deadletters", "pending", "give-up", "progress", "missing", "restore", "retention", "erase", "transactions"}

// neverCrowded lists cases that gain nothing from a second run, because they use no consumer group, or because they are
// slow and already have many events of their own.
var neverCrowded = []string{
	"replay - any number of separate events is replayed, in steps",
	"replay - an event that is acknowledged during the replay comes once more",
	"replay - an empty filter is refused",
	"pending - thousands of events can be given up and discarded at once",
	"pending - a repair of a key's first event frees the many behind it",
	"pending - a loop over pending events reaches all of them",
	"deadletters - all dead letters are found page by page",
	"deadletters - a loop over dead letters can end early",
	"progress - the next event of the key waits for the last step",
	"missing - created again in an emptied database: readers end",
	"missing - created again in an emptied database: each call finds the new stream",
	"retention - Trim removes no more events than its limit",
	"retention - the ID of a removed event can be used again",
	"retention - a timestamp in the future does not stop MaxAge",
	"retention - a warning says that Tail has missed events",
	"retention - retention passes an event that waits", // the crowd would be the oldest unfinished events
	"retention - a kept event that waits lasts over a restart",
	"retention - a kept event that waits keeps the order of its key",
	"retention - the copy of each event that waits goes when it is finished",
	"retention - the copy of an event that waits goes also behind many dead letters",
	"retention - each group keeps its many retries in each partition",
	"erase - an erased ID stores nothing when it is appended again",
	"erase - erased IDs can be listed",
	"erase - Erase reaches the end of a long range",
	"transactions - events of a transaction are in the index by key",
	"transactions - an append comes after the transactions that have committed",
	"transactions - a committed event keeps its ID",
	"transactions - with StrictOrder a failure in a transaction blocks its key",
	"transactions - with StrictOrder a failure in a transaction blocks its partition",
	"transactions - retention counts a committed event at once",
	"transactions - a committed event makes its groups due",
	"transactions - a committed event is not scheduled, and precedes those that are",
	"transactions - a query finds committed events behind many that don't match",
	"transactions - a backlog of transactions comes in order",
	"transactions - a refused append does not spoil the transaction",
	"transactions - a transaction works only with its own kind of store",
	"transactions - no event of a transaction is dropped without an error or a warning",
	"transactions - a commit acknowledges only its own events",
	"transactions - a committed ID is a duplicate only in its own partition and stream",
	"transactions - committed events outlast the deletion of another stream",
	"transactions - an append comes after a backlog of large committed events",
	"transactions - an event is scheduled if the transaction commits",
	"transactions - a scheduled event is cancelled if the transaction commits",
	"transactions - an open transaction holds up only the scheduled events that it has changed",
	"transactions - a transaction leaves the events of a batch that others have taken over",
	"transactions - a transaction refuses the events of a batch that another has acknowledged",
	"transactions - a batch that fails comes again without what a transaction has acknowledged",
	"transactions - a transaction waits for the earlier event in each partition of a batch",
	"transactions - a replay reopens what a transaction has acknowledged in each partition",
	"transactions - committed events keep their order in each partition",
}

// alsoCrowded lists individual cases outside crowdedGroups that are rerun too. Most "schedule" cases are left out
// because they use no consumer group.
var alsoCrowded = []string{
	"limits - the pause of a key can be seen, ended and erased",
	"limits - the events of one key can be retried and given up",
	"wait - Wait passes over other events that fail",
	"wait - Wait waits again after a replay, a redrive or a seek",
	"schedule - a scheduled event is appended once, and never early",
	"schedule - a scheduled event waits behind an earlier event of its key",
}

func crowdedCases(groups []group) (cases []testCase) {
	for _, g := range groups {
		for _, tc := range g.cases {
			name := g.name + " - " + tc.name
			isSelected := slices.Contains(crowdedGroups, g.name) || slices.Contains(alsoCrowded, name)
			if !isSelected || slices.Contains(neverCrowded, name) {
				continue
			}
			cases = append(cases, testCase{name: name, isLarge: tc.isLarge, run: func(s *subject) { runCrowded(s, tc) }})
		}
	}
	return cases
}

// runCrowded passes instead of skipping if the store lacks a feature, because the original case already reports the
// skip.
func runCrowded(s *subject, tc testCase) {
	if slices.ContainsFunc(tc.needs, func(a ability) bool { return !a.has(s) }) {
		s.Logf("the case does not apply to this store")
		return
	}
	s.config = crowdedConfig(s.config)
	s.useStore(addCrowd(s.store))
	tc.run(s)
}

// crowdedConfig adapts the callbacks in c so that they accept and return a crowdedStore.
//
//nolint:thelper // in RunCase, t is nil
func crowdedConfig(c Config) Config {
	crowded := c
	if c.Reopen != nil {
		crowded.Reopen = func(t *testing.T, s rheo.Store, clock storekit.Clock) rheo.Store {
			return addCrowd(c.Reopen(t, withoutCrowd(s), clock))
		}
	}
	if c.Join != nil {
		crowded.Join = func(t *testing.T, s rheo.Store, clock storekit.Clock) rheo.Store {
			return addCrowd(c.Join(t, withoutCrowd(s), clock))
		}
	}
	crowded.BeginTx = func(t *testing.T, s rheo.Store) Transaction {
		tx := c.BeginTx(t, withoutCrowd(s))
		tx.Tx = crowdedTx{tx.Tx}
		return tx
	}
	crowded.RemoveRows = func(t *testing.T, s rheo.Store, stream string, partition int, sequences []int64) {
		c.RemoveRows(t, withoutCrowd(s), stream, partition, shiftAll(sequences))
	}
	crowded.BackUp = func(t *testing.T, s rheo.Store, clock storekit.Clock) func() rheo.Store {
		restore := c.BackUp(t, withoutCrowd(s), clock)
		return func() rheo.Store {
			if restored := restore(); restored != withoutCrowd(s) {
				return addCrowd(restored)
			}
			return s
		}
	}
	return crowded
}
