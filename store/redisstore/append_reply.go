package redisstore

import (
	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file parses the reply of append.lua, and must change together with that script. The reply is the partition's
// last sequence before the append, followed by one of:
//
//	duplicates      the other events were appended, with consecutive sequences
//	duplicates, 1   nothing was appended, because a duplicate's bytes differ from the stored event's
//	nil             nothing was appended, because the partition doesn't end at the expected sequence
//
// A duplicate is an event whose ID is already in the partition. Producers must be able to retry, so a duplicate is an
// error only if its content differs. The script can't compare JSON by value, so this file makes that decision.

// duplicate is one element of the reply's list of duplicates, which is sorted by batchIndex.
type duplicate struct {
	batchIndex int   // the index in partitionAppend.indexes
	sequence   int64 // the stored event's sequence
	entry      any   // the stored XRANGE entry, or nil if it was removed from the log
}

func parseDuplicate(item any) duplicate {
	const fields = 3
	numbers := leadingIntegers(item)
	d := duplicate{batchIndex: int(numbers[0]) - 1, sequence: numbers[1]} // Lua counts from 1
	list, _ := item.([]any)
	if len(list) == fields {
		d.entry = list[2]
	}
	return d
}

// hasDifferentBytes reports whether the script refused the append because a duplicate's bytes differ.
func hasDifferentBytes(reply any) bool {
	list, _ := reply.([]any)
	return len(list) == 3
}

// useStoredTexts handles duplicates whose bytes differ from the stored events. It returns [rheo.ErrConflict] if their
// content really differs. Otherwise it substitutes the stored bytes in the call's arguments, so that a retry succeeds.
func (a *partitionAppend) useStoredTexts(c *call, events []rheo.Event) error {
	duplicates, _ := c.reply.([]any)[1].([]any)
	texts := c.args[len(c.args)-len(a.indexes):] // the events are the last arguments
	for _, item := range duplicates {
		d := parseDuplicate(item)
		e := events[a.indexes[d.batchIndex]]
		if err := a.readDuplicate(d, &e); err != nil {
			return err
		}
		texts[d.batchIndex] = encodeEvent(&e)
	}
	return nil
}

// readReply updates this partition's events in stored to match what Redis has, and returns the number of duplicates.
func (a *partitionAppend) readReply(r store.AppendRequest, reply any, stored []rheo.Event) (int, error) {
	pair, _ := reply.([]any)
	if len(pair) != 2 {
		return 0, appendScript.unexpectedReply()
	}
	last, _ := pair[0].(int64)
	duplicates, wasAsExpected := pair[1].([]any)
	if !wasAsExpected {
		return 0, storeparts.UnexpectedLast(a.part.number, r.Expected[a.part.number], last)
	}
	count := len(duplicates) + len(a.repeats)
	for batchIndex, index := range a.indexes {
		if len(duplicates) > 0 {
			next := parseDuplicate(duplicates[0])
			if next.batchIndex == batchIndex {
				if err := a.readDuplicate(next, &stored[index]); err != nil {
					return 0, err
				}
				duplicates = duplicates[1:]
				continue
			}
		}
		last++
		stored[index].Sequence = last
	}
	for index, first := range a.repeats {
		stored[index] = storequery.CloneEvent(&stored[first])
	}
	return count, nil
}

// readDuplicate overwrites e with the stored event, and returns [rheo.ErrConflict] if they differ. If the stored entry
// is gone, it only sets the sequence.
func (a *partitionAppend) readDuplicate(d duplicate, e *rheo.Event) error {
	if d.entry == nil {
		e.Sequence = d.sequence
		return nil
	}
	existing, err := decodeEntry(a.part, d.entry)
	if err != nil {
		return err
	}
	err = storekit.CheckDuplicate(&existing, e)
	*e = existing
	return err
}
