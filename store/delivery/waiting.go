package delivery

import (
	"context"
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file connects steps to package waiting, which keeps ledgers small by parking delayed and blocked events in
// separate "waiting rows".
//
// Package waiting reads from the store, so it can fail with the ledger half changed. Always give it a copy, because the
// storage may share the original. TestWaitingRowsAgreeWithAModel exercises this file with failing reads.

var errNoRows = fmt.Errorf("%w: events of the group wait in rows that this store cannot read; upgrade it", rheo.ErrRefused)

// rowsOf returns the source of a ledger's waiting rows, or nil if the storage doesn't support them.
func (s *step) rowsOf(c *Change) (waiting.Source, error) {
	if reader, ok := s.reader.(WaitingReader); ok {
		return reader.Waiting(c.Partition), nil
	}
	if c.Ledger.Rows().Count > 0 {
		return nil, errNoRows
	}
	return nil, nil //nolint:nilnil // a ledger without rows needs none
}

func (m *memory) newRowStorage(reader Reader, partition int, rows waiting.Source) waiting.Storage {
	readHashes := func(ctx context.Context, wanted []ledger.Range, receive func(int64, uint64)) error {
		ranges := make([]Range, len(wanted))
		for i, r := range wanted {
			ranges[i] = Range{partition, r.From, r.To}
		}
		return readAll(ctx, reader, ReadRequest{Ranges: ranges, KeysOnly: true, Receive: func(e *rheo.Event) bool {
			receive(e.Sequence, storeparts.HashKey(e.Key))
			return true
		}})
	}
	return waiting.Storage{Source: rows, Memory: &m.partitions[partition].rows, ReadKeys: readHashes}
}
