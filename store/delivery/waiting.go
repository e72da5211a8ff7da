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
// This file connects steps with that package. rowsOf and newRowStorage serve other calls than a fetch, too.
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

// prepareRows gives each claim that needs waiting rows a reader for them. A failed fetch must leave all its ledgers unchanged. So if one claim
// needs rows, all claims get copies of their ledgers.
func (f *fetch) prepareRows(s *step, plan *storekit.Fetch, claims []claim) (err error) {
	needsCopies := false
	for i := range claims {
		c := &claims[i]
		if !plan.NeedsRows(c.Ledger) {
			continue
		}
		c.rows, err = s.rowsOf(c.Change)
		if err != nil {
			return err
		}
		needsCopies = needsCopies || c.rows != nil
		// In a flood, one hot key fills the log, so most new events must wait. To find other keys, the claim then reads the keys of Skim more events.
		// It must not lease events before their keys are known (LateKeys). TestFewFetchesGetPastAFlood needs that.
		flood := &f.partitions[c.Partition].rows // a waiting.Memory: it knows from earlier fetches whether there is a flood
		c.log.Skim += flood.Skim(c.Ledger)
		c.log.LateKeys = c.log.LateKeys && flood.AllowsLateKeys(c.Ledger)
	}
	if needsCopies {
		for i := range claims {
			claims[i].Ledger = claims[i].Ledger.Clone()
		}
	}
	return nil
}

// claimWithRows leases events of one partition, from its ledger and its waiting rows. It sets c.claimed and c.Waiting.
func (f *fetch) claimWithRows(ctx context.Context, reader Reader, plan *storekit.Fetch, c *claim) (err error) {
	log := c.log
	if c.keys != nil {
		log.Keys = c.keys.copyKeys() // a copy, so that the cache of event keys is not locked during a round trip
	}
	before := c.Ledger
	if c.hasUncheckedKeys() {
		c.Ledger = before.Clone()
	}
	c.claimed, c.Waiting, err = plan.ApplyWithRows(ctx, c.Ledger, log, f.newRowStorage(reader, c.Partition, c.rows))
	if err != nil || c.Waiting == nil || len(c.Waiting.Add) == 0 {
		return err
	}
	if err := c.checkKeys(ctx, reader); err != nil {
		return err
	}
	if c.hasUncheckedKeys() { // they are wrong, so the next pass reads them again
		c.Ledger = before
		c.Waiting = nil
		c.claimed = ledger.Claimed{KeyUnknown: true}
	}
	return nil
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
