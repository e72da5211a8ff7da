package delivery

import (
	"context"
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// A ledger is stored as one value, so it must stay small. If many events wait for a retry or behind an earlier event of
// their key, package waiting parks them: it moves them out of the ledger into "waiting rows" of the store. A later
// fetch loads them back.
//
// This file connects steps with that package.
//
// Package waiting reads from the store, so it can fail with the ledger half changed. Always give it a copy, because the
// storage may share the original. TestWaitingRowsAgreeWithAModel runs this file with reads that fail.

var errNoRows = fmt.Errorf("%w: events of the group wait in rows that this store cannot read; upgrade it", rheo.ErrRefused)

// rowsOf returns the waiting rows of a ledger, or nil if the storage does not support them.
func (s *step) rowsOf(c *Change) (waiting.Source, error) {
	if reader, ok := s.reader.(WaitingReader); ok {
		return reader.Waiting(c.Partition), nil
	}
	if c.Ledger.Rows().Count > 0 {
		return nil, errNoRows
	}
	return nil, nil //nolint:nilnil // a ledger without rows needs none
}

// newRowStorage returns all that package waiting needs to read in one partition.
func (m *memory) newRowStorage(reader Reader, partition int, rows waiting.Source) waiting.Storage {
	readHashes := func(ctx context.Context, wanted []ledger.Range, receive func(int64, uint64)) error {
		ranges := make([]Range, len(wanted))
		for i, r := range wanted {
			ranges[i] = Range{partition, r.From, r.To}
		}
		return readAll(ctx, reader, ReadRequest{Ranges: ranges, KeysOnly: true, Receive: func(e *rheo.Event) bool {
			receive(e.Sequence, storekit.HashKey(e.Key))
			return true
		}})
	}
	return waiting.Storage{Source: rows, Memory: &m.partitions[partition].rows, ReadKeys: readHashes}
}
