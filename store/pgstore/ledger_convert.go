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

// This file converts the progress of a paused group without leases to the other layout, for Store.Switch. That is one
// transaction, so that a crash leaves either layout whole.
//
// The copy can take seconds, and each call that waited for it would keep a connection of its service. So the locking is
// optimistic: ledger_to_rows.go or ledger_from_rows.go only add rows that nobody else sees yet. Then the conversion locks
// the group, checks that its progress is unchanged, and replaces the old layout.

// convertPage is how many events one statement converts.
const convertPage = 2000

// errProgressChanged means that a conversion must begin again, for example after a replay. It has changed nothing.
var errProgressChanged = fmt.Errorf("%w: other calls keep changing the group; try again", rheo.ErrUnavailable)

// conversion is one try to switch a group.
type conversion struct {
	*groupStorage
	partitions []int
	send       sender // in its transaction

	// queueState reads these.
	exists, inRows bool
	config         rheo.GroupConfig
	now            int64 // in microseconds since 1970, like all times here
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
	// A change can also make the copy fail, for example if that meets an event twice.
	var present string
	readErr := c.sendRead(ctx, func(batch *pgx.Batch) { c.queueVersion(batch, &present) })
	if readErr == nil && present != copied {
		return errProgressChanged
	}
	return err
}

// copyAndLock copies the given version of the progress. It queues the statements that replace the old layout in last.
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

// queueLocks queues the statements after which nobody else can change the progress.
func (c *conversion) queueLocks(batch *pgx.Batch) {
	batch.Queue(c.sql("ledger/convert_lock"), c.group.id)
	batch.Queue(c.sql("ledger/lock"), c.group.stream.id, c.group.id, c.partitions)
	if c.group.rows != nil {
		batch.Queue(c.sql("ledger/convert_freeze"), c.group.id, c.partitions)
	}
}

// queueVersion queues a statement that reads the version of the progress. That is empty if the group is gone.
func (c *conversion) queueVersion(batch *pgx.Batch, version *string) {
	*version = ""
	batch.Queue(c.sql("ledger/convert_version"), c.group.id).QueryRow(scanRow(new(bool), version))
}

// queueState queues the statements that read the group and its ledgers. Call checkLayout afterwards.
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

// checkLayout fails if somebody else has deleted or switched the group.
func (c *conversion) checkLayout() error {
	switch {
	case !c.exists:
		return storekit.ErrNoGroup
	case c.inRows != (c.group.rows != nil):
		return errProgressChanged
	}
	return nil
}
