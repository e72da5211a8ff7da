package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/settings"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file creates, configures and describes groups. A group's settings are one JSON document in its row, which
// package settings edits under the stream lock.

type group struct {
	id       int64
	identity string
	stream   *stream
	name     string
	delivery *delivery.Group
	// addedLetters counts the dead letters that this process has added since Settle last refreshed the saved count.
	addedLetters atomic.Int64
	hasQueues    atomic.Bool // the group's rows in ledger_queues exist; see delivery_queue.go
	forecast     txForecast
}

type groupRow struct {
	id        int64
	createdAt int64
	config    settings.Group
	encoded   []byte // config as it is stored
	hasQueues bool
}

func scanGroup(rows *sql.Rows, r *groupRow) error {
	if err := rows.Scan(&r.id, &r.createdAt, &r.encoded, &r.hasQueues); err != nil {
		return err
	}
	return r.decode()
}

func (r *groupRow) identity() string { return storeparts.Identity(time.UnixMicro(r.createdAt), r.id) }

func (r *groupRow) decode() (err error) {
	r.config, err = settings.DecodeGroup(string(r.encoded))
	return err
}

func (s *stream) readGroupRow(ctx context.Context, q *session, name string) (*groupRow, error) {
	rows, err := queryRows(ctx, q, scanGroup, "find-group", s.id, name)
	if err != nil || len(rows) == 0 {
		return nil, cmp.Or(err, storeparts.ErrNoGroup)
	}
	return &rows[0], nil
}

// editGroupRow applies an edit to the group's configuration. The caller must hold the stream lock.
func (q *session) editGroupRow(ctx context.Context, row *groupRow, edit settings.GroupEdit) error {
	edited, err := edit(row.config)
	if err != nil || edited.Document() == row.config.Document() {
		return err
	}
	_, err = q.exec(ctx, "configure-group", row.id, private(edited.Document()), edited.Until)
	return err
}

func (m *mysqlStore) newGroup(s *stream, name string, row *groupRow) *group {
	g := &group{id: row.id, identity: row.identity(), stream: s, name: name}
	g.hasQueues.Store(row.hasQueues)
	g.delivery = m.NewGroup(&groupStorage{eventSource{s, m.pool}, g}, delivery.Options{
		Name: name, ID: row.identity(), Partitions: s.partitions, Config: string(row.encoded), LateKeys: true, Appended: s.appended,
		Clock: m.options.Clock,
	})
	return g
}

// readGroup reads a group and its stream from the database, and refreshes the cache.
func (m *mysqlStore) readGroup(ctx context.Context, streamName, name string) (*group, error) {
	s, err := m.readStream(ctx, streamName)
	if err != nil {
		return nil, err
	}
	row, err := s.readGroupRow(ctx, m.pool, name)
	if errors.Is(err, storeparts.ErrNoGroup) {
		s.groups.Delete(name)
	}
	if err != nil {
		return nil, err
	}
	if cached, ok := s.groups.Load(name); ok && cached.(*group).id == row.id {
		cached.(*group).hasQueues.Store(row.hasQueues) // a failover may have lost the queue rows
		return cached.(*group), nil
	}
	g := m.newGroup(s, name, row)
	s.groups.Store(name, g)
	return g, nil
}

func (m *mysqlStore) findGroup(
	ctx context.Context, streamName, name string, fresh bool, read func(ctx context.Context, stream, name string) (*group, error),
) (*group, error) {
	if err := m.beginCall(ctx); err != nil {
		return nil, err
	}
	if g := m.cachedGroup(streamName, name); g != nil && !fresh {
		return g, nil
	}
	return read(ctx, streamName, name)
}

func (m *mysqlStore) cachedGroup(streamName, name string) *group {
	s := m.cachedStream(streamName)
	if s == nil {
		return nil
	}
	cached, _ := s.groups.Load(name)
	g, _ := cached.(*group)
	return g
}

// EnsureGroup implements [rheo.Store].
func (m *mysqlStore) EnsureGroup(ctx context.Context, streamName, name string, wanted rheo.GroupConfig, after []int64) error {
	s, err := m.readStream(ctx, streamName)
	if err != nil {
		return err
	}
	edit := settings.EnsureGroup(ctx, wanted)
	existing, err := s.readGroupRow(ctx, m.pool, name)
	if err != nil && !errors.Is(err, storeparts.ErrNoGroup) {
		return err
	}
	// Avoid the stream lock if nothing changes, because a repair of any group can hold that lock for a long time.
	if existing != nil {
		edited, err := edit(existing.config)
		if err != nil {
			return err
		}
		if edited.Document() == existing.config.Document() {
			return m.Confirm(ctx, streamName)
		}
	}
	return m.changeStream(ctx, s, func(q *session) error {
		row, err := s.readGroupRow(ctx, q, name)
		if errors.Is(err, storeparts.ErrNoGroup) {
			return s.createGroup(ctx, q, name, wanted, after)
		}
		if err != nil {
			return err
		}
		return q.editGroupRow(ctx, row, edit)
	})
}

func (s *stream) createGroup(ctx context.Context, q *session, name string, wanted rheo.GroupConfig, after []int64) error {
	config, err := settings.NewGroup(ctx, wanted)
	if err != nil {
		return err
	}
	cursors, err := s.findCursors(ctx, q, after)
	if err != nil {
		return err
	}
	id := storeparts.RandomVersion()
	if _, err := q.exec(ctx, "create-group", id, s.id, name, private(config.Document()), q.store.nowInSQL()); err != nil {
		return err
	}
	if err := q.createLedgers(ctx, id, cursors); err != nil {
		return err
	}
	return q.createQueues(ctx, id)
}

func (q *session) createLedgers(ctx context.Context, group int64, cursors []int64) error {
	ledgers := make([]clause, len(cursors))
	for partition, cursor := range cursors {
		ledgers[partition] = newRow(group, partition, -storeparts.RandomVersion(), cursor, cursor, "")
	}
	_, err := q.exec(ctx, "create-ledgers", commaList(ledgers))
	return err
}

// findCursors returns a new group's cursors: the requested sequences, moved up to the start of the log where they have
// been trimmed.
func (s *stream) findCursors(ctx context.Context, q *session, after []int64) ([]int64, error) {
	first, _, err := s.readPartitions(ctx, q)
	// If the lengths differ, the sequences were meant for a deleted stream with the same name.
	if err != nil || len(after) != len(first) {
		return nil, cmp.Or(err, storeparts.ErrNoStream)
	}
	cursors := make([]int64, len(first))
	for partition := range cursors {
		cursors[partition] = max(after[partition], first[partition]-1)
	}
	return cursors, nil
}

// PauseGroup implements [rheo.Store].
func (m *mysqlStore) PauseGroup(ctx context.Context, stream, name, reason string, until time.Time) error {
	return m.editGroup(ctx, stream, name, settings.PauseGroup(reason, until))
}

// SetOrdering implements [rheo.Reorderer].
func (m *mysqlStore) SetOrdering(ctx context.Context, stream, name string, ordering rheo.Ordering) error {
	err := m.editGroup(ctx, stream, name, settings.SetOrdering(ctx, ordering))
	if err != nil {
		return err
	}
	return m.RewriteLedgers(ctx, stream, name)
}

// editGroup applies an edit under the stream lock, and wakes the group's consumers.
func (m *mysqlStore) editGroup(ctx context.Context, stream, name string, edit settings.GroupEdit) error {
	s, err := m.readStream(ctx, stream)
	if err != nil {
		return err
	}
	return m.changeStream(ctx, s, func(q *session) error {
		row, err := s.readGroupRow(ctx, q, name)
		if err != nil {
			return err
		}
		return q.editGroupRow(ctx, row, edit)
	})
}

// KeepAlive implements [rheo.Store].
func (m *mysqlStore) KeepAlive(ctx context.Context, groups []store.GroupName) error {
	if err := m.beginCall(ctx); err != nil || len(groups) == 0 {
		return err
	}
	streams, pairs := listNames(groups)
	// Look up the IDs separately, because an UPDATE with a join would lock the streams' rows.
	ids, err := queryRows(ctx, m.pool, scanNumber, "find-groups", streams, pairs)
	if err != nil || len(ids) == 0 {
		return err
	}
	_, err = m.pool.exec(ctx, "keep-alive", commaList(ids), m.nowInSQL())
	return err
}

// FindDue implements [store.DueFinder].
func (m *mysqlStore) FindDue(ctx context.Context, groups []store.GroupName) ([]store.GroupName, error) {
	if err := m.beginCall(ctx); err != nil || len(groups) == 0 {
		return nil, err
	}
	streams, pairs := listNames(groups)
	now := m.nowInSQL()
	idle, err := queryRows(ctx, m.pool, func(rows *sql.Rows, g *store.GroupName) error {
		return rows.Scan(&g.Stream, &g.Group)
	}, "idle-groups", streams, pairs, now, m.newStatement("is-due", now, 0))
	if err != nil {
		return nil, err
	}
	return storeparts.WithoutGroups(groups, idle), nil
}

// listNames returns SQL lists of the distinct stream names and of the (stream, group) pairs.
func listNames(groups []store.GroupName) (streams, pairs list) {
	names := make([]string, len(groups))
	rows := make([]clause, len(groups))
	for i, g := range groups {
		names[i] = g.Stream
		rows[i] = newRow(g.Stream, g.Group)
	}
	slices.Sort(names)
	return commaList(slices.Compact(names)), commaList(rows)
}

type progressRow struct {
	delivery.Row
	group            groupRow
	streamID         int64
	stream, name     string
	seenAt, now      int64
	oldestUnfinished sql.NullInt64
	dead             letterState
	letters          letterCount // set by addLetterCounts
}

func scanProgress(rows *sql.Rows, r *progressRow) error {
	targets := []any{
		&r.Partition, &r.Version, &r.Cursor, &r.Encoded, &r.First, &r.Last, &r.streamID, &r.stream, &r.group.id, &r.name, &r.group.encoded,
		&r.group.createdAt, &r.seenAt, &r.now, &r.oldestUnfinished,
	}
	return rows.Scan(append(targets, r.dead.scanTargets()...)...)
}

// Groups implements [rheo.Store]. It may lock the stream and write; see addLetterCounts.
func (m *mysqlStore) Groups(ctx context.Context, streamName string, names ...string) ([]rheo.GroupInfo, error) {
	s, err := m.readStream(ctx, streamName)
	if err != nil {
		return nil, err
	}
	return m.describeGroups(ctx, newClause("s.id = $1", s.id), names)
}

// describeGroups describes the groups of the streams that meet a condition. Empty names selects every group.
func (m *mysqlStore) describeGroups(ctx context.Context, streams clause, names []string) (infos []rheo.GroupInfo, err error) {
	var rows []progressRow
	err = m.pool.readWithNotes(ctx, func() (ledgers []groupLedger, err error) {
		rows, err = queryRows(ctx, m.pool, scanProgress, "groups",
			streams, matchNames("g.name", names), m.nowInSQL(), m.newStatement("letter-state-columns"))
		for i := range rows {
			describeStored(&rows[i].Row)
			ledgers = append(ledgers, groupLedger{rows[i].group.id, &rows[i].Row})
		}
		return ledgers, err
	})
	if err != nil {
		return nil, err
	}
	if err := m.applyNotes(ctx, rows); err != nil {
		return nil, err
	}
	if err := m.addLetterCounts(ctx, rows); err != nil {
		return nil, err
	}
	// Sort here, because the server would sort rows that contain ledgers in a temporary table on disk.
	slices.SortFunc(rows, func(a, b progressRow) int {
		return cmp.Or(cmp.Compare(a.stream, b.stream), cmp.Compare(a.name, b.name), a.Partition-b.Partition)
	})
	for len(rows) > 0 {
		n := 1
		for n < len(rows) && rows[n].group.id == rows[0].group.id {
			n++
		}
		info, err := describeGroup(rows[:n])
		if err != nil {
			return nil, err
		}
		infos = append(infos, info)
		rows = rows[n:]
	}
	return infos, nil
}

func describeGroup(rows []progressRow) (rheo.GroupInfo, error) {
	head := rows[0]
	if err := head.group.decode(); err != nil {
		return rheo.GroupInfo{}, err
	}
	now := time.UnixMicro(head.now)
	info := rheo.GroupInfo{
		Stream: head.stream, Name: head.name,
		CreatedAt: time.UnixMicro(head.group.createdAt).UTC(), ID: head.group.identity(), Idle: max(0, now.Sub(time.UnixMicro(head.seenAt))),
	}
	for i := range rows {
		r := &rows[i]
		partition := storekit.PartitionInfo(r.Partition, r.Ledger, r.First, r.Last, 0, now)
		if partition.Lag > 0 && r.oldestUnfinished.Valid {
			partition.OldestUnfinished = time.UnixMicro(r.oldestUnfinished.Int64).UTC()
		}
		info.Partitions = append(info.Partitions, partition)
		r.letters.addTo(&info)
	}
	head.group.config.Describe(&info, now)
	storeparts.SumPartitions(&info)
	return info, nil
}

// applyNotes decodes each row's ledger and applies the acknowledgements that transactions have recorded outside it.
// Where that advances the committed offset, it rereads the timestamp of the oldest unfinished event.
func (m *mysqlStore) applyNotes(ctx context.Context, rows []progressRow) error {
	var reads []clause
	for i := range rows {
		r := &rows[i]
		c, err := delivery.NewChange(r.Row)
		if err != nil {
			return err
		}
		r.Ledger = c.Ledger
		oldest := r.Ledger.Frontier() + 1
		if oldest > r.Ledger.Cursor() {
			oldest = max(oldest, r.First)
		}
		if len(r.Notes) > 0 && r.Ledger.Frontier() > r.dead.frontier && oldest <= r.Last {
			reads = append(reads, m.newStatement("time-of-event", i, r.streamID, r.Partition, oldest))
		}
	}
	type eventTime struct {
		index  int
		micros sql.NullInt64
	}
	scan := func(rows *sql.Rows, t *eventTime) error { return rows.Scan(&t.index, &t.micros) }
	for some := range slices.Chunk(reads, maxListed) {
		times, err := queryRows(ctx, m.pool, scan, "union-all", joinList(" UNION ALL ", some))
		if err != nil {
			return err
		}
		for _, t := range times {
			rows[t.index].oldestUnfinished = t.micros
		}
	}
	return nil
}
