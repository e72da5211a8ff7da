package ledger

import (
	"iter"
	"math"
	"slices"
	"sort"
)

// This file is the container for a ledger's runs (ranges of unfinished events in one state).
//
// A ledger may have 10,000 runs. If they were in one slice, every change would move half of them and every fetch would
// scan them all for due events. The sorted list is therefore split into chunks of at most 64 runs, each of which knows
// its earliest due time. A change rewrites one chunk, and a search skips the chunks in which nothing is due.
//
// Runs are appended with push, and otherwise changed only by the editor (edit.go) through replaceRuns. Both maintain
// these invariants:
//
//   - No chunk is empty or longer than chunkRuns, and every chunk's summary is exact.
//   - Adjacent runs in the same state are merged, even across chunks.
//
// TestOperationsAgainstModel checks the invariants, and work_test.go bounds the cost. Chunks aren't stored, so you can
// change their sizes freely.

// chunkRuns is the maximum number of runs in a chunk. It is small enough that rewriting a chunk takes less than a
// microsecond, and large enough that a long list has few chunks to skip. See TestSettlingCostsWhatItChanges.
const chunkRuns = 64

// These sizes leave a gap between splitting and joining, so that the next edit doesn't undo either.
const (
	runsAfterSplit = chunkRuns * 3 / 4
	mostRunsToJoin = chunkRuns / 2
)

// A chunk is a non-empty section of the run list, with a summary of its times.
type chunk struct {
	runs        []Run
	due         int64 // the earliest At of any run
	leasedUntil int64 // the latest expiry of any lease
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

func (c *chunk) addToSummary(run *Run) {
	c.due = min(c.due, run.At)
	if run.State == Leased {
		c.leasedUntil = max(c.leasedUntil, run.At)
	}
}

func (c *chunk) lastRun() *Run { return &c.runs[len(c.runs)-1] }

// findRun returns the index of the first run that ends at or after sequence.
func (c *chunk) findRun(sequence int64) int {
	return sort.Search(len(c.runs), func(i int) bool { return c.runs[i].To >= sequence })
}

// A runList holds a ledger's runs in ascending order.
type runList struct {
	chunks []chunk
	count  int   // the total number of runs
	due    int64 // a lower bound on the due times of all chunks

	// Empty buffers, kept to save allocations.
	scratch []Run // for the next editor's output
	spare   []Run // for the first chunk, when the list grows from empty

	work int // for tests: the number of runs and summaries read or moved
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

// findChunk returns the index of the first chunk that ends at or after sequence.
func (r *runList) findChunk(sequence int64) int {
	return sort.Search(len(r.chunks), func(i int) bool { return r.chunks[i].lastRun().To >= sequence })
}

// findDueChunk returns the index of the first chunk at or after i that has a due run, or len(r.chunks) if there is no
// such chunk.
func (r *runList) findDueChunk(i int, now int64) int {
	for ; i < len(r.chunks) && r.chunks[i].due > now; i++ {
		r.work++
	}
	return i
}

// tightenDue recalculates r.due exactly. Edits only ever lower r.due, so it drifts too early.
func (r *runList) tightenDue() {
	r.due = math.MaxInt64
	for i := range r.chunks {
		r.due = min(r.due, r.chunks[i].due)
	}
	r.work += len(r.chunks)
}

func (r *runList) hasInFlight(now int64) bool {
	return slices.ContainsFunc(r.chunks, func(c chunk) bool { return c.leasedUntil > now })
}

// push appends a run, merging it into the last run if possible.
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

// pushUnmerged appends a run that the caller knows can't be merged with the last run.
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

// replaceRuns replaces runs[from:to] in chunk i, and then removes, splits or joins chunks to restore the invariants.
func (r *runList) replaceRuns(i, from, to int, with []Run) {
	if len(r.chunks) == 0 {
		r.chunks = append(r.chunks, chunk{runs: r.takeBuffer()})
	}
	c := &r.chunks[i]
	r.count += len(with) - (to - from)
	r.work += len(c.runs) + len(with)
	c.runs = slices.Replace(c.runs, from, to, with...)
	parts := 1 // how many chunks replace chunk i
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
	// Join the right border first, because a join may remove a chunk and shift the later indexes.
	r.joinChunks(i + parts)
	r.joinChunks(i)
}

// splitChunk splits chunk i into several chunks with room to grow, and returns their number.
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

// joinChunks merges the two runs at the border between chunks i-1 and i if it can, and then joins the chunks themselves
// if they are short.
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

// removeChunk removes chunk i, whose runs are gone or have been moved. It keeps a short buffer for reuse, because most
// ledgers fill and empty constantly and would otherwise allocate each time.
func (r *runList) removeChunk(i int) {
	runs := r.chunks[i].runs
	if cap(runs) <= shortBuffer {
		clear(runs)
		r.spare = runs[:0]
	}
	r.chunks = slices.Delete(r.chunks, i, i+1)
}

// shortBuffer is the largest capacity, in runs, at which keeping a buffer is cheaper than reallocating it.
// TestClaimAndSettleAllocateOnlyTheirResults depends on this reuse.
const shortBuffer = 16

// takeBuffer returns an empty slice for a new last chunk. Most ledgers have few runs, so the first chunk reuses the
// spare buffer or grows from nil. A list that needs more chunks is evidently long, so those get their full capacity up
// front.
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

// reserve preallocates the first chunk of an empty list that is about to receive count runs.
func (r *runList) reserve(count uint64) {
	if count > 0 {
		r.spare = make([]Run, 0, min(count, chunkRuns))
	}
}

// shrinkBuffer reallocates runs if less than a quarter of the capacity is in use; see TestMemoryFollowsTheRuns.
func shrinkBuffer(runs []Run) []Run {
	if cap(runs) > shortBuffer && cap(runs) > 4*len(runs) {
		return slices.Clone(runs)
	}
	return runs
}
