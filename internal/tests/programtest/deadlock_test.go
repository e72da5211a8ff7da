package programtest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"
)

// This file makes each database abort a handler's transaction. PostgreSQL and MySQL get a real deadlock. The other two
// databases have no deadlocks, so SQLite rolls back after a conflict, and MongoDB reports a write conflict.

// execFunc runs a statement in the handler's transaction. It is nil on MongoDB, where the context has the session.
type execFunc func(statement string) error

// prepareAbort returns a function that runs inside a handler's transaction, and returns the database's error.
func (s *shop) prepareAbort() func(context.Context, execFunc) error {
	s.t.Helper()
	abort, want := s.causeDeadlock, "deadlock"
	var err error
	switch s.kind {
	case onMongo:
		abort, want = s.causeWriteConflict, "writeconflict"
		_, err = s.mongo.Collection("stock").InsertOne(s.t.Context(), bson.M{"_id": s.id})
	case onSQLite:
		abort, want = s.causeRollback, "unique constraint"
		fallthrough
	default:
		_, err = s.db.ExecContext(s.t.Context(), s.insertItems(1, 2))
	}
	must(s.t, err)
	return func(ctx context.Context, exec execFunc) error {
		err := abort(ctx, exec)
		if err == nil || !strings.Contains(strings.ToLower(err.Error()), want) {
			s.t.Errorf("the handler's transaction got the error %v, want one with %q", err, want)
		}
		return err
	}
}

func (s *shop) insertItems(first, last int) string {
	var rows []string
	for item := first; item <= last; item++ {
		rows = append(rows, fmt.Sprintf("('%s-%d')", s.id, item))
	}
	return "INSERT INTO stock (item) VALUES " + strings.Join(rows, ", ")
}

func (s *shop) reserveItem(item int) string {
	return fmt.Sprintf("UPDATE stock SET reserved = reserved + 1 WHERE item = '%s-%d'", s.id, item)
}

// causeDeadlock reserves two items while a rival transaction reserves them in the opposite order. The handler has to
// be the victim: MySQL picks the transaction that has written less, and PostgreSQL the one that finds the deadlock.
func (s *shop) causeDeadlock(ctx context.Context, exec execFunc) error {
	rival, err := s.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer rival.Rollback() //nolint:errcheck // the rival's writes don't matter
	execRival := func(statement string) error {
		_, err := rival.ExecContext(ctx, statement)
		return err
	}
	if s.kind == onMySQL {
		err = execRival(s.insertItems(3, 100))
	} else {
		err = errors.Join(execRival("SET LOCAL deadlock_timeout = '1h'"), exec("SET LOCAL deadlock_timeout = '10ms'"))
	}
	if err := errors.Join(err, exec(s.reserveItem(1)), execRival(s.reserveItem(2))); err != nil {
		return err
	}

	rivalErr := make(chan error)
	go func() { rivalErr <- execRival(s.reserveItem(1)) }()
	if s.kind != onMySQL { // PostgreSQL looks for a deadlock only once, so the rival must be waiting by then
		s.awaitLockWait(ctx, s.reserveItem(1))
	}
	err = exec(s.reserveItem(2))
	if err := <-rivalErr; err != nil {
		s.t.Errorf("the rival transaction failed: %v", err)
	}
	return err
}

func (s *shop) awaitLockWait(ctx context.Context, statement string) {
	const query = "SELECT count(*) > 0 FROM pg_stat_activity WHERE query = $1 AND wait_event_type = 'Lock'"
	var isWaiting bool
	var err error
	poll(s.t, func() bool {
		err = s.db.QueryRowContext(ctx, query, statement).Scan(&isWaiting)
		return isWaiting || err != nil
	})
	if !isWaiting {
		s.t.Errorf("the rival transaction isn't waiting for its lock (error: %v)", err)
	}
}

func (s *shop) causeRollback(_ context.Context, exec execFunc) error {
	return exec(strings.Replace(s.insertItems(1, 1), "INSERT", "INSERT OR ROLLBACK", 1))
}

// causeWriteConflict changes a document after the handler's transaction has taken its snapshot.
func (s *shop) causeWriteConflict(ctx context.Context, _ execFunc) error {
	stock := s.mongo.Collection("stock")
	reserve := bson.M{"$inc": bson.M{"reserved": 1}}
	if _, err := stock.UpdateByID(s.t.Context(), s.id, reserve); err != nil {
		return err
	}
	_, err := stock.UpdateByID(ctx, s.id, reserve)
	return err
}
