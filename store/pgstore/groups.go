package pgstore

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/settings"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file creates, changes and describes groups. The settings of a group are one JSON document in its row, which
// package settings edits. A change needs no lock: it replaces the document only if that has not changed since the read,
// and otherwise begins again.

// group has what never changes of a group, and what this process knows about its progress.
type group struct {
	id       int64
	identity string
	stream   *stream
	name     string
	// Either rows or ledgers is nil. After a switch, the process looks the group up again.
	rows    *rowsGroup
	ledgers *delivery.Group
	// listsLeases is true if this process fills the column leases of the ledgers. Only the commits of [HandlePgxTx] need it.
	listsLeases atomic.Bool
}

type groupKey struct{ stream, group string }

// EnsureGroup implements [rheo.Store].
func (p *pgStore) EnsureGroup(ctx context.Context, streamName, name string, wanted rheo.GroupConfig, after []int64) error {
	return p.withStream(ctx, streamName, func(s *stream) error { return p.ensureGroup(ctx, s, name, wanted, after) })
}

func (p *pgStore) ensureGroup(ctx context.Context, s *stream, name string, wanted rheo.GroupConfig, after []int64) error {
	if len(after) != s.partitions {
		return p.dropStream(s)
	}
	for {
		config, err := settings.NewGroup(ctx, wanted)
		if err != nil {
			return err
		}
		var isNew bool
		var existing storedConfig
		err = p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
			id := storekit.RandomKey()
			batch.Queue(p.sql("trim_await_new_group"), s.id, name)
			batch.Queue(p.sql("confirm"), s.name)
			batch.Queue(p.sql("group_create"), s.id, s.name, name, config.Document(), p.clock.NowParameter(), after, id).Exec(noteInserted(&isNew))
			batch.Queue(p.sql("rows/start"), id)
			p.queueFindConfig(batch, s, name, &existing)
		})
		if err != nil || isNew {
			return err
		}
		if !existing.found {
			return p.dropStream(s)
		}
		if done, err := p.tryEdit(ctx, s, existing, settings.EnsureGroup(ctx, wanted)); err != nil || done {
			return err
		}
	}
}

func (p *pgStore) queueFindConfig(batch *pgx.Batch, s *stream, name string, config *storedConfig) {
	batch.Queue(p.sql("group_find"), s.id, name).QueryRow(scanRow(&config.found, &config.id, &config.encoded, nil, nil, nil))
}

// tryEdit changes the settings of a group. If somebody else has changed them meanwhile, done is false.
func (p *pgStore) tryEdit(ctx context.Context, s *stream, existing storedConfig, edit settings.GroupEdit) (done bool, err error) {
	stored, err := settings.DecodeGroup(string(existing.encoded))
	if err != nil {
		return false, err
	}
	edited, err := edit(stored)
	if err != nil {
		return false, err
	}
	done, err = p.changeConfig(ctx, p.sql("group_change"), existing, edited.Document())
	if done && !reflect.DeepEqual(stored.Filter, edited.Filter) { // consumers must learn which notices concern them now
		p.notifyWatchers(s.name)
	}
	return done, err
}

// findGroup returns the group. It asks the database only the first time.
func (p *pgStore) findGroup(ctx context.Context, streamName, name string) (*group, error) {
	s, err := p.findStream(ctx, streamName)
	if err != nil {
		return nil, err
	}
	key := groupKey{streamName, name}
	if cached, ok := p.groups.Load(key); ok && cached.(*group).stream == s {
		return cached.(*group), nil
	}
	g := &group{stream: s, name: name}
	var found, inRows bool
	var encoded []byte
	var hash int64
	var createdAt time.Time
	err = p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		batch.Queue(p.sql("group_find"), s.id, name).QueryRow(scanRow(&found, &g.id, &encoded, &createdAt, &inRows, &hash))
	})
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, p.explainMissing(ctx, s, storekit.ErrNoGroup)
	}
	g.identity = storekit.Identity(createdAt, g.id)
	if inRows {
		g.rows = p.newRowsGroup(g, string(encoded), hash)
	} else {
		g.ledgers = p.ledgers.NewGroup(&groupStorage{p, g}, delivery.Options{
			Name: name, ID: g.identity, Partitions: s.partitions, Config: string(encoded), LateKeys: true, Appended: s.appended,
			Clock: p.options.Clock,
		})
	}
	if cached, loaded := p.groups.LoadOrStore(key, g); loaded && cached.(*group).stream == s {
		return cached.(*group), nil
	}
	p.groups.Store(key, g) // in place of the group of a stream that no longer exists
	return g, nil
}

// explainMissing returns err. But if a group is missing because its stream was deleted, it says so. Call it without a connection of the pool.
func (p *pgStore) explainMissing(ctx context.Context, s *stream, err error) error {
	if !errors.Is(err, storekit.ErrNoGroup) {
		return err
	}
	if missing := p.readStream(ctx, s, func(*pgx.Batch) {}); missing != nil {
		return missing
	}
	return err
}

// PauseGroup implements [rheo.Store].
func (p *pgStore) PauseGroup(ctx context.Context, stream, name, reason string, until time.Time) error {
	return p.editGroup(ctx, stream, name, settings.PauseGroup(reason, until))
}

// SetOrdering implements [rheo.Reorderer].
func (p *pgStore) SetOrdering(ctx context.Context, stream, name string, ordering rheo.Ordering) error {
	if err := p.editGroup(ctx, stream, name, settings.SetOrdering(ctx, ordering)); err != nil {
		return err
	}
	p.groups.Delete(groupKey{stream, name}) // somebody may have switched it
	return p.changeProgress(ctx, stream, name,
		func(*rowsGroup) error { return nil }, // the next fetch notices
		func() error { return p.ledgers.RewriteLedgers(ctx, stream, name) })
}

// editGroup changes the configuration or the pause of a group, and wakes its consumers.
func (p *pgStore) editGroup(ctx context.Context, streamName, name string, edit settings.GroupEdit) error {
	return p.withStream(ctx, streamName, func(s *stream) error {
		for done := false; !done; {
			var existing storedConfig
			err := p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
				batch.Queue(p.sql("confirm"), s.name) // an interrupted call may have made the change already
				p.queueFindConfig(batch, s, name, &existing)
			})
			if err != nil {
				return err
			}
			if !existing.found {
				return p.explainMissing(ctx, s, storekit.ErrNoGroup)
			}
			done, err = p.tryEdit(ctx, s, existing, edit)
			if err != nil {
				return err
			}
		}
		p.notifyWatchers(s.name)
		return nil
	})
}

// KeepAlive implements [rheo.Store]. If another process has locked a group to do the same, it leaves the group out.
func (p *pgStore) KeepAlive(ctx context.Context, groups []store.GroupName) error {
	if err := p.begin(ctx); err != nil {
		return err
	}
	streams, names := splitNames(groups)
	return p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		batch.Queue(p.sql("keep_alive"), streams, names, p.clock.NowParameter())
		batch.Queue("COMMIT AND CHAIN") // the check can take long while an old snapshot is open
		batch.Queue(p.sql("moved_check"), streams)
		batch.Queue("COMMIT AND CHAIN")
		batch.Queue(p.sql("rows/sweep"), streams, names, p.clock.NowParameter())
	})
}

// FindDue implements [store.DueFinder].
func (p *pgStore) FindDue(ctx context.Context, groups []store.GroupName) (due []store.GroupName, err error) {
	if err := p.begin(ctx); err != nil {
		return nil, err
	}
	streams, names := splitNames(groups)
	served := make([]bool, len(groups))
	for i, name := range groups {
		g := p.watches.findGroup(name.Stream, name.Group)
		served[i] = g != nil && g.isServed() && !p.options.WithoutNotify
	}
	err = p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		due = nil
		batch.Queue(p.sql("due_groups"), streams, names, p.clock.NowParameter(), served).Query(func(rows pgx.Rows) (err error) {
			due, err = pgx.CollectRows(rows, pgx.RowToStructByPos[store.GroupName])
			return err
		})
	})
	return due, err
}

func splitNames(groups []store.GroupName) (streams, names []string) {
	for _, g := range groups {
		streams = append(streams, g.Stream)
		names = append(names, g.Group)
	}
	return streams, names
}

// Groups implements [rheo.Store].
func (p *pgStore) Groups(ctx context.Context, streamName string, names ...string) (infos []rheo.GroupInfo, err error) {
	err = p.withStream(ctx, streamName, func(s *stream) error {
		infos, err = p.readGroups(ctx, map[int64]string{s.id: s.name}, names, func(queue func(*pgx.Batch)) error {
			return p.readStream(ctx, s, queue)
		})
		return err
	})
	if storeparts.IsAwaited(ctx) {
		p.passOtherTypes(infos)
	}
	return infos, err
}

// groupRow describes a group in one partition.
type groupRow struct {
	stream     int64
	id         int64
	name       string
	config     []byte
	createdAt  time.Time
	seenAt     time.Time
	ledger     delivery.Row
	now        int64 // microseconds since 1970
	unfinished *time.Time
	dead       int64
	failedAt   *time.Time // of the last dead letter
	// The notes of the events that transactions have acknowledged, and that are still open in the ledger.
	noteSequences, noteClaims []int64
	counts                    []byte // a [rowsCounts] as JSON; nil if the group has ledgers
}

// readGroupInfos returns a function that reads rows, which are sorted by group and partition. It fills infos, and noted with the
// partitions whose OldestUnfinished must be read again.
func readGroupInfos(streams map[int64]string, infos *[]rheo.GroupInfo, noted *[]notedPartition) func(pgx.Rows) error {
	*infos = nil
	*noted = nil
	return func(rows pgx.Rows) error {
		var r groupRow
		targets := []any{
			&r.stream, &r.id, &r.name, &r.config, &r.createdAt, &r.seenAt, &r.ledger.Partition, &r.ledger.Cursor, &r.ledger.Encoded,
			&r.ledger.First, &r.ledger.Last, &r.now, &r.unfinished, &r.dead, &r.failedAt, &r.noteSequences, &r.noteClaims, &r.counts,
		}
		_, err := pgx.ForEachRow(rows, targets, func() error {
			if n := len(*infos); n == 0 || (*infos)[n-1].Name != r.name || (*infos)[n-1].Stream != streams[r.stream] {
				config, err := settings.DecodeGroup(string(r.config))
				if err != nil {
					return err
				}
				now := time.UnixMicro(r.now)
				*infos = append(*infos, rheo.GroupInfo{
					Stream: streams[r.stream], Name: r.name, CreatedAt: r.createdAt.UTC(), Idle: max(0, now.Sub(r.seenAt)),
					ID: storekit.Identity(r.createdAt, r.id),
				})
				config.Describe(&(*infos)[n], now)
			}
			info := &(*infos)[len(*infos)-1]
			info.DeadLetters += r.dead
			if r.failedAt != nil {
				storeparts.NoteFailure(info, *r.failedAt)
			}
			partition, hasMoved, err := r.describePartition()
			if hasMoved && partition.Lag > 0 {
				*noted = append(*noted, notedPartition{r.stream, len(*infos) - 1, partition.Partition})
			}
			info.Partitions = append(info.Partitions, partition)
			return err
		})
		return err
	}
}

// describePartition returns the progress of the group. HasMoved is true if the server has looked up the wrong event for OldestUnfinished.
func (r *groupRow) describePartition() (info rheo.PartitionInfo, hasMoved bool, err error) {
	if r.counts == nil {
		info, hasMoved, err = r.describeLedger()
	} else {
		var counts rowsCounts
		err = json.Unmarshal(r.counts, &counts)
		info = counts.describePartition(r.ledger.Partition, r.ledger.First, r.ledger.Last)
	}
	if info.Lag > 0 && r.unfinished != nil {
		info.OldestUnfinished = r.unfinished.UTC()
	}
	return info, hasMoved, err
}

// readGroups describes groups of streams, sorted by the ID of the stream and by name. Streams has the names by ID. If names is nil, it
// describes all their groups. Read sends the statements.
func (p *pgStore) readGroups(
	ctx context.Context, streams map[int64]string, names []string, read func(queue func(*pgx.Batch)) error,
) (infos []rheo.GroupInfo, err error) {
	ids := slices.Collect(maps.Keys(streams))
	var noted []notedPartition
	err = read(func(batch *pgx.Batch) {
		batch.Queue(p.sql("generic_plans"))
		batch.Queue(p.sql("lookups_begin"))
		batch.Queue(p.sql("groups"), ids, names, p.clock.NowParameter(), storeparts.LastDeadLetters).Query(readGroupInfos(streams, &infos, &noted))
	})
	if err == nil && len(noted) > 0 {
		err = p.readOldestUnfinished(ctx, infos, noted)
	}
	for i := range infos {
		storekit.SumPartitions(&infos[i])
	}
	return infos, err
}
