package pgstore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
)

// Your transactions do not change the ledgers, so that they need not wait for each other. They note the events that they acknowledge, and
// the ledger gets these after the commit:
//   - FinishTx does it when the handler has returned.
//   - Whoever takes leases away does it first. So if a process ends after its commit, the event does not come again.
//   - Whoever describes groups does it, too.
//
// If a lease is taken away before the commit, the commit fails. docs/design/transactions.md has the whole protocol.

// queueTake queues a statement for a change that may take leases away. The ledgers must be locked. The statement waits until no transaction is
// just committing, and keeps others from doing so. [pgStore.queueSurvivors] must follow.
func (p *pgStore) queueTake(batch *pgx.Batch, group int64, partitions []int) {
	batch.Queue(p.sql("ledger_take"), group, partitions, p.names.quoteName("acked"))
}

// queueNotes queues a statement that reads the notes in the ranges, if there are ranges.
func (g *groupStorage) queueNotes(batch *pgx.Batch, ranges []delivery.Range, r *reply) {
	if len(ranges) == 0 {
		return
	}
	partitions, first, last := flattenRanges(ranges)
	batch.Queue(g.sql("acked"), g.group.id, partitions, first, last).Query(func(rows pgx.Rows) error {
		r.notes = make(map[int][]delivery.Note)
		var partition int
		var note delivery.Note
		var claim int64
		_, err := pgx.ForEachRow(rows, []any{&partition, &note.Sequence, &claim, &note.Location}, func() error {
			note.Claim = uint64(claim)
			r.notes[partition] = append(r.notes[partition], note)
			return nil
		})
		return err
	})
}

func (p *pgStore) queueRemoveNotes(batch *pgx.Batch, group int64, partition int, notes []delivery.Note) {
	if len(notes) == 0 {
		return
	}
	locations := make([]string, len(notes))
	sequences := make([]int64, len(notes))
	for i := range notes {
		locations[i] = notes[i].Location
		sequences[i] = notes[i].Sequence
	}
	batch.Queue(p.sql("acked_remove"), locations, group, partition, sequences)
}

// readGroups describes groups of streams, sorted by the ID of the stream and by name. Streams has the names by ID. If names is nil, it
// describes all their groups. Read sends the statements.
func (p *pgStore) readGroups(
	ctx context.Context, streams map[int64]string, names []string, read func(queue func(*pgx.Batch)) error,
) (infos []rheo.GroupInfo, err error) {
	ids := slices.Collect(maps.Keys(streams))
	for round := 1; ; round++ {
		acked := make(map[groupKey][]int) // partitions by group
		err := read(func(batch *pgx.Batch) {
			batch.Queue(useGenericPlans)
			batch.Queue(p.sql("lookups_begin"))
			batch.Queue(p.sql("groups"), ids, names, p.clock.NowParameter(), storeparts.LastDeadLetters).Query(readGroupInfos(streams, &infos, acked))
		})
		if err != nil || len(acked) == 0 || round > 1 {
			return infos, err
		}
		for key, partitions := range acked {
			err := p.FinishNotes(ctx, key.stream, key.group, partitions)
			// Somebody may have deleted the group meanwhile. And if nobody knows whether the change was stored, the next round reads the ledgers as
			// they are.
			if err != nil && !errors.Is(err, rheo.ErrNotFound) && !errors.Is(err, rheo.ErrAmbiguous) {
				return nil, err
			}
		}
	}
}

// listLeases encodes the leases of a changed ledger for its column "leases", or returns "" if nobody needs them. The function has_lease has the format.
func (g *group) listLeases(c *delivery.Change) string {
	if !g.listsLeases.Load() {
		return ""
	}
	var ranges []string
	for run := range c.Ledger.All() {
		base := (c.NewVersion ^ int64(run.Claim)) >> 2
		if run.State == ledger.Leased {
			ranges = append(ranges, fmt.Sprintf("[%d,%d]", base+run.From, base+run.To))
		}
	}
	return "{" + strings.Join(ranges, ",") + "}"
}
