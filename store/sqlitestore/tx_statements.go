package sqlitestore

import (
	"cmp"
	"context"
	"database/sql"
	"sync"

	"github.com/rheo-go/rheo/internal/dbpool"
)

// With modernc.org/sqlite, parsing the statements of AppendTx and AckTx takes longer than running them, all while the
// write lock is held. A user's transaction therefore borrows them from the pool, because database/sql prepares a pool's
// statement only once per connection. Other drivers are left alone: go-sqlite3 gains nothing, and under PRAGMA
// count_changes it would leave a prepared write running, which makes the commit fail.

var txStatementNames = []string{"file", "partition", "insert-events", "set-partition", "ledger", "set-ledger"}

// txStatements lends the pool's prepared statements to one transaction at a time. The zero value has none to lend.
type txStatements struct {
	// mu is held while a statement runs, because two goroutines in one transaction must not use it at once.
	mu     sync.Mutex
	ofPool map[string]*sql.Stmt
	// The latest transaction reuses its statements, because database/sql keeps each one until the transaction ends.
	tx   *sql.Tx
	ofTx map[string]*sql.Stmt
}

// prepare must run in advance, because a transaction can't ask the pool for another connection. In a transaction's own
// session, it does nothing.
func (l *txStatements) prepare(ctx context.Context, pool *session) {
	db, ok := pool.queryer.(*sql.DB)
	if !ok || dbpool.FindDriverPackage(db) != "modernc.org/sqlite" {
		return
	}
	prepared := make(map[string]*sql.Stmt)
	for _, name := range txStatementNames {
		if statement, err := pool.prepareStatement(ctx, name); err == nil { // otherwise, transactions use the text
			prepared[name] = statement
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ofPool = prepared
}

// borrow returns the named statement for use in a transaction, or nil if the caller must use its text. If it returns a
// statement, call giveBack when that has finished.
func (l *txStatements) borrow(ctx context.Context, in queryer, name string) *sql.Stmt {
	tx, isPlain := in.(*sql.Tx)
	if l == nil || !isPlain || !l.mu.TryLock() {
		return nil
	}
	statement := l.bind(ctx, tx, name)
	if statement == nil {
		l.mu.Unlock()
	}
	return statement
}

func (l *txStatements) giveBack() { l.mu.Unlock() }

// explainFailure returns sql.ErrTxDone instead of a borrowed statement's error if the transaction has ended, because
// database/sql then says only that the statement is closed. Call it before giveBack.
func (l *txStatements) explainFailure(ctx context.Context, name string, err error) error {
	if err == nil {
		return nil
	}
	return cmp.Or(l.tx.StmtContext(context.WithoutCancel(ctx), l.ofPool[name]).Close(), err)
}

// bind requires the caller to hold mu.
func (l *txStatements) bind(ctx context.Context, tx *sql.Tx, name string) *sql.Stmt {
	ofPool := l.ofPool[name]
	if ofPool == nil {
		return nil
	}
	if l.tx != tx {
		l.tx = tx
		l.ofTx = make(map[string]*sql.Stmt)
	}
	ctx = context.WithoutCancel(ctx) // a statement keeps the error of its context
	// StmtContext returns no error, so only closing a statement tells whether it works. It doesn't on another pool.
	if l.ofTx[name] == nil && tx.StmtContext(ctx, ofPool).Close() == nil {
		l.ofTx[name] = tx.StmtContext(ctx, ofPool)
	}
	return l.ofTx[name]
}
