package delivery

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file gets the event keys that a fetch needs if the group orders the events of each key (OrderingKey) or caps those in flight (MaxPerKey).
// A key is busy if that rule allows no further lease, and otherwise free.
//
// A claim must know the key of each unfinished event. The ledger has no keys. So the process caches them
// (key_cache.go), and reads those that it lacks from the log. For new events there are two ways:
//
//	keys first    read their keys, lease those whose key is free, read the events
//	lease first   lease them, read the events, release those whose key turns out to be busy (Options.LateKeys)
//
// After a failover of the database, a sequence may belong to another event, and its cached key would break the order. So a change must keep each check:
// learnKeys checks the cache before the claim, and confirmKeys compares it with the leased events afterwards. TestManyKeysAreCheckedAfterAFailover and
// TestKeysChangeDuringAFetch try them. Keys that are reused from an earlier step (f.keysRead) skip learnKeys.
// lookahead.go keeps them, and has a third check for them.

// partitionKeys has the key cache that the fetches of a process share in one partition.
type partitionKeys struct {
	keys atomic.Pointer[keyCache] // or nil
}

// followWrite keeps the key cache valid across a write of this process.
func (p *partitionKeys) followWrite(c *Change) {
	keys := p.keys.Load()
	if keys != nil {
		keys.followVersion(c.Version, c.NewVersion)
	}
}

// claimKeys has the keys on which a claim relies.
type claimKeys struct {
	keys *keyCache // nil unless the group needs keys
}

// assignKeys gives each claim its keys: those of an earlier step if they suffice, and otherwise current ones.
func (f *fetch) assignKeys(ctx context.Context, reader Reader, plan *storekit.Fetch, claims []claim) error {
	if !f.keysRead.coversClaims(plan, claims) {
		return f.learnKeys(ctx, reader, plan, claims)
	}
	for i := range claims {
		c := &claims[i]
		c.keys = f.keysRead.reuseFor(c)
	}
	return nil
}

// leasesBeforeKeys reports whether the fetch takes the way "lease first". It saves a round trip
// (TestSimulatedFleet/late_keys), unless the fetch must read the keys of other processes' leases anyway.
func (f *fetch) leasesBeforeKeys() bool { return f.options.LateKeys && !f.isShared() }

// learnKeys gives each claim a cache with all keys that it needs. It reads for all partitions at once, because other processes may wait for
// the fetch's locks. The same read checks the caches that may be wrong. If one is, learnKeys drops it and begins again.
func (f *fetch) learnKeys(ctx context.Context, reader Reader, plan *storekit.Fetch, claims []claim) error {
	toCheck := f.assignKeyCaches(claims)
	ranges := listKeysToRead(plan, claims, toCheck)
	if f.isShared() {
		ranges = closeSmallGaps(ranges)
	}
	read, err := readKeys(ctx, reader, ranges, toCheck)
	if err != nil {
		return err
	}
	hasDropped := false
	for i := range claims {
		c := &claims[i]
		own := keysIn(read, c.Partition)
		_, needsCheck := toCheck[c.Partition]
		passesCheck := slices.ContainsFunc(own, func(r rangeKeys) bool { return r.hasExpectedEvent })
		if needsCheck && !passesCheck {
			f.dropKeyCache(c)
			hasDropped = true
			continue
		}
		c.keys.add(own, c.Version)
		f.keepKeys(c)
	}
	if hasDropped {
		return f.learnKeys(ctx, reader, plan, claims)
	}
	return nil
}

// assignKeyCaches gives each claim the cache of its partition, or an empty one. For each cache that needs a check, it returns the event that
// the log must still have, by partition.
func (f *fetch) assignKeyCaches(claims []claim) (toCheck map[int]eventIdentity) {
	toCheck = make(map[int]eventIdentity)
	for i := range claims {
		c := &claims[i]
		p := &f.partitions[c.Partition]
		c.keys = p.keys.Load()
		use := useNever
		var newest eventIdentity
		if c.keys != nil {
			use, newest = c.keys.trustFor(c.Version, f.isShared()) // the ledger's version tells whether another process has written it since
		}
		switch use {
		case useNever:
			c.keys = new(keyCache)
			p.keys.Store(c.keys)
		case useAfterCheck:
			toCheck[c.Partition] = newest
		case useAtOnce:
		}
	}
	return toCheck
}

// dropKeyCache forgets the cache of a claim, unless another fetch has replaced it already.
func (f *fetch) dropKeyCache(c *claim) { f.partitions[c.Partition].keys.CompareAndSwap(c.keys, nil) }

// listKeysToRead returns the events whose keys the caches lack, and the events to check.
func listKeysToRead(plan *storekit.Fetch, claims []claim, toCheck map[int]eventIdentity) []Range {
	var missing []Range
	for i := range claims {
		c := &claims[i]
		for _, r := range c.keys.findMissing(plan, c.Ledger, c.log) {
			missing = append(missing, Range{c.Partition, r.From, r.To})
		}
	}
	sortRanges(missing)
	ranges := slices.Clone(missing)
	for partition, event := range toCheck {
		if _, isListed := findRange(missing, partition, event.sequence); !isListed {
			ranges = append(ranges, Range{partition, event.sequence, event.sequence})
		}
	}
	sortRanges(ranges)
	return ranges
}

// rangeKeys has the result of a read of one range.
type rangeKeys struct {
	Range
	keys             []string // one for each sequence; empty if the event has none, or is gone
	newest           eventIdentity
	hasExpectedEvent bool
}

// readKeys reads the keys of the ranges, and looks for the expected event of each partition.
func readKeys(ctx context.Context, reader Reader, ranges []Range, expected map[int]eventIdentity) ([]rangeKeys, error) {
	read := make([]rangeKeys, len(ranges))
	for i, r := range ranges {
		read[i] = rangeKeys{Range: r, keys: make([]string, r.To-r.From+1)}
	}
	err := readAll(ctx, reader, ReadRequest{Ranges: ranges, KeysOnly: true, Receive: func(e *rheo.Event) bool {
		i, _ := findRange(ranges, e.Partition, e.Sequence) // readAll passes on no other events
		r := &read[i]
		identity := identityOf(e)
		r.keys[e.Sequence-r.From] = e.Key
		r.newest = newerOf(r.newest, identity)
		r.hasExpectedEvent = r.hasExpectedEvent || identity == expected[e.Partition]
		return true
	}})
	return read, err
}

// keysIn returns the part of a read in one partition.
func keysIn(read []rangeKeys, partition int) []rangeKeys {
	byPartition := func(r rangeKeys, partition int) int { return r.Partition - partition }
	first, _ := slices.BinarySearchFunc(read, partition, byPartition)
	end, _ := slices.BinarySearchFunc(read, partition+1, byPartition)
	return read[first:end]
}

// confirmKeys caches the keys of the events that a claim has leased and read. It returns false if the claim has counted on another key for one of them.
func (f *fetch) confirmKeys(c *claim) bool {
	// With a Swapper (a store with compare-and-swap), the keys may have been read without a lock, so a failover can have replaced the events since.
	readAllUnderLock := f.swapper == nil && !f.options.LateKeys
	if c.keys == nil || readAllUnderLock {
		return true
	}
	isRight := !c.hasUncheckedKeys() && c.keys.confirm(c.deliveries)
	if !isRight {
		f.dropKeyCache(c)
	}
	return isRight
}
