package ledger

import "math"

// The sorted list of runs is cut into chunks of at most 64 (runs.go). Every change splits and joins runs. To
// acknowledge event 5 of the run 1..9 leaves 1..4 and 6..9. The editor is the iterator that does this work for claims,
// settlements and repairs. That acknowledgement is:
//
//	e := l.runs.newEditor()
//	e.seek(5)        // keeps 1..4; e.current is now 5..9
//	e.dropThrough(5) // e.current is now 6..9
//	e.close()        // keeps the rest, and writes the chunk
//
// Callers use the methods that find a run (seek, seekDue, more), and those that move past its events (keep, replace, drop).
// The editor knows no rule of delivery. After any change, runs must be ascending and disjoint, and neighbours in the same state must
// be merged, so all output goes through writeRun. TestOperationsAgainstModel checks that after each step.

// An editor changes a run list in one pass, from low sequences to high. It is in at most one chunk at a time. It writes the runs that
// it keeps or changes to out, and when it leaves the chunk, out replaces the runs that it has read:
//
//	the chunk's runs:  [ not read ][ read, and written to out ][ current ][ not read ]
//	                                ^ firstRead                  ^ position
//
// Only close makes the last changes effective.
type editor struct {
	runs *runList

	// current is the part of the run at position that the editor has not passed yet.
	current    Run
	hasCurrent bool // false outside a chunk, and at its end

	isInChunk bool
	chunk     int // these three are indexes, and valid only if isInChunk
	firstRead int
	position  int
	// enteredThrough is the last sequence of the last chunk that the editor has entered. The next chunk is found by it, because
	// leaving a chunk may split or join chunks, and so change their indexes.
	enteredThrough int64

	out       []Run
	isChanged bool // out differs from the runs that it replaces
}

func (r *runList) newEditor() editor {
	return editor{runs: r, out: r.scratch[:0]}
}

// close applies the remaining changes.
func (e *editor) close() {
	e.leaveChunk()
	e.runs.recycleBuffer(e.out)
}

// seek moves forward to sequence, and keeps all events before it. An editor cannot move back. If the event is open, current begins
// with it. If not, current is the run that follows, if the chunk has one.
func (e *editor) seek(sequence int64) (isOpen bool) {
	// The last chunk also takes the sequences beyond its end, because a run that is added there belongs to it.
	isInRightChunk := e.isInChunk && (sequence <= e.enteredThrough || e.chunk >= len(e.runs.chunks)-1)
	if !isInRightChunk {
		e.leaveChunk()
		e.enterChunk(e.runs.findChunk(sequence), sequence)
	}
	for e.hasCurrent && e.current.To < sequence {
		e.keepRun()
	}
	e.keepBefore(sequence)
	return e.hasCurrent && e.current.From == sequence
}

// more reports whether a run is left, which is then current. It enters the next chunk if necessary, but passes no event.
func (e *editor) more() bool {
	if e.hasCurrent {
		return true
	}
	if e.enteredThrough == math.MaxInt64 { // no sequence follows
		return false
	}
	from := e.enteredThrough + 1
	if e.runs.findChunk(from) == len(e.runs.chunks) { // stay in the last chunk, so that the caller can add a run there
		return false
	}
	e.leaveChunk()
	e.enterChunk(e.runs.findChunk(from), from)
	return true
}

// seekDue moves to the first run from current on whose time At (lease expiry or retry) has come, and reports whether there is one.
// It skips the chunks in which nothing is due.
func (e *editor) seekDue(now int64) bool {
	for {
		for e.hasCurrent {
			if e.current.At <= now {
				return true
			}
			e.keepRun()
		}
		if e.enteredThrough == math.MaxInt64 { // no sequence follows
			return false
		}
		from := e.enteredThrough + 1
		e.leaveChunk()
		i := e.runs.findDueChunk(e.runs.findChunk(from), now)
		if i == len(e.runs.chunks) {
			return false
		}
		e.enterChunk(i, from)
	}
}

// keepRun keeps all of current.
func (e *editor) keepRun() {
	e.writeRun(&e.current)
	e.readRun(e.position + 1)
}

// keepThrough keeps current, up to and including last.
func (e *editor) keepThrough(last int64) {
	if last < e.current.To {
		e.keepBefore(last + 1)
		return
	}
	e.keepRun()
}

// keepBefore keeps the part of current before sequence, if there is one.
func (e *editor) keepBefore(sequence int64) {
	if !e.hasCurrent || e.current.From >= sequence {
		return
	}
	kept := e.current
	kept.To = sequence - 1
	e.writeRun(&kept)
	e.current.From = sequence
}

// replaceThrough puts current, up to and including last, into the state of run. It ignores the sequences of run.
func (e *editor) replaceThrough(last int64, run Run) {
	run.From = e.current.From
	run.To = last
	e.writeRun(&run)
	e.dropThrough(last)
}

// dropThrough takes current, up to and including last, off the list.
func (e *editor) dropThrough(last int64) {
	e.isChanged = true
	if last < e.current.To {
		e.current.From = last + 1
		return
	}
	e.readRun(e.position + 1)
}

// overwrite calls overwriteRange for each of the runs, which are ascending, in an editor of its own.
func (r *runList) overwrite(runs []Run) {
	e := r.newEditor()
	for _, run := range runs {
		e.overwriteRange(run)
	}
	e.close()
}

// overwriteRange gives all sequences of run its state. They may be open or finished before.
func (e *editor) overwriteRange(run Run) {
	e.seek(run.From)
	for e.more() && e.current.From <= run.To {
		e.dropThrough(min(e.current.To, run.To))
	}
	e.writeRun(&run)
	e.isChanged = true
}

// enterChunk begins to edit chunk i at sequence, or the last chunk if i lies beyond it.
func (e *editor) enterChunk(i int, sequence int64) {
	e.isInChunk = true
	e.chunk = 0
	e.firstRead = 0
	e.position = 0
	if len(e.runs.chunks) == 0 { // replaceRuns creates chunk 0 if there are runs for it
		return
	}
	e.chunk = min(i, len(e.runs.chunks)-1)
	c := &e.runs.chunks[e.chunk]
	e.enteredThrough = c.lastRun().To
	position := c.findRun(sequence)
	if position > 0 { // read the run before, too, because what follows may have to merge with it
		e.firstRead = position - 1
		e.writeRun(&c.runs[e.firstRead])
	}
	e.readRun(position)
	e.keepBefore(sequence)
}

// readRun makes the run at a position of the chunk the current one, if there is one.
func (e *editor) readRun(position int) {
	runs := e.runs.chunks[e.chunk].runs
	e.position = position
	e.hasCurrent = position < len(runs)
	if e.hasCurrent {
		e.current = runs[position]
	}
	e.runs.work++ // only tests read it
}

// writeRun adds a run to out, and merges it with the one before if it continues that.
func (e *editor) writeRun(run *Run) {
	last := len(e.out) - 1
	if last >= 0 && e.out[last].canMergeWith(run) {
		e.out[last].To = run.To
		return
	}
	e.out = append(e.out, *run)
}

// leaveChunk applies the changes to the chunk under edit, if there are any.
func (e *editor) leaveChunk() {
	if e.isChanged {
		endOfRead := e.position
		if e.hasCurrent { // a part of it may have been passed, so the remainder must be written, too
			e.writeRun(&e.current)
			endOfRead++
		}
		e.runs.replaceRuns(e.chunk, e.firstRead, endOfRead, e.out)
	}
	clear(e.out) // so that the buffer keeps no strings alive
	e.out = e.out[:0]
	e.isChanged = false
	e.isInChunk = false
	e.hasCurrent = false
}
