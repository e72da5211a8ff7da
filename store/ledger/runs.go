package ledger

import (
	"iter"
	"math"
	"slices"
	"sort"
)

// This file is the container for the runs of a ledger.
//
// A ledger may have 10,000 runs. In one slice, each change would move half of them, and each fetch would scan all to find the due
// ones. So the sorted list is cut into chunks of at most 64 runs, and each chunk knows its earliest due time. A change rewrites one
// chunk, and a search skips the chunks in which nothing is due.
//
// Runs are added at the end with push, and changed only by the editor (edit.go), which calls replaceRuns. After each of them:
//
//   - No chunk is empty or longer than chunkRuns, and its summary is exact.
//   - Two runs that touch and have the same state are one, even across chunks.
//
// TestOperationsAgainstModel checks that, and work_test.go bounds the cost. Chunks are not stored, so their sizes can change freely.

// chunkRuns bounds the runs in a chunk: few enough that rewriting one costs
// less than a microsecond, and enough that a long list has few chunks to skip. TestSettlingCostsWhatItChanges bounds that work.
const chunkRuns = 64

// Chunks are split and joined well below that bound, so that the next edits do not undo it.
const (
	runsAfterSplit = chunkRuns * 3 / 4
	mostRunsToJoin = chunkRuns / 2
)

// A chunk is a part of the run list, never empty, with a summary.
type chunk struct {
	runs        []Run
	due         int64 // the least At: before it, nothing here is due
	leasedUntil int64 // the greatest At of a lease: from then on, nothing here is in flight
}

func newChunk(runs []Run) chunk {
	c := chunk{runs: runs}
	c.summarize()
	return c
}

func (c *chunk) summarize() {
	c.due = math.MaxInt64
	c.leasedUntil = math.MinInt64
	for i := range c.runs {
		c.addToSummary(&c.runs[i])
	}
}

// addToSummary updates due and leasedUntil for one more run.
func (c *chunk) addToSummary(run *Run) {
	c.due = min(c.due, run.At)
	if run.State == Leased {
		c.leasedUntil = max(c.leasedUntil, run.At)
	}
}

func (c *chunk) lastRun() *Run { return &c.runs[len(c.runs)-1] }

// findRun returns the index of the first run that ends at sequence or after.
func (c *chunk) findRun(sequence int64) int {
	return sort.Search(len(c.runs), func(i int) bool { return c.runs[i].To >= sequence })
}

// A runList has the runs of a ledger, ascending and merged, in chunks.
type runList struct {
	chunks []chunk
	count  int   // runs in all chunks
	due    int64 // no chunk is due before this time; it may be too early, but never too late

	// These buffers have no runs. They only save allocations.
	scratch []Run // for the output of the next editor
	spare   []Run // for the next first chunk

	work int // counts the runs and summaries that were read or moved; only tests read it
}

func (r *runList) all() iter.Seq[*Run] {
	return func(yield func(*Run) bool) {
		for _, c := range r.chunks {
			for i := range c.runs {
				if !yield(&c.runs[i]) {
					return
				}
			}
		}
	}
}

// allDue is like all, for the runs that are due.
func (r *runList) allDue(now int64) iter.Seq[*Run] {
	return func(yield func(*Run) bool) {
		for i := r.findDueChunk(0, now); i < len(r.chunks); i = r.findDueChunk(i+1, now) {
			for j := range r.chunks[i].runs {
				run := &r.chunks[i].runs[j]
				if run.At <= now && !yield(run) {
					return
				}
			}
		}
	}
}

func (r *runList) firstRun() *Run {
	if len(r.chunks) == 0 {
		return nil
	}
	return &r.chunks[0].runs[0]
}

func (r *runList) clone() runList {
	chunks := slices.Clone(r.chunks)
	for i := range chunks {
		chunks[i].runs = slices.Clone(chunks[i].runs)
	}
	return runList{chunks: chunks, count: r.count, due: r.due}
}

// findChunk returns the index of the first chunk that ends at sequence or after.
func (r *runList) findChunk(sequence int64) int {
	return sort.Search(len(r.chunks), func(i int) bool { return r.chunks[i].lastRun().To >= sequence })
}

// findDueChunk returns the index of the first chunk, from i on, in which something
// is due, or the number of chunks.
func (r *runList) findDueChunk(i int, now int64) int {
	for ; i < len(r.chunks) && r.chunks[i].due > now; i++ {
		r.work++
	}
	return i
}

// tightenDue sets due to the earliest due time of all chunks. Edits only ever lower it.
func (r *runList) tightenDue() {
	r.due = math.MaxInt64
	for i := range r.chunks {
		r.due = min(r.due, r.chunks[i].due)
	}
	r.work += len(r.chunks)
}

// hasInFlight reports whether any lease is unexpired.
func (r *runList) hasInFlight(now int64) bool {
	return slices.ContainsFunc(r.chunks, func(c chunk) bool { return c.leasedUntil > now })
}

// push adds a run that comes after all others, merging it with the last.
func (r *runList) push(run *Run) {
	if len(r.chunks) > 0 {
		last := r.chunks[len(r.chunks)-1].lastRun()
		if last.canMergeWith(run) {
			last.To = run.To
			return
		}
	}
	r.pushUnmerged(run)
}

// pushUnmerged is push for a run that is known not to continue the last.
func (r *runList) pushUnmerged(run *Run) {
	hasRoom := len(r.chunks) > 0 && len(r.chunks[len(r.chunks)-1].runs) < chunkRuns
	if !hasRoom {
		r.chunks = append(r.chunks, newChunk(r.takeBuffer()))
	}
	c := &r.chunks[len(r.chunks)-1]
	c.runs = append(c.runs, *run)
	c.addToSummary(run)
	r.due = min(r.due, run.At)
	r.count++
	r.work++
}

// replaceRuns replaces runs[from:to] of chunk i, and restores what the list promises
// of its chunks: none empty, none too long, none that ought to be merged.
func (r *runList) replaceRuns(i, from, to int, with []Run) {
	if len(r.chunks) == 0 {
		r.chunks = append(r.chunks, chunk{runs: r.takeBuffer()})
	}
	c := &r.chunks[i]
	r.count += len(with) - (to - from)
	r.work += len(c.runs) + len(with)
	c.runs = slices.Replace(c.runs, from, to, with...)
	parts := 1 // how many chunks stand in the place of chunk i
	switch {
	case len(c.runs) == 0:
		r.removeChunk(i)
		parts = 0
	case len(c.runs) > chunkRuns:
		parts = r.splitChunk(i)
	default:
		c.runs = shrinkBuffer(c.runs)
		c.summarize()
		r.due = min(r.due, c.due)
	}
	// A join may remove a chunk, and so shift the later indexes. So the right border comes first.
	r.joinChunks(i + parts)
	r.joinChunks(i)
}

// splitChunk cuts chunk i into several that have room to grow, and returns how many.
func (r *runList) splitChunk(i int) int {
	var parts []chunk
	for part := range slices.Chunk(r.chunks[i].runs, runsAfterSplit) {
		c := newChunk(slices.Clone(part))
		parts = append(parts, c)
		r.due = min(r.due, c.due)
	}
	r.chunks = slices.Replace(r.chunks, i, i+1, parts...)
	return len(parts)
}

// joinChunks merges the runs that meet where chunk i begins, and then the two chunks
// there if both are short.
func (r *runList) joinChunks(i int) {
	if i <= 0 || i >= len(r.chunks) {
		return
	}
	left := &r.chunks[i-1]
	right := &r.chunks[i]
	if left.lastRun().canMergeWith(&right.runs[0]) {
		left.lastRun().To = right.runs[0].To
		right.runs = slices.Delete(right.runs, 0, 1)
		r.count--
		if len(right.runs) == 0 {
			r.removeChunk(i)
			return
		}
		right.summarize()
	}
	if len(left.runs)+len(right.runs) <= mostRunsToJoin {
		left.runs = append(left.runs, right.runs...)
		left.summarize()
		r.removeChunk(i)
	}
}

// removeChunk takes chunk i, whose runs are gone or have been moved, off the list.
// A short buffer is kept, so that a ledger that fills and empties again and again, as most do, allocates nothing.
func (r *runList) removeChunk(i int) {
	runs := r.chunks[i].runs
	if cap(runs) <= shortBuffer {
		clear(runs)
		r.spare = runs[:0]
	}
	r.chunks = slices.Delete(r.chunks, i, i+1)
}

// shortBuffer is the capacity, in runs, up to which keeping a buffer is
// cheaper than allocating it again. TestClaimAndSettleAllocateOnlyTheirResults needs it.
const shortBuffer = 16

// takeBuffer returns an empty slice for a chunk at the end of the list. Most ledgers have few runs, so the first chunk gets the spare
// buffer, or grows from nothing. A list that needs another chunk is long, so that chunk gets its full size at once.
func (r *runList) takeBuffer() []Run {
	if len(r.chunks) > 0 {
		return make([]Run, 0, chunkRuns)
	}
	spare := r.spare
	r.spare = nil
	return spare
}

// recycleBuffer keeps an editor's buffer for the next editor, unless it is much larger than the list.
func (r *runList) recycleBuffer(buffer []Run) {
	r.scratch = nil
	if cap(buffer) <= max(shortBuffer, 2*r.count) {
		r.scratch = buffer
	}
}

// reserve allocates the first chunk's buffer for an empty list that is about to get so many runs.
func (r *runList) reserve(count uint64) {
	if count > 0 {
		r.spare = make([]Run, 0, min(count, chunkRuns))
	}
}

// shrinkBuffer copies runs to a smaller buffer if they use less than a quarter of theirs. TestMemoryFollowsTheRuns needs it.
func shrinkBuffer(runs []Run) []Run {
	if cap(runs) > shortBuffer && cap(runs) > 4*len(runs) {
		return slices.Clone(runs)
	}
	return runs
}
