package waiting

import (
	"iter"
	"slices"
	"sort"
)

// This file is the sorted list behind Index (index.go). The list may hold a million rows, and each fetch adds and
// removes a few, which in a single slice would move half of them every time. It is therefore split into chunks, like
// the leaves of a B-tree.
//
// The list doesn't store its order, so every call must pass the same comparison function, under which no two rows may
// be equal. Chunks must never be empty, because the search examines each chunk's last row. Index provides the locking.

type sortedRows [][]*Row

type rowOrder func(a, b *Row) int

// maxChunkRows is the size at which a chunk is split in two, which limits how many rows a change moves.
const maxChunkRows = 512

// findPosition returns where a row is, or where it would be inserted. The list must not be empty.
func (s sortedRows) findPosition(r *Row, order rowOrder) (chunk, i int, found bool) {
	lastChunk := len(s) - 1 // left out of the search, so that it gets the rows that sort after all others
	chunk = sort.Search(lastChunk, func(chunk int) bool {
		rows := s[chunk]
		return order(rows[len(rows)-1], r) >= 0
	})
	i, found = slices.BinarySearchFunc(s[chunk], r, order)
	return chunk, i, found
}

func (s *sortedRows) add(r *Row, order rowOrder) {
	if len(*s) == 0 {
		*s = sortedRows{{r}}
		return
	}
	chunk, i, _ := s.findPosition(r, order)
	rows := slices.Insert((*s)[chunk], i, r)
	(*s)[chunk] = rows
	if len(rows) == maxChunkRows {
		half := maxChunkRows / 2
		*s = slices.Replace(*s, chunk, chunk+1, slices.Clone(rows[:half]), slices.Clone(rows[half:]))
	}
}

// remove does nothing if the row isn't in the list.
func (s *sortedRows) remove(r *Row, order rowOrder) {
	if len(*s) == 0 {
		return
	}
	chunk, i, found := s.findPosition(r, order)
	if !found {
		return
	}
	(*s)[chunk] = slices.Delete((*s)[chunk], i, i+1)
	if len((*s)[chunk]) == 0 {
		*s = slices.Delete(*s, chunk, chunk+1)
	}
}

// walkFrom yields the rows in order, starting where first would sort.
func (s sortedRows) walkFrom(first *Row, order rowOrder) iter.Seq[*Row] {
	return func(yield func(*Row) bool) {
		if len(s) == 0 {
			return
		}
		firstChunk, skipped, _ := s.findPosition(first, order)
		for _, rows := range s[firstChunk:] {
			for _, r := range rows[skipped:] {
				if !yield(r) {
					return
				}
			}
			skipped = 0
		}
	}
}
