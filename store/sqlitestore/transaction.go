package sqlitestore

import (
	"cmp"
	"context"

	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// If 100 appends share a transaction, each moves the end of the same partition. To write that row 100 times would be
// wasted work. So a transaction keeps the partitions and ledgers that it has loaded in memory, and writes each once
// before the commit.

// transaction is a write transaction. Several calls can run in it, one after the other. It keeps the partitions and the ledgers
// that they change in memory, and save writes each of them once.
type transaction struct {
	*session
	cache       ledgerCache
	partitions  map[int64]*partition // by log
	ledgers     map[ledgerKey]*openLedger
	signals     map[*stream]int64 // how often events of a stream became available again
	changes     int               // grows with each change that a rollback would undo
	afterCommit []func()
}

func newTransaction(s *session, cache ledgerCache) *transaction {
	return &transaction{
		session: s, cache: cache,
		partitions: make(map[int64]*partition), ledgers: make(map[ledgerKey]*openLedger), signals: make(map[*stream]int64),
	}
}

// partition has the sequences of the first and the last event of a partition.
type partition struct {
	first, last int64
	changed     bool
	checkedFor  *stream // a cached stream can name a log that belongs to another one now
}

// loadPartition returns a partition, with the changes of this transaction.
func (t *transaction) loadPartition(ctx context.Context, s *stream, number int) (*partition, error) {
	if number >= s.config.Partitions {
		return nil, storekit.ErrNoStream // it had more partitions before it was deleted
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
		return nil, storekit.ErrNoStream
	}
	p = cmp.Or(t.partitions[log], p)
	t.partitions[log] = p
	p.checkedFor = s
	return p, nil
}

// loadPartitions returns all partitions of a stream.
func (t *transaction) loadPartitions(ctx context.Context, s *stream) ([]*partition, error) {
	read, err := s.readPartitions(ctx, t.session)
	if err != nil {
		return nil, err
	}
	if len(read) == 0 {
		return nil, storekit.ErrNoStream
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

// openLedger is a ledger that the transaction may change. Call markChanged after a change.
type openLedger struct {
	*ledger.Ledger
	revision int64 // of the row in the database; another one with each change
	changed  bool
	config   string // of the group
}

// loadLedger returns the ledger of a group in a partition. If that is damaged, it returns the rest of the row together with the error.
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
		if l.Ledger, err = storekit.DecodeLedger(state, cursor, partition); err != nil {
			return l, err
		}
	}
	t.ledgers[key] = l
	return l, nil
}

// replaceLedger replaces a ledger that the transaction has loaded.
func (t *transaction) replaceLedger(g *group, partition int, by *openLedger) {
	t.ledgers[ledgerKey{g.id, partition}] = by
	by.changed = true
	t.changes++
}

func (t *transaction) markChanged(l *openLedger) {
	l.changed = true
	l.revision = storekit.RandomVersion()
	t.changes++
}

// write runs a statement that changes something.
func (t *transaction) write(ctx context.Context, name string, args ...any) (int64, error) {
	t.changes++
	return t.exec(ctx, name, args...)
}

// save writes what the transaction has kept in memory. Call it before the commit.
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

// finishCommit caches the ledgers and runs the functions of afterCommit.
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

// ledgerCache has ledgers as they were last written, so that they need not be decoded again. If another process has changed a
// ledger, its row has another revision. A nil cache is always empty.
type ledgerCache map[ledgerKey]cachedLedger

type cachedLedger struct {
	revision int64
	ledger   *ledger.Ledger
}

// remove removes a ledger from the cache and returns it. The transaction may change it and then roll back, so the cache must not
// keep it.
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
