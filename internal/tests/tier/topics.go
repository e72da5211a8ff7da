package tier

import "testing"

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
