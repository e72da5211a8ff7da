package delivery

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// This file supplies event keys for groups with OrderingKey or MaxPerKey. A claim needs the key of every unfinished
// event, but the ledger stores no keys, so the process caches them (key_cache.go) and reads any missing keys from the
// log, unless it expects events without keys (keyless.go). New events can be handled in two ways:
//
//	keys first    read their keys, lease those whose key is free, read the events
//	lease first   lease them, read the events, release those whose key turns out to be busy (Options.LateKeys)
//
// After a database failover, a sequence may belong to a different event, and its cached key would break the order. Two
// checks prevent that: learnKeys validates the cache before the claim, and confirmKeys compares it with the leased
// events afterwards. See TestManyKeysAreCheckedAfterAFailover and TestKeysChangeDuringAFetch. Keys that are reused from
// an earlier step bypass learnKeys, so lookahead.go validates them separately.

type partitionKeys struct {
	keys atomic.Pointer[keyCache] // may be nil
}

// followWrite keeps the key cache valid when this process writes the ledger.
func (p *partitionKeys) followWrite(c *Change) {
	keys := p.keys.Load()
	if keys != nil {
		keys.followVersion(c.Version, c.NewVersion)
	}
}

type claimKeys struct {
	keys *keyCache // nil unless the group needs keys
}

// assignKeys gives each claim its keys, reusing those from an earlier step if they cover every claim.
func (f *fetch) assignKeys(ctx context.Context, reader Reader, plan *storeparts.Fetch, claims []claim) error {
	if !f.keysRead.coversClaims(plan, claims) {
		return f.learnKeys(ctx, reader, plan, claims)
	}
	for i := range claims {
		c := &claims[i]
		c.keys = f.keysRead.reuseFor(c)
	}
	return nil
}

// leasesBeforeKeys reports whether the fetch leases new events before reading their keys. That saves a round trip
// (TestSimulatedFleet/late_keys), unless other processes hold leases, whose keys we have to read first anyway.
func (f *fetch) leasesBeforeKeys() bool { return f.options.LateKeys && !f.isShared() }

// learnKeys gives each claim a cache that has all the keys it needs. It uses a single read for all partitions, because
// other processes may be waiting for the fetch's locks. The same read validates any doubtful caches; if a cache fails,
// learnKeys drops it and starts over.
func (f *fetch) learnKeys(ctx context.Context, reader Reader, plan *storeparts.Fetch, claims []claim) error {
	toCheck := f.assignKeyCaches(claims)
	ranges := listKeysToRead(plan, claims, toCheck)
	if f.isShared() {
		ranges = closeSmallGaps(ranges)
	}
	read, err := readKeys(ctx, reader, ranges, toCheck)
	if err != nil {
		return err
	}
	if len(read) > 0 {
		f.keyGuess.noteRead(slices.ContainsFunc(read, rangeKeys.hasKeys))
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
		f.saveKeysForReuse(c)
	}
	if hasDropped {
		return f.learnKeys(ctx, reader, plan, claims)
	}
	return nil
}

// assignKeyCaches gives each claim its partition's key cache, or an empty cache if that can't be trusted. For each
// partition whose cache needs validating, it returns the event that the log must still contain.
func (f *fetch) assignKeyCaches(claims []claim) (toCheck map[int]eventIdentity) {
	toCheck = make(map[int]eventIdentity)
	for i := range claims {
		c := &claims[i]
		p := &f.partitions[c.Partition]
		c.keys = p.keys.Load()
		use := useNever
		var newest eventIdentity
		if c.keys != nil {
			use, newest = c.keys.trustFor(c.Version, f.isShared())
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

// dropKeyCache discards a claim's key cache, unless another fetch has already replaced it.
func (f *fetch) dropKeyCache(c *claim) { f.partitions[c.Partition].keys.CompareAndSwap(c.keys, nil) }

// listKeysToRead returns the events whose keys aren't cached, plus the events in toCheck.
func listKeysToRead(plan *storeparts.Fetch, claims []claim, toCheck map[int]eventIdentity) []Range {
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

type rangeKeys struct {
	Range
	keys             []string // one per sequence; empty if the event has no key or is gone
	newest           eventIdentity
	hasExpectedEvent bool
}

func (r rangeKeys) hasKeys() bool {
	return slices.ContainsFunc(r.keys, func(key string) bool { return key != "" })
}

// readKeys reads the keys in the ranges, and checks whether each partition contains its expected event.
func readKeys(ctx context.Context, reader Reader, ranges []Range, expected map[int]eventIdentity) ([]rangeKeys, error) {
	read := make([]rangeKeys, len(ranges))
	for i, r := range ranges {
		read[i] = rangeKeys{Range: r, keys: make([]string, r.To-r.From+1)}
	}
	err := readAll(ctx, reader, ReadRequest{Ranges: ranges, KeysOnly: true, Receive: func(e *rheo.Event) bool {
		i, _ := findRange(ranges, e.Partition, e.Sequence) // readAll only passes on events in the ranges
		r := &read[i]
		identity := identityOf(e)
		r.keys[e.Sequence-r.From] = e.Key
		r.newest = newerOf(r.newest, identity)
		r.hasExpectedEvent = r.hasExpectedEvent || identity == expected[e.Partition]
		return true
	}})
	return read, err
}

// keysIn returns the ranges of a read that belong to one partition.
func keysIn(read []rangeKeys, partition int) []rangeKeys {
	byPartition := func(r rangeKeys, partition int) int { return r.Partition - partition }
	first, _ := slices.BinarySearchFunc(read, partition, byPartition)
	end, _ := slices.BinarySearchFunc(read, partition+1, byPartition)
	return read[first:end]
}

// confirmKeys caches the keys of the events that a claim has leased and read. It returns false if the claim may have
// assumed a wrong key.
func (f *fetch) confirmKeys(c *claim) bool {
	// Unless all keys were read under the ledger's lock, a failover may have replaced their events since.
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
