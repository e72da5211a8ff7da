package mongostore

import (
	"cmp"
	"slices"
	"sync"
)

// commitCache holds the commits that this process most recently wrote or read. Consumers usually fetch events that were
// just appended, and several groups fetch the same events, so the cache saves the server from sending them each time.
// After an erasure, [stream.noteErased] evicts the stream's commits.
//
// Cached commits are shared between calls and must not be modified. The zero value is ready and safe for concurrent
// use.
type commitCache struct {
	mu      sync.Mutex
	commits map[partitionName][]*commit // sorted by sequence number
	queue   []*commit                   // in insertion order, for eviction
	size    int
}

type partitionName struct {
	log       string
	partition int
}

// maxCacheSize, in bytes, leaves room for two of the server's largest replies. Fetches rotate through the partitions,
// so a smaller cache would evict each commit just before it is needed again (TestFetchesReceiveACommitOnce).
const maxCacheSize = 32 << 20

func compareFirst(c *commit, first int64) int { return cmp.Compare(c.First, first) }

func (r *commitCache) add(c *commit) {
	size := c.countBytes()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.commits == nil {
		r.commits = make(map[partitionName][]*commit)
	}
	name := partitionName{c.Stream, c.Partition}
	i, exists := slices.BinarySearchFunc(r.commits[name], c.First, compareFirst)
	if exists {
		return
	}
	r.commits[name] = slices.Insert(r.commits[name], i, c)
	r.queue = append(r.queue, c)
	r.size += size
	for r.size > maxCacheSize && len(r.queue) > 1 {
		r.removeOldest()
	}
}

func (r *commitCache) removeOldest() {
	c := r.queue[0]
	r.queue[0] = nil
	r.queue = r.queue[1:]
	r.size -= c.countBytes()
	name := partitionName{c.Stream, c.Partition}
	if i, exists := slices.BinarySearchFunc(r.commits[name], c.First, compareFirst); exists {
		r.commits[name] = slices.Delete(r.commits[name], i, i+1)
	}
	if len(r.commits[name]) == 0 {
		delete(r.commits, name)
	}
}

// removeStream evicts all of a stream's commits, including its retained copies.
func (r *commitCache) removeStream(log string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queue = slices.DeleteFunc(r.queue, func(c *commit) bool {
		if c.Stream != log && c.Stream != keptLog(log) {
			return false
		}
		r.size -= c.countBytes()
		delete(r.commits, partitionName{c.Stream, c.Partition})
		return true
	})
}

func (r *commitCache) findCommit(log string, partition int, sequence int64) *commit {
	r.mu.Lock()
	defer r.mu.Unlock()
	return searchCommits(r.commits[partitionName{log, partition}], sequence)
}

// searchCommits returns the commit that contains sequence, or nil. All the commits must be from one partition.
func searchCommits(sorted []*commit, sequence int64) *commit {
	i, exact := slices.BinarySearchFunc(sorted, sequence, compareFirst)
	if !exact {
		i--
	}
	if i < 0 || sorted[i].Last < sequence {
		return nil
	}
	return sorted[i]
}
