package ledger

import "math"

// Almost every change to a ledger splits or merges runs (ranges of unfinished events in one state). Acknowledging event
// 5 of the run 1..9, for example, leaves 1..4 and 6..9. The editor is the iterator that does this for claims,
// settlements and repairs:
//
//	e := l.runs.newEditor()
//	e.seek(5)        // keeps 1..4; e.current is now 5..9
//	e.dropThrough(5) // e.current is now 6..9
//	e.close()        // keeps the rest, and writes the chunk
//
// Callers find a run with seek, seekDue or more, and then keep, replace or drop its events. The editor knows nothing
// about delivery rules. All output goes through writeRun, so that runs stay ascending and disjoint and neighbours in
// the same state are merged. TestOperationsAgainstModel checks this after every step.

// An editor changes a run list in a single forward pass, one chunk (runs.go) at a time. It copies the runs that it
// keeps or changes to out, and when it leaves the chunk, out replaces the runs that it has read:
//
//	the chunk's runs:  [ not read ][ read, and written to out ][ current ][ not read ]
//	                                ^ firstRead                  ^ position
//
// Call close to apply the changes to the last chunk.
type editor struct {
	runs *runList

	// current is the unprocessed remainder of the run at position.
	current    Run
	hasCurrent bool // false outside a chunk and at the end of a chunk

	isInChunk bool
	chunk     int // chunk, firstRead and position are valid only if isInChunk
	firstRead int
	position  int
	// enteredThrough is the last sequence of the most recently entered chunk. We find the next chunk by this sequence
	// instead of by index, because leaving a chunk may split or join chunks.
	enteredThrough int64

	out       []Run
	isChanged bool // whether out differs from the runs that it replaces
}

func (r *runList) newEditor() editor {
	return editor{runs: r, out: r.scratch[:0]}
}

func (e *editor) close() {
	e.leaveChunk()
	e.runs.recycleBuffer(e.out)
}

// seek moves forward to sequence, keeping all earlier events; it can't move back. If the event is open, current then
// starts with it. Otherwise current is the chunk's next run, if any.
func (e *editor) seek(sequence int64) (isOpen bool) {
	// Sequences beyond the end of the list belong to the last chunk, because that is where a new run would go.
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

// more reports whether any run is left, and makes that run current. It may enter the next chunk, but never moves past
// an event.
func (e *editor) more() bool {
	if e.hasCurrent {
		return true
	}
	if e.enteredThrough == math.MaxInt64 { // adding 1 would overflow
		return false
	}
	from := e.enteredThrough + 1
	if e.runs.findChunk(from) == len(e.runs.chunks) { // stay in the last chunk, so that the caller can append to it
		return false
	}
	e.leaveChunk()
	e.enterChunk(e.runs.findChunk(from), from)
	return true
}

// seekDue advances to the first run that is due, starting with current, and reports whether it found one. It skips
// whole chunks in which nothing is due.
func (e *editor) seekDue(now int64) bool {
	for {
		for e.hasCurrent {
			if e.current.At <= now {
				return true
			}
			e.keepRun()
		}
		if e.enteredThrough == math.MaxInt64 { // adding 1 would overflow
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

func (e *editor) keepRun() {
	e.writeRun(&e.current)
	e.readRun(e.position + 1)
}

// keepThrough keeps the events of current up to and including last.
func (e *editor) keepThrough(last int64) {
	if last < e.current.To {
		e.keepBefore(last + 1)
		return
	}
	e.keepRun()
}

// keepBefore keeps any events of current that come before sequence.
func (e *editor) keepBefore(sequence int64) {
	if !e.hasCurrent || e.current.From >= sequence {
		return
	}
	kept := e.current
	kept.To = sequence - 1
	e.writeRun(&kept)
	e.current.From = sequence
}

// replaceThrough gives the events of current, up to and including last, the state of run. It ignores run.From and
// run.To.
func (e *editor) replaceThrough(last int64, run Run) {
	run.From = e.current.From
	run.To = last
	e.writeRun(&run)
	e.dropThrough(last)
}

// dropThrough removes the events of current up to and including last.
func (e *editor) dropThrough(last int64) {
	e.isChanged = true
	if last < e.current.To {
		e.current.From = last + 1
		return
	}
	e.readRun(e.position + 1)
}

// overwrite writes the given runs, which must be ascending, over whatever the list has for their sequences.
func (r *runList) overwrite(runs []Run) {
	e := r.newEditor()
	for _, run := range runs {
		e.overwriteRange(run)
	}
	e.close()
}

// overwriteRange writes run into the list, whether its events were open or finished before.
func (e *editor) overwriteRange(run Run) {
	e.seek(run.From)
	for e.more() && e.current.From <= run.To {
		e.dropThrough(min(e.current.To, run.To))
	}
	e.writeRun(&run)
	e.isChanged = true
}

// enterChunk starts editing chunk i at sequence. If i is out of range, it enters the last chunk.
func (e *editor) enterChunk(i int, sequence int64) {
	e.isInChunk = true
	e.chunk = 0
	e.firstRead = 0
	e.position = 0
	if len(e.runs.chunks) == 0 { // replaceRuns creates the first chunk when it is needed
		return
	}
	e.chunk = min(i, len(e.runs.chunks)-1)
	c := &e.runs.chunks[e.chunk]
	e.enteredThrough = c.lastRun().To
	position := c.findRun(sequence)
	if position > 0 { // include the previous run, which the next output may have to merge with
		e.firstRead = position - 1
		e.writeRun(&c.runs[e.firstRead])
	}
	e.readRun(position)
	e.keepBefore(sequence)
}

// readRun moves to the given position in the chunk, and makes the run there current, if there is one.
func (e *editor) readRun(position int) {
	runs := e.runs.chunks[e.chunk].runs
	e.position = position
	e.hasCurrent = position < len(runs)
	if e.hasCurrent {
		e.current = runs[position]
	}
	e.runs.work++
}

// writeRun appends a run to out, merging it with the previous run if possible.
func (e *editor) writeRun(run *Run) {
	last := len(e.out) - 1
	if last >= 0 && e.out[last].canMergeWith(run) {
		e.out[last].To = run.To
		return
	}
	e.out = append(e.out, *run)
}

// leaveChunk writes any changes back to the current chunk.
func (e *editor) leaveChunk() {
	if e.isChanged {
		endOfRead := e.position
		if e.hasCurrent { // current may be partly processed, so write out its remainder
			e.writeRun(&e.current)
			endOfRead++
		}
		e.runs.replaceRuns(e.chunk, e.firstRead, endOfRead, e.out)
	}
	clear(e.out) // let the garbage collector free the runs' strings
	e.out = e.out[:0]
	e.isChanged = false
	e.isInChunk = false
	e.hasCurrent = false
}
