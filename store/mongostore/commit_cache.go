package mongostore

import (
	"cmp"
	"slices"
	"sync"
)

// A consumer usually fetches the events that were just appended, and several groups fetch the same ones. The cache
// saves the server from sending them each time. All calls share the cached commits, so nobody may change one.

// commitCache keeps the commits that this process has written or read last. Consumers often need them next. When
// events are erased, [stream.noteErased] removes the commits of their stream. The zero value is ready. It is safe for concurrent use.
type commitCache struct {
	mu      sync.Mutex
	commits map[partitionName][]*commit // by sequence
	queue   []*commit                   // the oldest entry of the cache first
	size    int
}

type partitionName struct {
	log       string
	partition int
}

// maxCacheSize limits the cache, in bytes. It holds two of the server's largest replies, because fetches take the
// partitions in turn, and would otherwise evict each commit just before they need it again (TestFetchesReceiveACommitOnce).
const maxCacheSize = 32 << 20

func compareFirst(c *commit, first int64) int { return cmp.Compare(c.First, first) }

// add puts a commit into the cache. If the cache is full, the oldest entries go.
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

// removeStream removes all commits of a stream, also those of its kept log.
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

// findCommit returns the commit that has an event, or nil.
func (r *commitCache) findCommit(log string, partition int, sequence int64) *commit {
	r.mu.Lock()
	defer r.mu.Unlock()
	return searchCommits(r.commits[partitionName{log, partition}], sequence)
}

// searchCommits returns the commit that has an event, or nil. The commits belong to one partition and are sorted.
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
