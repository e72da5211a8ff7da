package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"slices"
	"strconv"
	"strings"
)

// script is a transaction whose statements are all known in advance. If it is sent in one round trip, the server holds
// its locks only while executing it, rather than while messages cross the network.
//
// A script can't ask the client what to do next. Instead it contains checks, which roll it back with an error:
//
//	script{steps: []step{
//		newCheck(partitionsForUpdate, 2, storeparts.ErrNoStream), // locks two rows, if both exist
//		{statement: insert},
//	}}
type script struct {
	level  isolation
	before []step // run before the transaction begins
	steps  []step
}

type step struct {
	statement clause
	isQuery   bool // the statement selects one column of numbers, which are added to the script's result
	// If failure is set, the step is a check: it runs "SELECT COUNT(*) FROM <statement>". If the count differs from
	// rows, the script rolls back and returns failure.
	rows    int
	failure error
}

func newCheck(from clause, rows int, failure error) step {
	return step{statement: from, rows: rows, failure: failure}
}

type scriptForm int32

const (
	unknownForm    scriptForm = iota
	oneByOne                  // a round trip for each statement
	asBlock                   // a compound statement, which only MariaDB accepts outside stored procedures
	withSemicolons            // needs multiStatements and interpolateParams in the connection string
	withVariables             // needs only multiStatements; see sendThroughVariables
)

// findScriptForm returns the best form that the server and the pool allow, and caches it.
func (m *mysqlStore) findScriptForm(ctx context.Context) (form scriptForm, err error) {
	if server := m.server.Load(); server != nil && server.scriptForm() != unknownForm {
		return server.scriptForm(), nil
	}
	err = m.withConn(ctx, "", func(q *session) error {
		server, err := m.findServer(ctx, q.conn)
		if err != nil {
			return err
		}
		if server.scriptForm() == unknownForm {
			found, err := q.probeScriptForm(ctx)
			if err != nil {
				return err
			}
			server.form.Store(int32(found))
		}
		form = server.scriptForm()
		return nil
	})
	return form, err
}

// probeScriptForm finds out what the connection string allows. Two statements in one text are a syntax error without
// multiStatements, and also if the driver has to prepare them. findServer would already have chosen asBlock if the
// server allowed it.
func (q *session) probeScriptForm(ctx context.Context) (scriptForm, error) {
	err := q.execPlain(ctx, "two-statements-with-parameter", reading, 1)
	if errorCode(err) != codeSyntax {
		return withSemicolons, err
	}
	err = q.execPlain(ctx, "two-statements", reading)
	if errorCode(err) != codeSyntax {
		return withVariables, err
	}
	return oneByOne, nil
}

func (s *server) scriptForm() scriptForm { return scriptForm(s.form.Load()) }

// runScript runs a script on a pooled connection, and retries after a deadlock.
func (m *mysqlStore) runScript(ctx context.Context, sc script) (result []int64, err error) {
	form, err := m.findScriptForm(ctx)
	if err != nil {
		return nil, err
	}
	err = m.withRetries(ctx, func(q *session) (err error) {
		result, err = q.runScript(ctx, form, sc)
		return err
	})
	return result, err
}

// runScript runs a script and commits. If the session has an open transaction, the script continues it.
func (q *session) runScript(ctx context.Context, form scriptForm, sc script) (result []int64, err error) {
	if form != oneByOne {
		return q.sendScript(ctx, form, sc)
	}
	if _, err := q.runSteps(ctx, sc.before); err != nil {
		return nil, err
	}
	err = q.runTransaction(ctx, sc.level, func() (err error) {
		result, err = q.runSteps(ctx, sc.steps)
		return err
	})
	return result, err
}

func (q *session) runSteps(ctx context.Context, steps []step) (result []int64, err error) {
	for _, s := range steps {
		var numbers []int64
		switch {
		case s.failure != nil:
			numbers, err = queryRows(ctx, q, scanNumber, "count", s.statement)
			if err == nil && numbers[0] != int64(s.rows) {
				err = s.failure
			}
		case s.isQuery:
			numbers, err = queryStatement(ctx, q, scanNumber, s.statement)
			result = append(result, numbers...)
		default:
			_, err = q.execStatement(ctx, s.statement)
		}
		if err != nil {
			return nil, err
		}
	}
	return result, nil
}

// sendScript runs a script in one round trip.
//
// MySQL allows IF and SIGNAL only in stored procedures, so a failing check aborts the script with a scalar subquery
// that returns two rows (codeManyRows). Each check saves its index and count in session variables, from which
// findFailure works out which check failed.
func (q *session) sendScript(ctx context.Context, form scriptForm, sc script) (result []int64, err error) {
	m := q.store
	server := q.store.server.Load()
	var begin []step
	if !q.inTransaction {
		begin = []step{{statement: m.newStatement("begin")}}
	}
	steps := slices.Concat(sc.before, begin, sc.steps)
	var statements []clause
	for i, s := range steps {
		if len(begin) > 0 && i == len(sc.before) && server.needsLevel(sc.level) {
			statements = append(statements, m.newStatement("read-committed"))
		}
		if s.failure == nil {
			statements = append(statements, server.addOverrides(s.statement))
			continue
		}
		count := m.newStatement("count-for-check", newClause(q.tag), i, s.statement)
		statements = append(statements, server.addOverrides(count), m.newStatement("fail-unless-count", s.rows))
	}
	statements = append(statements, m.newStatement("commit"))
	isSent := false
	err = q.sendText(ctx, server, m.joinStatements(form, statements), writing, func(conn SQLExecutor, text string, parameters []any) (err error) {
		isSent = true
		if form == withVariables && len(parameters) > 0 {
			result, err = m.sendThroughVariables(ctx, conn, text, parameters)
		} else {
			result, err = readAllNumbers(ctx, conn, text, parameters)
		}
		return err
	})
	if !isSent {
		return nil, err
	}
	q.inTransaction = false
	if err == nil || q.isBroken {
		return result, err
	}
	q.rollback(ctx)
	if errorCode(err) == codeManyRows {
		return nil, cmp.Or(q.findFailure(ctx, steps), err)
	}
	return nil, err
}

// sendThroughVariables runs a script with private values on a pool without interpolateParams. The server can't prepare
// several statements at once, so the values are uploaded to session variables before the script takes any locks:
//
//	SET @rheo_0=FROM_BASE64(?)
//	START TRANSACTION; INSERT ... VALUES (@rheo_0); COMMIT; SET @rheo_0=NULL
func (m *mysqlStore) sendThroughVariables(ctx context.Context, conn SQLExecutor, text string, parameters []any) ([]int64, error) {
	pieces := strings.Split(text, bytesPlaceholder)
	uploads := make([]string, len(parameters))
	resets := make([]string, len(parameters))
	for i := range parameters {
		variable := "@rheo_" + strconv.Itoa(i)
		pieces[i] += variable
		uploads[i] = variable + "=" + bytesPlaceholder
		resets[i] = variable + "=NULL"
	}
	if _, err := conn.ExecContext(ctx, "SET "+strings.Join(uploads, ","), parameters...); err != nil {
		return nil, err
	}
	reset := ";\nSET " + strings.Join(resets, ",")
	numbers, err := readAllNumbers(ctx, conn, strings.Join(pieces, "")+reset, nil)
	if errorCode(err) != 0 {
		// The script stopped before the reset, and still has its locks. If this fails too, so does sendScript's rollback.
		_, _ = conn.ExecContext(ctx, m.statements["rollback"]+reset)
	}
	return numbers, err
}

func (m *mysqlStore) joinStatements(form scriptForm, statements []clause) clause {
	whole := newClause("$1", joinList(";\n", statements))
	if form == asBlock {
		return m.newStatement("block", whole)
	}
	return whole
}

// beginAndQuery begins a transaction and runs a locking statement and a read, all in one round trip. It leaves the
// transaction open. The snapshot is created only after the locks are granted, so the read sees what their previous
// holder wrote. Neither statement may have private values.
func beginAndQuery[T any](ctx context.Context, q *session, form scriptForm, lock clause, scan scanner[T], read clause) (all []T, err error) {
	m := q.store
	server := m.server.Load()
	var statements []clause
	if server.needsLevel(anyLevel) {
		statements = append(statements, m.newStatement("read-committed"))
	}
	statements = append(statements, server.addOverrides(m.newStatement("begin")), server.addOverrides(lock), server.addOverrides(read))
	q.inTransaction = true
	err = q.sendText(ctx, server, m.joinStatements(form, statements), reading, func(conn SQLExecutor, text string, _ []any) (err error) {
		all, err = scanRows(ctx, conn, scan, text, nil)
		return err
	})
	return all, err
}

// findFailure returns the error of the check that aborted a script, or nil if the last check that ran succeeded.
func (q *session) findFailure(ctx context.Context, steps []step) error {
	type check struct{ step, rows int }
	last, err := queryRows(ctx, q, func(rows *sql.Rows, c *check) error { return rows.Scan(&c.step, &c.rows) }, "last-check")
	if err != nil {
		return err
	}
	if c := last[0]; c.step < len(steps) && c.rows != steps[c.step].rows {
		return steps[c.step].failure
	}
	return nil
}

// readAllNumbers returns the rows of all result sets. It must read to the end, because the last result is the commit's.
func readAllNumbers(ctx context.Context, conn SQLExecutor, text string, parameters []any) (numbers []int64, err error) {
	rows, err := conn.QueryContext(ctx, text, parameters...)
	if err != nil {
		return nil, err
	}
	defer func() { _ = rows.Close() }() // rows.Err reports any error
	for hasResult := true; hasResult; hasResult = rows.NextResultSet() {
		for rows.Next() {
			var n int64
			if err := rows.Scan(&n); err != nil {
				return nil, explainBadRow(rows, err)
			}
			numbers = append(numbers, n)
		}
	}
	return numbers, rows.Err()
}
