package marks

import (
	"context"
	"errors"
	"slices"

	"github.com/rheo-go/rheo/store"
)

// A Finder starts with a few large blocks as candidates, and drops those whose time range cannot match. Each call to
// Refine replaces some of the remaining blocks with their sixteen parts, and filters again. Finding one hour among a
// million events thus takes about three reads of marks.

// Log describes a stream's log as it was when the search started.
type Log struct {
	Marks       store.TimeMarks
	First, Last []int64 // each partition's first and last sequence number
}

// Finder manages the candidates of one search. The search sorts the candidates, reads the first ones if they are narrow
// enough, and otherwise calls Refine.
type Finder struct {
	// Candidates never overlap. The search removes or shortens them as it reads their events.
	Candidates []*Candidate
	// Step is the most events that one store call may scan.
	Step int64

	log     Log
	times   Times
	width   int // how many candidates Refine handles, but at least one per partition that needs it
	round   int
	unsaved []store.TimeMark
	saveErr error // once set, the finder stops saving marks
}

// FirstStep is the initial [Finder].Step. A database scans this many events in a few tens of milliseconds.
const FirstStep = 20_000

const (
	// Reading up to fewEvents events directly is quicker than consulting their marks first.
	fewEvents = 1024
	maxWidth  = 64
	maxBlocks = 2000
)

// NewFinder returns a finder for the events that lie in the wanted blocks and have a timestamp within times. There may
// be at most one wanted block per partition. The finder reads no marks until you call UseMarks, which is worthwhile
// only if timestamps matter.
func NewFinder(log Log, wanted []store.Block, times Times) *Finder {
	f := &Finder{Step: FirstStep, log: log, times: times, width: 1}
	for _, b := range wanted {
		b.First = max(b.First, log.First[b.Partition])
		b.Last = min(b.Last, log.Last[b.Partition])
		f.Candidates = append(f.Candidates, &Candidate{Block: b, Times: AllTimes, whole: b})
	}
	f.dropExcluded()
	return f
}

// Remaining returns the number of events in the candidates.
func (f *Finder) Remaining() int64 { return Count(f.Candidates) }

// UseMarks splits the candidates into standard blocks and reads their marks, unless there are too few events to make
// that worthwhile.
func (f *Finder) UseMarks(ctx context.Context) error {
	if f.Remaining() <= fewEvents {
		return nil
	}
	return f.readCover(ctx)
}

func (f *Finder) readCover(ctx context.Context) error {
	var parts []*Candidate
	for _, c := range f.Candidates {
		parts = append(parts, cover(c.Block, f.log.Last[c.Partition])...)
	}
	f.Candidates = parts
	err := f.readMarks(ctx, parts)
	f.dropExcluded()
	return err
}

// IsNarrow reports whether marks can reveal nothing more about a candidate.
func (f *Finder) IsNarrow(c *Candidate) bool { return !c.hasMark || c.isExact && c.isSmall() }

// IsWanted reports whether a candidate's whole time range lies within the wanted times.
func (f *Finder) IsWanted(c *Candidate) bool { return c.Times.Intersect(f.times) == c.Times }

// Pause tells the finder that a long time may pass before the next call. Because a failover could roll back the log in
// the meantime, the finder will not build new marks from anything that it has read so far.
func (f *Finder) Pause() {
	f.round++
	f.width = 1
}

// SlowDown reduces Step if err is a statement timeout, and reports whether the caller should retry.
func (f *Finder) SlowDown(err error) bool {
	const smallestStep = 8
	if !errors.Is(err, store.ErrStatementTimeout) || f.Step <= smallestStep {
		return false
	}
	f.Step /= 8
	return true
}

// Refine learns more about the first candidates that are not ready, by splitting large blocks and measuring small ones.
// Each call works on twice as many candidates as the previous call, up to maxWidth, so that a long search needs few
// round trips.
func (f *Finder) Refine(ctx context.Context, isReady func(*Candidate) bool) error {
	chosen := f.choose(isReady)
	var refined, toRead, toMeasure []*Candidate
	budget := f.Step
	for _, c := range f.Candidates {
		switch {
		case !chosen[c] || c.isSmall() && budget <= 0:
			refined = append(refined, c)
		case !c.isSmall() && c.hasMark:
			parts := f.splitLarge(c)
			refined = append(refined, parts...)
			toRead = append(toRead, parts...)
		case c.hasMark && !c.isExact:
			refined = append(refined, c)
			toMeasure = append(toMeasure, c)
			budget -= smallestSize
		default:
			parts := splitSmall(c)
			refined = append(refined, parts...)
			toMeasure = append(toMeasure, parts...)
			budget -= Size(c.Block)
		}
	}
	if err := f.measureTimes(ctx, toMeasure); err != nil {
		if f.SlowDown(err) && len(toMeasure) > 1 {
			return nil
		}
		return err
	}
	if err := f.readMarks(ctx, toRead); err != nil {
		return err
	}
	f.Candidates = refined
	f.dropExcluded()
	f.save(ctx)
	return nil
}

func (f *Finder) choose(isReady func(*Candidate) bool) map[*Candidate]bool {
	chosen := make(map[*Candidate]bool)
	hasPartition := make(map[int]bool)
	for _, c := range f.Candidates {
		if !isReady(c) && (len(chosen) < f.width || !hasPartition[c.Partition]) {
			chosen[c] = true
			hasPartition[c.Partition] = true
		}
	}
	f.width = min(2*f.width, maxWidth)
	return chosen
}

// splitLarge splits a block into blocks of the next smaller size, omitting those that have been trimmed from the log.
func (f *Finder) splitLarge(c *Candidate) (parts []*Candidate) {
	var collector *parent
	if !c.isExact {
		collector = &parent{whole: c.whole, times: noTimes, round: f.round, parent: c.parent}
	}
	size := Size(c.whole) / fanOut
	for first := c.whole.First; first < c.whole.Last; first += size {
		if first+size > f.log.First[c.Partition] {
			part := c.newPart(first, first+size-1, true)
			part.parent = collector
			parts = append(parts, part)
		}
	}
	if collector != nil {
		collector.missing = len(parts)
	}
	return parts
}

// splitSmall splits a block into up to sixteen parts, which are too small to have stored marks.
func splitSmall(c *Candidate) (parts []*Candidate) {
	size := (Size(c.Block) + fanOut - 1) / fanOut
	for first := c.First; first <= c.Last; first += size {
		parts = append(parts, c.newPart(first, min(first+size-1, c.Last), false))
	}
	return parts
}

func (f *Finder) dropExcluded() {
	f.Candidates = slices.DeleteFunc(f.Candidates, func(c *Candidate) bool {
		return Size(c.Block) == 0 || c.Times.Intersect(f.times).isEmpty()
	})
}

func (f *Finder) readMarks(ctx context.Context, candidates []*Candidate) error {
	marked := slices.DeleteFunc(slices.Clone(candidates), func(c *Candidate) bool { return !c.hasMark })
	for some := range slices.Chunk(marked, maxBlocks) {
		found, err := f.log.Marks.ReadMarks(ctx, listBlocks(some))
		if err != nil {
			return err
		}
		byBlock := indexMarks(found)
		for _, c := range some {
			mark, ok := byBlock[c.whole]
			times := Times{mark.Oldest, mark.Newest}
			if ok && mark.IsEstimate {
				c.Times = c.Times.Intersect(times)
			} else if ok {
				f.setExact(c, times)
			}
		}
	}
	return nil
}

// measureTimes has the store scan the candidates' events for their time ranges, and queues the new marks for saving.
func (f *Finder) measureTimes(ctx context.Context, candidates []*Candidate) error {
	var found []store.TimeMark
	for some := range slices.Chunk(candidates, maxBlocks) {
		more, err := f.log.Marks.MeasureMarks(ctx, listBlocks(some))
		if err != nil {
			return err
		}
		found = append(found, more...)
	}
	byBlock := indexMarks(found)
	for _, c := range candidates {
		mark, ok := byBlock[c.whole]
		if !ok { // the block's events are no longer in the log
			c.Times = noTimes
			continue
		}
		if c.hasMark {
			f.unsaved = append(f.unsaved, mark)
		}
		f.setExact(c, Times{mark.Oldest, mark.Newest})
	}
	return nil
}

// setExact records a candidate's exact time range. If this was the last unknown part of a larger block, it also queues
// that block's mark for saving, and so on upwards.
func (f *Finder) setExact(c *Candidate, times Times) {
	c.Times = times
	c.isExact = true
	for p := c.parent; p != nil && p.round == f.round; p = p.parent {
		p.times = p.times.join(times)
		p.missing--
		if p.missing > 0 {
			return
		}
		times = p.times
		f.unsaved = append(f.unsaved, store.TimeMark{Block: p.whole, Oldest: times.Oldest, Newest: times.Newest})
	}
}

// save stores the queued marks. It records an error instead of returning it, because searches must also work for users
// with read-only access.
func (f *Finder) save(ctx context.Context) {
	if len(f.unsaved) > 0 && f.saveErr == nil {
		f.saveErr = f.log.Marks.SaveMarks(ctx, f.unsaved)
	}
	f.unsaved = nil
}

func listBlocks(candidates []*Candidate) []store.Block {
	blocks := make([]store.Block, len(candidates))
	for i, c := range candidates {
		blocks[i] = c.whole
	}
	return blocks
}

func indexMarks(all []store.TimeMark) map[store.Block]store.TimeMark {
	byBlock := make(map[store.Block]store.TimeMark, len(all))
	for _, mark := range all {
		byBlock[mark.Block] = mark
	}
	return byBlock
}

// FindBlocks returns the parts of the wanted blocks that may contain a timestamp within times, sorted by partition and
// sequence number. It rules out only whole standard blocks, so it also finds erased events, provided that the marks
// include them.
func FindBlocks(ctx context.Context, log Log, wanted []store.Block, times Times) (found []store.Block, err error) {
	f := NewFinder(log, wanted, times)
	isReady := func(c *Candidate) bool { return f.IsNarrow(c) || f.IsWanted(c) }
	err = f.UseMarks(ctx)
	for err == nil && slices.ContainsFunc(f.Candidates, func(c *Candidate) bool { return !isReady(c) }) {
		err = f.Refine(ctx, isReady)
	}
	if err != nil {
		return nil, err
	}
	f.SortBySequence(false)
	for _, c := range f.Candidates {
		last := len(found) - 1
		if last >= 0 && found[last].Partition == c.Partition && found[last].Last+1 == c.First {
			found[last].Last = c.Last
		} else {
			found = append(found, c.Block)
		}
	}
	return found, nil
}
