package marks

import (
	"context"
	"errors"
	"slices"

	"github.com/rheo-go/rheo/store"
)

// A Finder narrows a search down. It begins with a few large blocks as candidates, and drops those whose times cannot
// match. Each call of Refine replaces some of the others by their sixteen parts, and drops again. So one hour in a
// million events is found after about three reads of marks. If a mark is missing, the finder measures the block and
// saves the result for later searches.

// Log is the log of a stream, as it was when a search began.
type Log struct {
	Marks       store.TimeMarks
	First, Last []int64 // the sequences of the first and the last event, by partition
}

// Finder keeps the candidates of one search. The search sorts them, reads the first ones if they are ready, and otherwise calls Refine.
type Finder struct {
	// Candidates do not overlap. The search removes or shortens those that it has read.
	Candidates []*Candidate
	// Step is the largest number of events that one call to the store may read.
	Step int64

	log     Log
	times   Times
	width   int // how many candidates Refine works on, besides the first of each partition
	round   int
	unsaved []store.TimeMark
	saveErr error // after the first one, the finder saves nothing
}

// FirstStep is the [Finder].Step that a search begins with. It takes a database some tens of milliseconds.
const FirstStep = 20_000

const (
	// fewEvents are quicker to read than their marks.
	fewEvents = 1024
	maxWidth  = 64
	// maxBlocks limits a request for marks.
	maxBlocks = 2000
)

// NewFinder returns a finder for the events of the wanted blocks, at most one for each partition, that have one of the times. It needs no
// marks. Call UseMarks if the times matter.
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

// UseMarks divides the candidates into blocks with marks, unless they have only few events.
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

// IsNarrow reports whether marks can say no more about a candidate.
func (f *Finder) IsNarrow(c *Candidate) bool { return !c.hasMark || c.isExact && c.isSmall() }

// IsWanted reports whether all events of a candidate have one of the wanted times.
func (f *Finder) IsWanted(c *Candidate) bool { return c.Times.Intersect(f.times) == c.Times }

// Pause tells the finder that much time may pass until the next call. The log may go back meanwhile, as in a failover. So the finder
// will make no mark from what it has read so far.
func (f *Finder) Pause() {
	f.round++
	f.width = 1
}

// SlowDown makes the steps smaller if err says that the last one took too long. It reports whether the step is worth another try.
func (f *Finder) SlowDown(err error) bool {
	const smallestStep = 8
	if !errors.Is(err, store.ErrStatementTimeout) || f.Step <= smallestStep {
		return false
	}
	f.Step /= 8
	return true
}

// Refine learns more about the first candidates that are not ready: it replaces large blocks by their parts, and measures small ones.
// Each call works on more of them than the one before, so that a long way takes few round trips.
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

// splitLarge returns the next smaller blocks that the log still has.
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

// splitSmall returns parts for which no store keeps marks.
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

// readMarks gives the candidates the times of their marks.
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

// measureTimes gives the candidates the times of their events.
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
		if !ok { // the log has become shorter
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

// setExact also makes the marks of the larger blocks that have waited only for this one.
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

// save keeps its error to itself, because a search must also work for somebody who may only read.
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

// FindBlocks returns the parts of the wanted blocks that can have one of the times, by partition and sequence. It rules out only whole blocks
// with a mark, so it misses no erased event if the marks have them.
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
