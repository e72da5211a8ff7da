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
)

// Every statement outside readSettings goes through a session, which borrows a connection from the user's pool, adds
// the settings that the statement needs, classifies errors and retries after a deadlock.
//
// When a context is cancelled, the driver only closes the connection, while the server keeps running the statement and
// holding its locks. A session can therefore tag its statements with a random comment, by which killAbandoned finds
// them.

// session runs statements on any connection of the pool, on one particular connection, or in the user's transaction.
type session struct {
	store          *mysqlStore
	conn           SQLExecutor // nil for the pool
	inTransaction  bool
	isUsersTx      bool
	usesParameters bool
	spareBytes     int    // the margin that each statement must leave below the server's size limit
	tag            string // the SQL comment by which killAbandoned finds a statement
	isBroken       bool   // the connection must not return to the pool
}

// exec runs a named statement and returns the number of affected rows.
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

// insertRows runs a multi-row INSERT, split into as many statements as the rows' size requires.
func (q *session) insertRows(ctx context.Context, name string, rows []clause, maxRowBytes int) error {
	_, err := q.runSteps(ctx, q.store.listRowInserts(name, rows, maxRowBytes))
	return err
}

func (m *mysqlStore) listRowInserts(name string, rows []clause, maxRowBytes int) (steps []step) {
	for some := range splitBySize(rows, func(clause) int { return maxRowBytes }) {
		steps = append(steps, step{statement: m.newStatement(name, commaList(some))})
	}
	return steps
}

func (q *session) execStatement(ctx context.Context, statement clause) (result sql.Result, err error) {
	does := writing
	if q.inTransaction {
		does = reading // nothing takes effect before the commit
	}
	err = q.sendStatement(ctx, statement, does, func(conn SQLExecutor, text string, parameters []any) (err error) {
		result, err = conn.ExecContext(ctx, text, parameters...)
		return err
	})
	return result, err
}

type scanner[T any] func(*sql.Rows, *T) error

func scanNumber(rows *sql.Rows, n *int64) error { return rows.Scan(n) }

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

func queryInRanges[T any](ctx context.Context, q *session, scan scanner[T], name string, id int64, ranges map[int][]store.Range) (all []T, err error) {
	for _, condition := range matchRanges(ranges) {
		rows, err := queryRows(ctx, q, scan, name, id, condition)
		if err != nil {
			return nil, err
		}
		if all == nil {
			all = rows // avoid a copy in the usual case of one statement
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
	defer func() { _ = rows.Close() }() // rows.Err reports any error
	var empty T
	for rows.Next() {
		all = append(all, empty)
		if err := scan(rows, &all[len(all)-1]); err != nil {
			return nil, explainBadRow(rows, err)
		}
	}
	return all, rows.Err()
}

// explainBadRow drains the rows after a failed scan, and prefers any error that follows to scanErr. When the server
// aborts a statement, as Galera does after a conflict, it may still send the current row with NULL for each subquery.
// Only the error after that row tells the caller to retry.
func explainBadRow(rows *sql.Rows, scanErr error) error {
	for rows.Next() || rows.NextResultSet() {
		continue
	}
	return cmp.Or(rows.Err(), scanErr)
}

// sendStatement encodes a statement, calls send and translates the error to one of package rheo.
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

// sendText is sendStatement without the overrides of server settings.
func (q *session) sendText(ctx context.Context, server *server, statement clause, does intent, send func(SQLExecutor, string, []any) error) error {
	e := newEncoder(q.tag, q.usesParameters)
	defer encoders.Put(e)
	e.writeArgument(statement)
	// The server would answer an oversized statement by closing the connection.
	if size := len(e.text) + e.parameterBytes; size+q.spareBytes > server.maxStatement {
		return fmt.Errorf("%w: a statement has %d bytes, which is %w; raise max_allowed_packet, and restart your program",
			rheo.ErrRefused, size, errTooLarge)
	}
	if len(e.parameters) > maxParameters {
		return fmt.Errorf("%w: a statement with %d values is %w; split the call into smaller ones", rheo.ErrRefused, len(e.parameters), errTooLarge)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	err := send(q.conn, string(e.text), e.parameters)
	if err != nil && q.tag != "" && errorCode(err) == 0 {
		q.isBroken = true
		q.store.life.Go(func() { q.store.killAbandoned(q.tag) })
	}
	if q.isUsersTx {
		return explainLostTx(storeError(ctx, err, does))
	}
	return storeError(ctx, err, does)
}

func newTag() string { return "/* rheo " + strconv.FormatUint(rand.Uint64(), 36) + " */ " }

// killAbandoned kills a statement whose caller has given up. A server that is waiting for a row lock doesn't notice
// that the driver has closed the connection, and holds the transaction's other locks for up to 50 seconds.
//
// It keeps trying for up to a minute, because the statement may have been abandoned over a broken network, in which
// case the server never learns that the connection is closed. The statement would eventually get its row and keep it
// locked until wait_timeout expires, and then the next abandoned statement in the queue would do the same.
func (m *mysqlStore) killAbandoned(tag string) {
	const delay = 500 * time.Millisecond
	ctx, cancel := context.WithTimeout(m.life.Context(), time.Minute) // longer than the default lock wait timeout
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

// killTagged kills the connections that are running a statement with the tag. Its timeout is short because the pool may
// hand out a dead connection.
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

func (m *mysqlStore) withConn(ctx context.Context, tag string, run func(*session) error) error {
	conn, err := m.db.Conn(ctx)
	if err != nil {
		return cmp.Or(storeparts.DescribeSQLPool(m.db).ExplainTimeout(ctx), storeError(ctx, err, reading))
	}
	return m.useConn(ctx, conn, tag, run)
}

func (m *mysqlStore) useConn(ctx context.Context, conn *sql.Conn, tag string, run func(*session) error) error {
	defer func() { _ = conn.Close() }() // fails only if already closed
	q := &session{store: m, conn: conn, tag: tag}
	err := run(q)
	if q.isBroken || needsOtherServer(err) {
		storeparts.DiscardConn(conn)
	}
	if needsOtherServer(err) && m.resets.Allow() {
		storeparts.DiscardIdleConns(ctx, m.db)
	}
	return err
}

// withRetries is like withConn, but retries after a deadlock, a lock timeout or a conflict with another Galera node.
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

type isolation int

const (
	// anyLevel keeps the connection's isolation level, which saves a round trip. The transaction must take its locks
	// before it reads, because its first read may create a snapshot.
	anyLevel isolation = iota
	// readCommitted avoids gap locks, which would block other transactions' inserts.
	readCommitted
)

// runTransaction calls run in a transaction and commits if it succeeds. It may call run several times.
//
// It avoids sql.Tx for two reasons: a context can't interrupt the commit of a sql.Tx, and on Galera the statement that
// starts the transaction must carry settings such as wsrep_sync_wait (see server.addOverrides), for which database/sql
// has no hook.
func (m *mysqlStore) runTransaction(ctx context.Context, level isolation, run func(*session) error) error {
	return m.withRetries(ctx, func(q *session) error {
		return q.runTransaction(ctx, level, func() error { return run(q) })
	})
}

// runTransaction makes a single attempt on this connection. The run function may commit by itself, with sendScript.
func (q *session) runTransaction(ctx context.Context, level isolation, run func() error) error {
	err := q.beginTransaction(ctx, level)
	if err == nil {
		err = run()
	}
	return q.endTransaction(ctx, err)
}

// endTransaction rolls back if err is not nil. Otherwise it commits, unless sendScript already has.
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

// execPlain sends a statement such as COMMIT or SET unchanged. These statements neither read nor wait for rows, so they
// need no setting overrides and no tag.
func (q *session) execPlain(ctx context.Context, name string, does intent, parameters ...any) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	_, err := q.conn.ExecContext(ctx, q.store.statements[name], parameters...)
	return storeError(ctx, err, does)
}
