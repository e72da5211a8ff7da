package sqlitestore

import (
	"cmp"
	"context"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/ledger"
)

// If 100 appends share a transaction, each advances the end of the same partition, and writing that row 100 times would
// be wasteful. A transaction therefore keeps its partitions and ledgers (a group's progress in one partition) in
// memory, and writes each once before the commit.

// transaction is a write transaction in which several calls may run, one after another.
type transaction struct {
	*session
	cache       ledgerCache
	partitions  map[int64]*partition // by log number
	ledgers     map[ledgerKey]*openLedger
	signals     map[*stream]int64 // how many times each stream's events became available again
	changes     int               // counts the changes that a rollback would undo
	afterCommit []func()
}

func newTransaction(s *session, cache ledgerCache) *transaction {
	return &transaction{
		session: s, cache: cache,
		partitions: make(map[int64]*partition), ledgers: make(map[ledgerKey]*openLedger), signals: make(map[*stream]int64),
	}
}

type partition struct {
	first, last int64
	changed     bool
	// checkedFor is the stream that the row is known to belong to. A stale cached stream may refer to a row that
	// another stream now owns.
	checkedFor *stream
}

// loadPartition returns the transaction's copy of a partition.
func (t *transaction) loadPartition(ctx context.Context, s *stream, number int) (*partition, error) {
	if number >= s.config.Partitions {
		return nil, storeparts.ErrNoStream // the stream was recreated with fewer partitions
	}
	log := s.logOf(number)
	if p := t.partitions[log]; p != nil && p.checkedFor == s {
		return p, nil
	}
	p := &partition{}
	found, err := t.queryRow(ctx, "partition", []any{&p.first, &p.last}, log, s.name, s.createdAt.UnixMicro())
	if err != nil {
		return nil, err
	}
	if !found {
		s.outdated.Store(true)
		return nil, storeparts.ErrNoStream
	}
	p = cmp.Or(t.partitions[log], p)
	t.partitions[log] = p
	p.checkedFor = s
	return p, nil
}

func (t *transaction) loadPartitions(ctx context.Context, s *stream) ([]*partition, error) {
	read, err := s.readPartitions(ctx, t.session)
	if err != nil {
		return nil, err
	}
	if len(read) == 0 {
		return nil, storeparts.ErrNoStream
	}
	all := make([]*partition, len(read))
	for p := range read {
		log := s.logOf(p)
		if t.partitions[log] == nil {
			t.partitions[log] = &read[p]
		}
		all[p] = t.partitions[log]
	}
	return all, nil
}

// openLedger is the transaction's copy of a ledger. Call markChanged after changing it.
type openLedger struct {
	*ledger.Ledger
	revision int64 // replaced on every change, so that caches can be validated
	changed  bool
	config   string // the group's configuration
}

// loadLedger returns the transaction's copy of a ledger. If the ledger is corrupt, it returns the row's other columns
// along with the error.
func (t *transaction) loadLedger(ctx context.Context, g *group, partition int) (*openLedger, error) {
	key := ledgerKey{g.id, partition}
	if l := t.ledgers[key]; l != nil {
		return l, nil
	}
	cached := t.cache.remove(key)
	l := &openLedger{Ledger: cached.ledger}
	var cursor int64
	var state []byte // NULL if the cached ledger is still valid
	columns := []any{&l.revision, &cursor, &state, &l.config}
	found, err := t.queryRow(ctx, "ledger", columns, cached.revision, g.id, partition)
	if err != nil {
		return nil, err
	}
	if !found {
		g.outdated.Store(true)
		return nil, g.stream.explainNoGroup(ctx, t.session)
	}
	if l.revision != cached.revision {
		if l.Ledger, err = storeparts.DecodeLedger(state, cursor, partition); err != nil {
			return l, err
		}
	}
	t.ledgers[key] = l
	return l, nil
}

func (t *transaction) replaceLedger(g *group, partition int, by *openLedger) {
	t.ledgers[ledgerKey{g.id, partition}] = by
	by.changed = true
	t.changes++
}

func (t *transaction) markChanged(l *openLedger) {
	l.changed = true
	l.revision = storeparts.RandomVersion()
	t.changes++
}

func (t *transaction) write(ctx context.Context, name string, args ...any) (int64, error) {
	t.changes++
	return t.exec(ctx, name, args...)
}

// save writes the transaction's in-memory changes. Call it before the commit.
func (t *transaction) save(ctx context.Context) error {
	for log, p := range t.partitions {
		if !p.changed {
			continue
		}
		if _, err := t.exec(ctx, "set-partition", p.first, p.last, log); err != nil {
			return err
		}
	}
	for key, l := range t.ledgers {
		if !l.changed {
			continue
		}
		state, err := l.MarshalBinary()
		if err != nil {
			return err
		}
		if _, err := t.exec(ctx, "set-ledger", l.revision, l.Cursor(), l.Due(), state, key.group, key.partition); err != nil {
			return err
		}
	}
	for s, n := range t.signals {
		if _, err := t.exec(ctx, "count-signals", n, s.id); err != nil {
			return err
		}
	}
	return nil
}

func (t *transaction) finishCommit() {
	for key, l := range t.ledgers {
		t.cache.set(key, l)
	}
	for _, f := range t.afterCommit {
		f()
	}
}

type ledgerKey struct {
	group     int64
	partition int
}

// ledgerCache saves decoding a ledger again after this process has written it. An entry is valid only while its
// revision matches the row's. A nil cache is always empty.
type ledgerCache map[ledgerKey]cachedLedger

type cachedLedger struct {
	revision int64
	ledger   *ledger.Ledger
}

// remove takes a ledger out of the cache. It mustn't stay there, because the transaction may change it in place and
// then roll back.
func (c ledgerCache) remove(key ledgerKey) cachedLedger {
	cached := c[key]
	delete(c, key)
	return cached
}

func (c ledgerCache) set(key ledgerKey, l *openLedger) {
	const maxLedgers = 4096
	if len(c) >= maxLedgers {
		clear(c)
	}
	c[key] = cachedLedger{l.revision, l.Ledger}
}
