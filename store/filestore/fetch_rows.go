package filestore

import (
	"context"
	"errors"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// errMovesRows says that a claim has to load or park events. The claims log is not synced, so only the committer may do that.
var errMovesRows = errors.New("the claim changes rows")

// applyInMemory applies the fetch to the ledger. After an error nothing has changed. The caller holds the lock of the progress, and no commit
// blocks it.
func (c *fetchCall) applyInMemory(ctx context.Context, pr *progress, selection *ledger.Selection) (ledger.Claimed, error) {
	if !c.fetch.NeedsRows(pr.ledger) {
		return c.fetch.Apply(pr.ledger, pr.describeLog(selection)), nil
	}
	l := pr.ledger.Clone()
	claimed, w, err := c.fetch.ApplyWithRows(ctx, l, pr.describeLog(selection), waiting.Storage{
		Source: storedRows(c.dir.db, pr), Memory: &pr.rows,
		ReadKeys: func(context.Context, []ledger.Range, func(int64, uint64)) error { return errMovesRows }, // only parking reads keys
	})
	switch {
	case err != nil:
		return claimed, err
	case w != nil:
		return claimed, errMovesRows
	}
	pr.ledger = l
	return claimed, nil
}

// claimInCommit is claimSelected for a claim that changes rows. It returns when they are on disk, together with the ledger.
func (c *fetchCall) claimInCommit(ctx context.Context, pr *progress, cursor int64, selection *ledger.Selection) (isDone bool, err error) {
	var claimed ledger.Claimed
	apply := func(b *batch) (w *waiting.Write, err error) {
		change := b.changeLedger(pr)
		pr.mu.Lock()
		defer pr.mu.Unlock()
		if c.fetch.HasFilter() && pr.ledger.Cursor() != cursor {
			return nil, nil
		}
		change.prepareUndo(true)
		if claimed, w, err = c.fetch.ApplyWithRows(ctx, pr.ledger, pr.describeLog(selection), b.rowStorage(pr)); err != nil {
			return nil, err
		}
		if claimed.Changed() {
			change.markChanged()
		}
		c.noteClaimed(pr, &claimed)
		isDone = claimed.Changed() || !claimed.KeyUnknown
		return w, nil
	}
	err = c.dir.committer.commit(ctx, 0, func(b *batch) error {
		if err := c.group.checkExists(); err != nil {
			return err
		}
		w, err := apply(b)
		if err == nil {
			err = b.writeRows(w)
		}
		if err != nil {
			return b.failAll(err)
		}
		return nil
	})
	if err == nil {
		c.fetch.Took(pr.partition.number, claimed)
	}
	return isDone, err
}

// rowStorage returns what the committer needs to load and park events.
func (b *batch) rowStorage(pr *progress) waiting.Storage {
	readKeys := func(_ context.Context, ranges []ledger.Range, receive func(sequence int64, key uint64)) error {
		for _, r := range ranges {
			keys, err := pr.partition.readKeys(b.dir.db, store.Range(r))
			if err != nil {
				return err
			}
			for i, key := range keys {
				receive(r.From+int64(i), storekit.HashKey(key))
			}
		}
		return nil
	}
	return waiting.Storage{Source: b.stagedRows(), Memory: &pr.rows, ReadKeys: readKeys}
}
