package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Except in readSettings, statements go through a session. It borrows a connection of your pool, adds the settings that
// the statement needs, sorts its error, and repeats a transaction after a deadlock.
//
// It also cleans up after a context that has ended. The driver then only closes the connection, while the server goes
// on and keeps its locks. So a session can tag its statements with a random comment, by which killAbandoned ends them.

// session runs statements: on any connection of the pool, on one connection, or in your transaction.
type session struct {
	store          *mysqlStore
	conn           SQLExecutor // nil for the pool
	inTransaction  bool
	usesParameters bool
	spareBytes     int    // how much smaller than the limit of the server each statement must be
	tag            string // a comment in each statement, by which killAbandoned finds it
	isBroken       bool   // the connection must not return to the pool
}

// exec runs a named statement, and returns the number of rows that it has changed.
func (q *session) exec(ctx context.Context, name string, args ...any) (int64, error) {
	result, err := q.execStatement(ctx, q.store.newStatement(name, args...))
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

// execInRanges runs a statement whose arguments are an ID and a condition on part and seq.
func (q *session) execInRanges(ctx context.Context, name string, id int64, ranges map[int][]store.Range) (changed int64, err error) {
	for _, condition := range matchRanges(ranges) {
		n, err := q.exec(ctx, name, id, condition)
		if err != nil {
			return 0, err
		}
		changed += n
	}
	return changed, nil
}

// insertRows runs a statement whose argument is a list of rows, as often as their size requires.
func (q *session) insertRows(ctx context.Context, name string, rows []clause, maxRowBytes int) error {
	_, err := q.runSteps(ctx, q.store.listRowInserts(name, rows, maxRowBytes))
	return err
}

// listRowInserts returns the statements of insertRows.
func (m *mysqlStore) listRowInserts(name string, rows []clause, maxRowBytes int) (steps []step) {
	for some := range splitBySize(rows, func(clause) int { return maxRowBytes }) {
		steps = append(steps, step{statement: m.newStatement(name, commaList(some))})
	}
	return steps
}

func (q *session) execStatement(ctx context.Context, statement clause) (result sql.Result, err error) {
	does := writing
	if q.inTransaction {
		does = reading // nothing changes before the commit
	}
	err = q.sendStatement(ctx, statement, does, func(conn SQLExecutor, text string, parameters []any) (err error) {
		result, err = conn.ExecContext(ctx, text, parameters...)
		return err
	})
	return result, err
}

// scanner reads the present row into a value.
type scanner[T any] func(*sql.Rows, *T) error

func scanNumber(rows *sql.Rows, n *int64) error { return rows.Scan(n) }

// queryRows runs a named statement, and returns its rows.
func queryRows[T any](ctx context.Context, q *session, scan scanner[T], name string, args ...any) ([]T, error) {
	return queryStatement(ctx, q, scan, q.store.newStatement(name, args...))
}

func queryStatement[T any](ctx context.Context, q *session, scan scanner[T], statement clause) (all []T, err error) {
	err = q.sendStatement(ctx, statement, reading, func(conn SQLExecutor, text string, parameters []any) (err error) {
		all, err = scanRows(ctx, conn, scan, text, parameters)
		return err
	})
	return all, err
}

// queryInRanges is like execInRanges, for a statement that returns rows.
func queryInRanges[T any](ctx context.Context, q *session, scan scanner[T], name string, id int64, ranges map[int][]store.Range) (all []T, err error) {
	for _, condition := range matchRanges(ranges) {
		rows, err := queryRows(ctx, q, scan, name, id, condition)
		if err != nil {
			return nil, err
		}
		if all == nil {
			all = rows // usually there are no more
		} else {
			all = append(all, rows...)
		}
	}
	return all, nil
}

func scanRows[T any](ctx context.Context, conn SQLExecutor, scan scanner[T], text string, parameters []any) (all []T, err error) {
	rows, err := conn.QueryContext(ctx, text, parameters...)
	if err != nil {
		return nil, err
	}
	defer func() { _ = rows.Close() }() // Err returns its error
	var empty T
	for rows.Next() {
		all = append(all, empty)
		if err := scan(rows, &all[len(all)-1]); err != nil {
			return nil, explainBadRow(rows, err)
		}
	}
	return all, rows.Err()
}

// explainBadRow returns the error that follows a row which cannot be scanned, or else scanErr. If the server aborts a
// statement, as Galera does after a conflict, it may still send the present row, with NULL for each subquery. Only the
// error after it tells the caller to try again.
func explainBadRow(rows *sql.Rows, scanErr error) error {
	for rows.Next() || rows.NextResultSet() {
		continue
	}
	return cmp.Or(rows.Err(), scanErr)
}

// sendStatement encodes a statement, calls send, and turns the error into one of package rheo.
func (q *session) sendStatement(ctx context.Context, statement clause, does intent, send func(SQLExecutor, string, []any) error) error {
	if q.conn == nil {
		return q.store.withRetries(ctx, func(q *session) error { return q.sendStatement(ctx, statement, does, send) })
	}
	server, err := q.store.findServer(ctx, q.conn)
	if err != nil {
		return err
	}
	return q.sendText(ctx, server, server.addOverrides(statement), does, send)
}

var errTooLarge = errors.New("too large for the server")

// sendText is like sendStatement, but changes no setting of the server.
func (q *session) sendText(ctx context.Context, server *server, statement clause, does intent, send func(SQLExecutor, string, []any) error) error {
	e := newEncoder(q.tag, q.usesParameters)
	defer encoders.Put(e)
	e.writeArgument(statement)
	if size := len(e.text) + e.parameterBytes; size+q.spareBytes > server.maxStatement { // the server would close the connection
		return fmt.Errorf("%w: a statement has %d bytes, which is %w; raise max_allowed_packet, and restart your program",
			rheo.ErrRefused, size, errTooLarge)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	err := send(q.conn, string(e.text), e.parameters)
	if err != nil && q.tag != "" && errorCode(err) == 0 {
		q.isBroken = true
		q.store.life.Go(func() { q.store.killAbandoned(q.tag) })
	}
	return storeError(ctx, err, does)
}

// newTag returns a comment that no other session has.
func newTag() string { return "/* rheo " + strconv.FormatUint(rand.Uint64(), 36) + " */ " }

// killAbandoned ends a statement for whose answer nobody waits. When a context is cancelled, the driver only closes the connection. A server
// that waits for a row does not notice that, and keeps the other locks of the transaction for up to 50 seconds.
//
// killAbandoned tries again until the server answers, for up to a minute, because a broken network may be why the statement
// was abandoned. In that case the server never learns that the connection is closed. The statement would get the row in the
// end, and its transaction would keep the lock until the server drops the idle connection, after wait_timeout. Then the next
// abandoned statement that waits for the row would do the same.
func (m *mysqlStore) killAbandoned(tag string) {
	const delay = 500 * time.Millisecond
	ctx, cancel := context.WithTimeout(m.life.Context(), time.Minute) // by default, no statement waits longer for a row
	defer cancel()
	for {
		err := m.killTagged(ctx, tag)
		if err == nil || errors.Is(err, rheo.ErrRefused) || errors.Is(err, rheo.ErrClosed) {
			return
		}
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return
		}
	}
}

// killTagged closes the connections that run a statement with the tag. It gives up soon, because the pool may lend it a lost connection.
func (m *mysqlStore) killTagged(ctx context.Context, tag string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	return m.withConn(ctx, "", func(q *session) error {
		ids, err := queryRows(ctx, q, scanNumber, "find-abandoned", tag)
		for _, id := range ids {
			_, err = q.exec(ctx, "kill", id)
		}
		return err
	})
}

// withConn calls run with one connection of the pool.
func (m *mysqlStore) withConn(ctx context.Context, tag string, run func(*session) error) error {
	conn, err := m.db.Conn(ctx)
	if err != nil {
		return cmp.Or(storeparts.DescribeSQLPool(m.db).ExplainTimeout(ctx), storeError(ctx, err, reading))
	}
	return m.useConn(ctx, conn, tag, run)
}

// useConn calls run with a connection, and gives that back to the pool.
func (m *mysqlStore) useConn(ctx context.Context, conn *sql.Conn, tag string, run func(*session) error) error {
	defer func() { _ = conn.Close() }() // it fails only if the connection is closed already
	q := &session{store: m, conn: conn, tag: tag}
	err := run(q)
	if q.isBroken || needsOtherServer(err) {
		storekit.DiscardConn(conn)
	}
	if needsOtherServer(err) && m.resets.Allow() {
		storekit.DiscardIdleConns(ctx, m.db)
	}
	return err
}

// withRetries is like withConn. It calls run again after a deadlock, a lock timeout, or a conflict with another node of a cluster.
func (m *mysqlStore) withRetries(ctx context.Context, run func(*session) error) error {
	const maxTries = 100
	for try := 1; ; try++ {
		err := m.withConn(ctx, newTag(), run)
		if !canRetry(err) || try == maxTries {
			return err
		}
		select {
		case <-time.After(rand.N(time.Duration(try) * time.Millisecond)):
		case <-ctx.Done():
			return storeError(ctx, ctx.Err(), reading)
		}
	}
}

// isolation is the isolation level that a transaction needs.
type isolation int

const (
	// anyLevel saves a round trip. The transaction must lock before it reads, because its first read may make a snapshot.
	anyLevel isolation = iota
	// readCommitted does not lock the gaps between rows, into which others insert.
	readCommitted
)

// runTransaction calls run in a transaction, and commits if it returns no error. It may call run several times.
//
// It does not use sql.Tx, for two reasons. A context cannot interrupt the commit of a sql.Tx. And on Galera, the statement
// that begins the transaction must carry the store's own settings, such as wsrep_sync_wait, but database/sql lets nobody
// change that statement; see server.addOverrides.
func (m *mysqlStore) runTransaction(ctx context.Context, level isolation, run func(*session) error) error {
	return m.withRetries(ctx, func(q *session) error {
		return q.runTransaction(ctx, level, func() error { return run(q) })
	})
}

// runTransaction is one attempt on this connection. Run may end the transaction with a script.
func (q *session) runTransaction(ctx context.Context, level isolation, run func() error) error {
	err := q.beginTransaction(ctx, level)
	if err == nil {
		err = run()
	}
	return q.endTransaction(ctx, err)
}

// endTransaction rolls back if the transaction has failed with err. Otherwise it commits, unless a script has done so.
func (q *session) endTransaction(ctx context.Context, err error) error {
	if err == nil && q.inTransaction {
		err = q.execPlain(ctx, "commit", writing)
	}
	if err != nil && !q.isBroken {
		q.rollback(ctx)
	}
	q.inTransaction = false
	return err
}

func (q *session) rollback(ctx context.Context) {
	q.isBroken = q.execPlain(ctx, "rollback", reading) != nil
}

func (q *session) beginTransaction(ctx context.Context, level isolation) error {
	server, err := q.store.findServer(ctx, q.conn)
	if err != nil {
		return err
	}
	if server.needsLevel(level) {
		if err := q.execPlain(ctx, "read-committed", reading); err != nil {
			return err
		}
	}
	q.inTransaction = true
	_, err = q.exec(ctx, "begin")
	return err
}

// execPlain runs a statement such as COMMIT or SET as it is. Such a statement reads no rows, so it does not
// need the settings of server.addOverrides. It waits for no row either, so it does not need the tag by which killAbandoned
// would find it.
func (q *session) execPlain(ctx context.Context, name string, does intent) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	_, err := q.conn.ExecContext(ctx, q.store.statements[name])
	return storeError(ctx, err, does)
}
