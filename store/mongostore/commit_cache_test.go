package mongostore

import (
	"fmt"
	"strings"
	"testing"
)

// makeCommit returns a commit of n events, whose payloads have the given size.
func makeCommit(stream string, partition int, first int64, n, payload int) *commit {
	ids, events := make([]string, n), make([]entry, n)
	for i := range events {
		ids[i] = fmt.Sprint(first + int64(i))
		events[i] = entry{Payload: `"` + strings.Repeat("x", payload) + `"`}
	}
	return newCommit(stream, partition, first, ids, events)
}

func TestCommitCache(t *testing.T) {
	t.Parallel()
	var cache commitCache
	if cache.findCommit("s", 0, 1) != nil {
		t.Error("an empty cache has a commit")
	}
	for _, first := range []int64{11, 1, 31} {
		cache.add(makeCommit("s", 0, first, 10, 1))
	}
	cache.add(makeCommit("s", 0, 11, 10, 1))
	cache.add(makeCommit("other", 0, 21, 10, 1))
	for sequence := range int64(50) {
		c := cache.findCommit("s", 0, sequence)
		want := sequence >= 1 && sequence <= 20 || sequence >= 31 && sequence <= 40
		if (c != nil) != want || c != nil && c.eventAt(sequence).ID != fmt.Sprint(sequence) {
			t.Errorf("for sequence %d the cache has %v", sequence, c)
		}
	}
	cache.removeStream("s")
	if cache.findCommit("s", 0, 1) != nil || cache.findCommit("other", 0, 21) == nil {
		t.Error("the cache has removed the wrong stream")
	}
}

func TestCommitCacheIsBounded(t *testing.T) {
	t.Parallel()
	var cache commitCache
	const n, payload = 100, maxCacheSize / 40
	for first := range int64(n) {
		cache.add(makeCommit("s", 0, first+1, 1, payload))
		if cache.size > maxCacheSize {
			t.Fatalf("the cache has %d bytes", cache.size)
		}
	}
	if cache.findCommit("s", 0, n) == nil || cache.findCommit("s", 0, 1) != nil {
		t.Error("the cache does not have the latest commits")
	}
	cache.add(makeCommit("s", 1, 1, 1, maxCacheSize))
	if cache.findCommit("s", 1, 1) == nil || len(cache.queue) != 1 {
		t.Errorf("the cache has %d commits, want only the one that exceeds its size", len(cache.queue))
	}
	cache.add(makeCommit("s", 1, 2, 1, payload))
	if cache.size > maxCacheSize {
		t.Errorf("after the next commit, the cache has %d bytes", cache.size)
	}
}
