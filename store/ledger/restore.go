package ledger

import (
	"cmp"
	"fmt"
	"slices"
)

// This file is crash recovery for a store with a write-ahead log. Such a store does not write the whole ledger for each
// fetch. It logs a Record of the claim: which ranges of events it has leased (spans), and how far it has moved the
// cursor, after which all events are new. After a restart the store reads the last ledger, applies the later records
// with Restore, and ends all leases with ExpireAll.
//
// No store of Rheo writes records. Package filestore applies those that its earlier releases have left (old_claims.go),
// and otherwise needs only ExpireAll. Stores of other people may use the whole file.
//
// Records are stored, so Restore trusts none, and applying one twice must give the same ledger.
// TestRestoreRepeatsAClaim compares the result with that of the claim itself.

// Record describes the changes of a [Claim], for a store that keeps a log of changes since it last wrote the
// ledger. It does not include the events that the claim dead-lettered.
type Record struct {
	Claim    uint64
	Consumer string
	Expires  int64
	Spans    []Span
	// Before and After are the cursor before and after the claim.
	Before, After int64
	// Missed counts new events that the partition no longer had. Behind has the new events that wait for an earlier event of their key.
	Missed int64
	Behind []Range
}

// Restore reapplies a recorded claim. The events of the spans become leased, even if they were finished. Restore
// returns [ErrCorrupt] and changes nothing if no claim could have produced the record. It also does so if the
// record begins beyond the cursor, because the record of an earlier claim is then missing.
func (l *Ledger) Restore(r Record) error {
	if err := l.checkRecord(&r); err != nil {
		return err
	}
	l.restoreCursor(r.After, r.Missed)
	var runs []Run
	for _, span := range r.Spans {
		runs = append(runs, newLeasedRun(r.Claim, r.Consumer, r.Expires, span))
	}
	for _, behind := range r.Behind {
		runs = append(runs, Run{From: behind.From, To: behind.To, State: Available})
	}
	slices.SortFunc(runs, func(a, b Run) int { return cmp.Compare(a.From, b.From) })
	l.runs.overwrite(runs)
	return nil
}

func (l *Ledger) checkRecord(r *Record) error {
	if r.Before < 0 || r.Before > l.cursor {
		return fmt.Errorf("%w: a claim begins at %d, beyond the cursor %d", ErrCorrupt, r.Before, l.cursor)
	}
	if r.Missed < 0 || r.Missed > max(0, r.After-r.Before) {
		return fmt.Errorf("%w: a claim from %d to %d has missed %d events", ErrCorrupt, r.Before, r.After, r.Missed)
	}
	if err := checkSpans(r.Spans, r.After); err != nil {
		return err
	}
	return checkBehind(r.Behind, r.After)
}

func checkSpans(spans []Span, cursor int64) error {
	previousEnd := int64(0)
	for i, s := range spans {
		switch {
		case s.From <= previousEnd || s.To < s.From:
			return fmt.Errorf("%w: span %d (%d..%d) is empty or out of order", ErrCorrupt, i, s.From, s.To)
		case s.To > cursor:
			return fmt.Errorf("%w: span %d ends at %d, beyond the cursor %d", ErrCorrupt, i, s.To, cursor)
		case s.Attempt < 1 || s.Attempt > highestAttempt:
			return fmt.Errorf("%w: span %d is on attempt %d", ErrCorrupt, i, s.Attempt)
		case s.Strikes < 0 || s.Strikes > highestStrikes: // an event gets strikes when its lease expires
			return fmt.Errorf("%w: span %d has %d strikes", ErrCorrupt, i, s.Strikes)
		}
		previousEnd = s.To
	}
	return nil
}

func checkBehind(behind []Range, cursor int64) error {
	previousEnd := int64(0)
	for _, r := range behind {
		if r.From <= previousEnd || r.To < r.From || r.To > cursor {
			return fmt.Errorf("%w: the events %d..%d that wait are empty, out of order, or beyond the cursor %d", ErrCorrupt, r.From, r.To, cursor)
		}
		previousEnd = r.To
	}
	return nil
}

// ExpireAll makes every lease expire at now, or earlier. A store that belongs to one process calls it after a restart.
// The events stay leased until another claim takes them. Suspects become due, too, because their delay only hid them
// from others for a process that has now ended.
func (l *Ledger) ExpireAll(now int64) {
	before := l.runs
	l.runs = runList{} // built anew, because runs with the same new time may have to merge
	for run := range before.all() {
		if run.State == Leased || run.isSuspect() {
			run.At = min(run.At, now)
		}
		l.runs.push(run)
	}
}
