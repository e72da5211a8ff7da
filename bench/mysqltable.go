package bench

import (
	"cmp"
	"context"
	"database/sql"
	"strings"
)

// MySQLTable is a bare table with unique IDs. A batch is one INSERT, and a consumer deletes what it has handled.
type MySQLTable struct{ Server Server }

// Name implements Subject.
func (MySQLTable) Name() string { return "mysql-table" }

// Confirms implements Subject.
func (MySQLTable) Confirms() string { return perBatch }

const mysqlTable = `
CREATE TABLE log (
    seq       BIGINT AUTO_INCREMENT PRIMARY KEY,
    ts        BIGINT NOT NULL,
    id        VARBINARY(255) NOT NULL UNIQUE,
    event_key VARBINARY(1024) NOT NULL,
    type      VARBINARY(255) NOT NULL,
    payload   LONGBLOB NOT NULL
)`

// Open implements Subject.
func (s MySQLTable) Open(ctx context.Context, _ string) (Session, error) {
	db, err := openMySQL(ctx, s.Server)
	if err != nil {
		return nil, err
	}
	if _, err := db.pool.ExecContext(ctx, mysqlTable); err != nil {
		return nil, closeAll(err, db)
	}
	return &mysqlTableSession{db}, nil
}

type mysqlTableSession struct{ *mysqlDatabase }

// Append implements Session.
func (s *mysqlTableSession) Append(ctx context.Context, batch []Event) error {
	values := make([]any, 0, 5*len(batch))
	for i := range batch {
		e := &batch[i]
		values = append(values, e.Time.UnixMicro(), e.ID, e.Key, e.Type, e.Payload)
	}
	rows := strings.Repeat(",(?,?,?,?,?)", len(batch))[1:]
	_, err := s.pool.ExecContext(ctx, "INSERT INTO log (ts, id, event_key, type, payload) VALUES "+rows, values...)
	return err
}

// Subscribe implements Session.
func (*mysqlTableSession) Subscribe(context.Context) error { return nil }

// Consume implements Session.
func (s *mysqlTableSession) Consume(ctx context.Context, limit int, handle func([]byte)) (n int, err error) {
	err = pollWhile(ctx, func(isEmpty *bool) (err error) {
		n, err = s.consumeBatch(ctx, limit, handle)
		*isEmpty = n == 0
		return err
	})
	return n, cmp.Or(ctx.Err(), err) // database/sql has other errors for a transaction whose context has ended
}

func (s *mysqlTableSession) consumeBatch(ctx context.Context, limit int, handle func([]byte)) (int, error) {
	tx, err := s.pool.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return 0, err
	}
	defer func() { _ = tx.Rollback() }() // also closes the rows, and does nothing after the commit
	rows, err := tx.QueryContext(ctx, "SELECT seq, payload FROM log ORDER BY seq LIMIT ? FOR UPDATE SKIP LOCKED", limit)
	if err != nil {
		return 0, err
	}
	var handled []string
	for rows.Next() {
		var sequence string
		var payload []byte
		if err := rows.Scan(&sequence, &payload); err != nil {
			return 0, err
		}
		handle(payload)
		handled = append(handled, "SELECT "+sequence+" AS seq")
	}
	if err := rows.Err(); err != nil || len(handled) == 0 {
		return 0, err
	}
	// With WHERE seq IN (...), the server may scan the table, and consumers deadlock.
	remove := "DELETE l FROM (" + strings.Join(handled, " UNION ALL ") + ") h STRAIGHT_JOIN log l FORCE INDEX (PRIMARY) ON l.seq = h.seq"
	if _, err := tx.ExecContext(ctx, remove); err != nil {
		return 0, err
	}
	return len(handled), tx.Commit()
}

// Flush implements Session: every Consume has committed already.
func (*mysqlTableSession) Flush(context.Context) error { return nil }
