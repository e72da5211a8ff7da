package tier

import (
	"hash/crc32"
	"regexp"
	"strings"
	"testing"
)

// Topics returns the value for storetest.Config.Groups: nil for all groups or, under the race detector, only those that
// make concurrent calls.
func Topics() []string {
	if !Race {
		return nil
	}
	return []string{
		"append", "settings", "heartbeats", "fencing", "fairness", "held", "limits", "wait", "drain", "trace", "give-up", "progress",
		"deletion", "schedule", "context", "notify", "due", "sharing", "transactions",
	}
}

// ServerTopics is like [Topics], for a store on a database server. In the quick tier, the race detector gets only the
// groups that use the store's own goroutines and caches, and leaves those of the client to the embedded stores.
func ServerTopics() []string {
	if Race && testing.Short() {
		return []string{"append", "deletion", "context", "notify", "due", "sharing", "transactions"}
	}
	return Topics()
}

// sharedRuleCases matches the costly conformance cases whose rule exists only once, in the ledger engine or in package
// rheo. Other cases of their topics send the same statements.
var sharedRuleCases = regexp.MustCompile(`/(` + strings.Join([]string{
	`append/keys_belong_to_the_same_partitions`,
	`fairness/.*(leaves?_a_share|alternating_backlogs|do_not_overtake_a_redrive|even_after_a_redrive|do_not_hide_events)`,
	`fencing/.*_in_a_batch_do_not_affect_the_others`,
	`held/.*(leaves_a_share|1100_events)`,
	`keys/a_busy_key_does_not_hide`,
	`limits/.*(clock_was_set_back|share_its_turns)`,
	`redrive/random_redrives`,
	`strikes/thousands_of_leases`,
	`wait/Wait_finds_its_events_among_many`,
	`waiting/.*(clock_was_set_back|change_of_the_ordering)`,
}, "|") + `)`)

// SampleLedgerCases leaves some conformance cases to the long tier. Call it from Config.Open for a store with a ledger,
// unless it is the memory store or the file store, which run them all.
//
// It skips the large cases of rules that exist only once, and calls [SampleCrowdedCases].
func SampleLedgerCases(t *testing.T, storeName string) {
	t.Helper()
	if sharedRuleCases.MatchString(t.Name()) {
		Long(t)
	}
	SampleCrowdedCases(t, storeName)
}

// SampleCrowdedCases leaves most of the "crowded" conformance cases, which repeat others among many waiting events, to the
// long tier. The store runs those about erasure, and a third of the rest that depends on its name.
func SampleCrowdedCases(t *testing.T, storeName string) {
	t.Helper()
	_, name, isCrowded := strings.Cut(t.Name(), "/crowded/")
	if !isCrowded || testing.Short() { // with -short, the suite takes a sample itself
		return
	}
	if !strings.HasPrefix(name, "erase") && crc32.ChecksumIEEE([]byte(storeName+name))%3 != 0 {
		Long(t)
	}
}
