package pgstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/settings"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file converts a group's progress between [Ledgers] and [Rows] for Store.Switch, once the group is paused and has
// no leases. The conversion is one transaction, so a crash leaves one layout or the other intact.
//
// Copying can take seconds, and every call that waited for it would tie up a connection. The locking is therefore
// optimistic. ledger_to_rows.go or ledger_from_rows.go first inserts rows that nobody else can see yet. The conversion
// then locks the group, checks that its progress is unchanged, and replaces the old layout.

const convertPage = 2000

// errProgressChanged means that the group changed during a conversion, for example by a replay. The conversion had no
// effect and must start over.
var errProgressChanged = fmt.Errorf("%w: other calls keep changing the group; try again", rheo.ErrUnavailable)

// conversion is one attempt to switch a group's layout.
type conversion struct {
	*groupStorage
	partitions []int
	send       sender // sends within the conversion's transaction

	// Set by queueState.
	exists, inRows bool
	config         rheo.GroupConfig
	now            int64 // in microseconds since 1970
	ledgers        reply
}

func newConversion(p *pgStore, g *group) *conversion {
	c := &conversion{groupStorage: &groupStorage{p, g}}
	for partition := range g.stream.partitions {
		c.partitions = append(c.partitions, partition)
	}
	return c
}

func (c *conversion) convertProgress(ctx context.Context, locksFirst bool) error {
	err := c.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) { batch.Queue(c.sql("ledger/convert_sweep"), c.group.id) })
	if err != nil {
		return err
	}
	var copied string
	err = c.pool.runTransaction(ctx, func(batch *pgx.Batch) {
		if locksFirst {
			c.queueLocks(batch)
		}
		c.queueVersion(batch, &copied)
		c.queueState(batch)
	}, func(last *pgx.Batch, send sender) error {
		c.send = send
		return c.copyAndLock(ctx, last, copied)
	})
	if err == nil || copied == "" || errors.Is(err, rheo.ErrAmbiguous) {
		return err
	}
	// A concurrent change can also make the copy itself fail, for example when it sees an event twice.
	var present string
	readErr := c.sendRead(ctx, func(batch *pgx.Batch) { c.queueVersion(batch, &present) })
	if readErr == nil && present != copied {
		return errProgressChanged
	}
	return err
}

// copyAndLock copies the progress, locks the group, and checks that the progress still has the given version. The
// statements that replace the old layout are queued in last.
func (c *conversion) copyAndLock(ctx context.Context, last *pgx.Batch, version string) error {
	if err := c.checkLayout(); err != nil {
		return err
	}
	copyProgress := c.copyToRows
	if c.inRows {
		copyProgress = c.copyToLedgers
	}
	if err := copyProgress(ctx, last); err != nil {
		return err
	}
	var present string
	err := c.send(ctx, func(batch *pgx.Batch) {
		c.queueLocks(batch)
		c.queueVersion(batch, &present)
	})
	if err == nil && present != version {
		return errProgressChanged
	}
	return err
}

// queueLocks takes the locks that stop anyone else from changing the group's progress.
func (c *conversion) queueLocks(batch *pgx.Batch) {
	batch.Queue(c.sql("ledger/convert_lock"), c.group.id)
	batch.Queue(c.sql("ledger/lock"), c.group.stream.id, c.group.id, c.partitions)
	if c.group.rows != nil {
		batch.Queue(c.sql("ledger/convert_freeze"), c.group.id, c.partitions)
	}
}

// queueVersion reads the version of the group's progress, or "" if the group is gone.
func (c *conversion) queueVersion(batch *pgx.Batch, version *string) {
	*version = ""
	batch.Queue(c.sql("ledger/convert_version"), c.group.id).QueryRow(scanRow(new(bool), version))
}

// queueState reads the group and its ledgers. Call checkLayout once the batch has been sent.
func (c *conversion) queueState(batch *pgx.Batch) {
	batch.Queue(c.sql("ledger/convert_state"), c.group.id, c.clock.NowParameter()).QueryRow(func(row pgx.Row) error {
		var document string
		if err := scanRow(&c.exists, &c.inRows, &document, &c.now)(row); err != nil {
			return err
		}
		stored, err := settings.DecodeGroup(document)
		c.config = stored.GroupConfig
		return err
	})
	c.ledgers = reply{}
	batch.Queue(c.sql("ledger/read"), c.group.stream.id, c.group.id, c.partitions).Query(c.ledgers.readRows)
}

// checkLayout fails if another process has deleted or switched the group.
func (c *conversion) checkLayout() error {
	switch {
	case !c.exists:
		return storekit.ErrNoGroup
	case c.inRows != (c.group.rows != nil):
		return errProgressChanged
	}
	return nil
}
