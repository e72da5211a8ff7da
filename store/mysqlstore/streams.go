package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/settings"
)

// Statements identify a stream by the random ID of its row, which the process caches by name. If another process
// deletes and recreates the stream, a statement finds no row with the old ID, and withStream looks up the name again.

type stream struct {
	id         int64
	name       string
	identity   string
	partitions int
	indexKeys  bool
	groups     sync.Map // name → *group

	mover        *storeparts.Mover
	appends      *storeparts.Combiner[*appendCall]
	largeAppends []*storeparts.Combiner[*appendCall] // by partition
	appended     []atomic.Int64                      // the last sequence that this process appended, by partition
	// checkDuplicatesFirst is how many more appends will look up duplicates before writing.
	checkDuplicatesFirst atomic.Int64
	moveStagedFirst      atomic.Int64             // the same countdown, for moving transactions' events first
	appendsAlone         atomic.Int64             // consecutive appends with no other writer's events in between
	lastKept             atomic.Pointer[position] // where the next removeKept resumes
}

type streamRow struct {
	id        int64
	createdAt int64
	config    settings.Stream
	hasStaged bool
}

func (q *session) readStreamRow(ctx context.Context, name string) (streamRow, error) {
	if err := q.store.beginCall(ctx); err != nil {
		return streamRow{}, err
	}
	statement := "find-stream"
	if q.inTransaction {
		statement = "find-stream-in-tx"
	}
	var document string
	var isInTx bool
	rows, err := queryRows(ctx, q, func(rows *sql.Rows, r *streamRow) error {
		return rows.Scan(&r.id, &r.createdAt, &document, &r.hasStaged, &isInTx)
	}, statement, name)
	if err != nil || len(rows) == 0 {
		return streamRow{}, cmp.Or(err, storeparts.ErrNoStream)
	}
	if q.isUsersTx && !isInTx {
		return streamRow{}, storeparts.ErrMySQLTxEnded
	}
	rows[0].config, err = settings.DecodeStream(document)
	return rows[0], err
}

// readStream reads a stream from the database and caches it. Unless ctx comes from store.AllowPending, it also moves
// the events of committed transactions into the log.
func (m *mysqlStore) readStream(ctx context.Context, name string) (*stream, error) {
	row, err := m.pool.readStreamRow(ctx, name)
	if errors.Is(err, storeparts.ErrNoStream) {
		m.streams.Delete(name)
	}
	if err != nil {
		return nil, err
	}
	s := m.cacheStream(name, row)
	if row.hasStaged {
		_, err = s.mover.MoveForRead(ctx)
	}
	return s, err
}

// readSameStream is like readStream, but fails if the stream's ID isn't id.
func (m *mysqlStore) readSameStream(ctx context.Context, name, id string) (*stream, error) {
	s, err := m.readStream(ctx, name)
	if err != nil {
		return nil, err
	}
	return s, storeparts.CheckStreamID(id, s.identity)
}

func (m *mysqlStore) cacheStream(name string, row streamRow) *stream {
	if s := m.cachedStream(name); s != nil && s.id == row.id {
		return s
	}
	s := &stream{id: row.id, name: name, partitions: row.config.Partitions, indexKeys: row.config.IndexKeys}
	s.identity = storeparts.Identity(time.UnixMicro(row.createdAt), row.id)
	s.mover = m.newMover(s)
	s.appends = m.newCombiner(s)
	s.appended = make([]atomic.Int64, s.partitions)
	for range s.partitions {
		s.largeAppends = append(s.largeAppends, m.newCombiner(s))
	}
	m.streams.Store(name, s)
	return s
}

func (m *mysqlStore) cachedStream(name string) *stream {
	cached, _ := m.streams.Load(name)
	s, _ := cached.(*stream)
	return s
}

// withStream calls use with the cached stream. If the stream isn't cached, or use reports that it was deleted,
// withStream reads it from the database and calls use with the result.
func (m *mysqlStore) withStream(ctx context.Context, name string, use func(*stream) error) error {
	if err := m.beginCall(ctx); err != nil {
		return err
	}
	if s := m.cachedStream(name); s != nil {
		if err := use(s); !errors.Is(err, rheo.ErrNotFound) {
			return err
		}
	}
	s, err := m.readStream(ctx, name)
	if err != nil {
		return err
	}
	return use(s)
}

// changeStream calls change in a transaction that holds the stream lock, and then wakes the consumers in all processes.
// The lock serializes rare changes; appends, fetches and settlements don't take it.
func (m *mysqlStore) changeStream(ctx context.Context, s *stream, change func(*session) error) error {
	err := m.runTransaction(ctx, readCommitted, func(q *session) error {
		if n, err := q.exec(ctx, "lock-stream", s.id); err != nil || n == 0 {
			return cmp.Or(err, storeparts.ErrNoStream)
		}
		return change(q)
	})
	if err == nil {
		m.watcher.wakeStream(s.name)
	}
	return err
}

// Confirm implements [store.Confirmer]. With semi-synchronous replication, a commit can be visible while it is still
// waiting for a replica, and only a transaction that changes a row waits as well. Confirm updates one of a few
// dedicated rows, so that it never queues behind a repair or a trim.
func (m *mysqlStore) Confirm(ctx context.Context, _ string) error {
	const rows = 64
	if err := m.beginCall(ctx); err != nil {
		return err
	}
	_, err := m.pool.exec(ctx, "confirm", 1+rand.N(rows))
	return err
}

// EnsureStream implements [rheo.Store].
func (m *mysqlStore) EnsureStream(ctx context.Context, name string, wanted rheo.StreamConfig) error {
	if err := m.settings.Run(ctx); err != nil {
		return err
	}
	for {
		row, err := m.pool.readStreamRow(ctx, name)
		if errors.Is(err, storeparts.ErrNoStream) {
			if err := m.createStream(ctx, name, wanted); errorCode(err) != codeDuplicate {
				return err
			}
			continue // another process created the stream first
		}
		if err != nil {
			return err
		}
		edited, err := row.config.Ensure(ctx, wanted)
		if err != nil {
			return err
		}
		if edited.Document() == row.config.Document() {
			return m.Confirm(ctx, name)
		}
		if n, err := m.pool.exec(ctx, "configure-stream", row.id, []byte(row.config.Document()), []byte(edited.Document())); err != nil || n > 0 {
			return err
		}
	}
}

func (m *mysqlStore) createStream(ctx context.Context, name string, wanted rheo.StreamConfig) error {
	config, err := settings.NewStream(ctx, wanted)
	if err != nil {
		return err
	}
	id := storeparts.RandomVersion()
	partitions := make([]clause, config.Partitions)
	for partition := range partitions {
		partitions[partition] = newRow(id, partition)
	}
	return m.runTransaction(ctx, anyLevel, func(q *session) error {
		if _, err := q.exec(ctx, "create-stream", id, name, []byte(config.Document()), m.nowInSQL()); err != nil {
			return err
		}
		_, err := q.exec(ctx, "create-partitions", commaList(partitions))
		return err
	})
}

// Streams implements [rheo.Store].
func (m *mysqlStore) Streams(ctx context.Context, names ...string) ([]rheo.StreamInfo, error) {
	if err := m.beginCall(ctx); err != nil {
		return nil, err
	}
	infos, staged, err := m.describeStreams(ctx, names)
	if err != nil || len(staged) == 0 {
		return infos, err
	}
	for _, name := range staged {
		if _, err := m.readStream(ctx, name); err != nil && !errors.Is(err, storeparts.ErrNoStream) {
			return nil, err
		}
	}
	infos, _, err = m.describeStreams(ctx, names)
	return infos, err
}

// describeStreams also returns the streams with committed events that aren't in the log yet.
func (m *mysqlStore) describeStreams(ctx context.Context, names []string) (infos []rheo.StreamInfo, staged []string, err error) {
	type row struct {
		name                       string
		config                     []byte
		id, createdAt, first, last int64
		hasStaged                  bool
	}
	rows, err := queryRows(ctx, m.pool, func(rows *sql.Rows, r *row) error {
		return rows.Scan(&r.id, &r.name, &r.config, &r.createdAt, &r.first, &r.last, &r.hasStaged)
	}, "streams", matchNames("name", names))
	if err != nil {
		return nil, nil, err
	}
	for i, r := range rows {
		if i == 0 || rows[i-1].name != r.name {
			info := rheo.StreamInfo{Name: r.name, CreatedAt: time.UnixMicro(r.createdAt).UTC()}
			info.ID = storeparts.Identity(info.CreatedAt, r.id)
			config, err := settings.DecodeStream(string(r.config))
			if err != nil {
				return nil, nil, err
			}
			config.Describe(&info)
			infos = append(infos, info)
		}
		info := &infos[len(infos)-1]
		info.First = append(info.First, r.first)
		info.Last = append(info.Last, r.last)
		info.Events += r.last - r.first + 1
		if r.hasStaged {
			staged = append(staged, r.name)
		}
	}
	return infos, staged, nil
}

type partitionRow struct {
	partition   int
	first, last int64
}

func scanPartition(rows *sql.Rows, r *partitionRow) error {
	return rows.Scan(&r.partition, &r.first, &r.last)
}

func (s *stream) readPartitions(ctx context.Context, q *session) (first, last []int64, err error) {
	rows, err := queryRows(ctx, q, scanPartition, "partitions", s.id)
	if err != nil || len(rows) < s.partitions {
		return nil, nil, cmp.Or(err, storeparts.ErrNoStream)
	}
	for _, r := range rows {
		first = append(first, r.first)
		last = append(last, r.last)
	}
	return first, last, nil
}

// lockPartitions locks the partitions against other appends, and returns their last sequences.
func (s *stream) lockPartitions(ctx context.Context, q *session, partitions []int) (last map[int]int64, err error) {
	rows, err := queryRows(ctx, q, scanPartition, "lock-partitions", s.id, commaList(partitions))
	if err != nil || len(rows) < len(partitions) {
		return nil, cmp.Or(err, storeparts.ErrNoStream)
	}
	last = make(map[int]int64, len(rows))
	for _, r := range rows {
		last[r.partition] = r.last
	}
	return last, nil
}
