package mysqlstore

import (
	"context"
	"database/sql"
	"strings"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// This file runs the statements of job tables, which are in the root module's internal/jobtable.

// JobPool implements [storeparts.JobKeeper].
func (m *mysqlStore) JobPool() storeparts.JobPool { return m.jobs }

// JobTx implements [storeparts.JobKeeper].
func (m *mysqlStore) JobTx() storeparts.JobTx { return nil }

// JobTx implements [storeparts.JobKeeper].
func (t *txStore) JobTx() storeparts.JobTx {
	return storeparts.NewJobTx(t, t.describeForJobs(), t.runJobStatements, t.runJobsBeside)
}

func (m *mysqlStore) describeForJobs() storeparts.JobLayout {
	prefix := "`" + m.options.Prefix
	return storeparts.JobLayout{Dialect: storeparts.MySQL, Streams: prefix + "streams`", Groups: prefix + "groups`", Scheduled: prefix + "scheduled`"}
}

// alterJobTable runs the script like a migration, unless another process has run it.
func (m *mysqlStore) alterJobTable(ctx context.Context, change storeparts.JobAlteration) error {
	return m.changeSchema(ctx, func(ctx context.Context) (scripts []string, err error) {
		err = m.runJobStatements(ctx, storeparts.ReadingJobs, storeparts.JobStatement{Text: change.Probe})
		if errorCode(err) == codeNoColumn {
			return []string{change.Script}, nil
		}
		return nil, err
	})
}

func (m *mysqlStore) runJobStatements(ctx context.Context, access storeparts.JobAccess, statements ...storeparts.JobStatement) error {
	if err := m.beginCall(ctx); err != nil {
		return err
	}
	run := func(q *session) error { return q.runJobStatements(ctx, statements) }
	if access == storeparts.ReadingJobs || len(statements) == 1 {
		return m.withRetries(ctx, run)
	}
	return m.runTransaction(ctx, anyLevel, run)
}

func (m *mysqlStore) runJobTx(ctx context.Context, work func(context.Context, storeparts.JobTx) error) error {
	if err := m.beginCall(ctx); err != nil {
		return err
	}
	return m.runTransaction(ctx, readCommitted, func(q *session) error {
		q.spareBytes = spareBytesInTx
		bound := &txStore{m, q}
		return work(ctx, storeparts.NewJobTx(bound, m.describeForJobs(), bound.runJobStatements, nil))
	})
}

func (t *txStore) runJobStatements(ctx context.Context, access storeparts.JobAccess, statements ...storeparts.JobStatement) error {
	check := t.beginCall
	if access == storeparts.WritingJobsIfOpen {
		check = t.checkOpen
	}
	if err := check(ctx); err != nil {
		return err
	}
	return t.tx.runJobStatements(ctx, statements)
}

func (t *txStore) runJobsBeside(ctx context.Context, _ storeparts.JobAccess, statements ...storeparts.JobStatement) error {
	return t.withSpareConn(ctx, func(ctx context.Context, q *session) error { return q.runJobStatements(ctx, statements) })
}

func (q *session) runJobStatements(ctx context.Context, statements []storeparts.JobStatement) error {
	for i := range statements {
		s := &statements[i]
		does := writing
		if s.Read != nil || q.inTransaction { // nothing takes effect before the commit
			does = reading
		}
		err := q.sendStatement(ctx, newJobClause(s), does, func(conn SQLExecutor, text string, parameters []any) error {
			return storeparts.RunJobStatement(s,
				func() (*sql.Rows, error) { return conn.QueryContext(ctx, text, parameters...) },
				func() (sql.Result, error) { return conn.ExecContext(ctx, text, parameters...) })
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// emptyLiterals spells the empty string in hexadecimal, because the sql_mode EMPTY_STRING_IS_NULL reads the usual literal as
// NULL. SET STATEMENT can't override that mode, since it takes effect only after the statement has been parsed.
var emptyLiterals = strings.NewReplacer("x''", "x''", "''", "x''")

// newJobClause puts each argument in the place of its question mark.
func newJobClause(s *storeparts.JobStatement) clause {
	texts := strings.SplitN(emptyLiterals.Replace(s.Text), "?", len(s.Args)+1)
	rest := list{items: make([]any, 0, 2*len(s.Args))}
	for i, arg := range s.Args {
		switch value := arg.(type) {
		case storeparts.JobSecret:
			arg = private(value)
		case bool:
			arg = 0
			if value {
				arg = 1
			}
		}
		rest.items = append(rest.items, arg, clause{text: texts[i+1]})
	}
	keyword, after, _ := strings.Cut(texts[0], " ") // addHints looks for it in the clause's own text
	return newClause(keyword+" $1$2", clause{text: after}, rest)
}
