package ledger

import (
	"cmp"
	"fmt"
	"slices"
)

// This file provides crash recovery for a store with a write-ahead log. Instead of writing the whole ledger for each
// fetch, such a store logs a Record of which events the claim leased and how far it moved the cursor. After a restart,
// the store reads the last ledger, applies the later records with Restore, and calls ExpireAll.
//
// None of Rheo's own stores writes records, but third-party stores may. Package filestore applies the records that its
// earlier releases left behind (old_claims.go), and otherwise needs only ExpireAll.
//
// Records come from disk, so Restore validates them, and applying a record twice must be harmless.
// TestRestoreRepeatsAClaim compares the result with that of the original claim.

// Record describes the changes of a [Claim], for a store that keeps a log of changes since it last wrote the
// ledger. It does not include the events that the claim dead-lettered.
type Record struct {
	Claim    uint64
	Consumer string
	Expires  int64
	Spans    []Span
	// Before and After are the cursor before and after the claim.
	Before, After int64
	// Missed counts the new events that the partition no longer had. Behind lists the new events that are waiting for
	// an earlier event with the same key.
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
		case s.Strikes < 0 || s.Strikes > highestStrikes:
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

// ExpireAll makes every lease expire at now or earlier. A single-process store calls it after a restart. The events
// stay leased until another claim takes them. Suspects become due too, because they were only delayed to reserve them
// for the process that has now ended.
func (l *Ledger) ExpireAll(now int64) {
	before := l.runs
	l.runs = runList{} // rebuild the list, because runs that get the same time may have to merge
	for run := range before.all() {
		if run.State == Leased || run.isSuspect() {
			run.At = min(run.At, now)
		}
		l.runs.push(run)
	}
}
