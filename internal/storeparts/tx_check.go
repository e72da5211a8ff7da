package storeparts

import (
	"context"
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/dberr"
)

// MySQL and MariaDB roll back a whole transaction after a deadlock, and SQLite does so after some other errors.
// database/sql doesn't notice, so if the user ignores the error, every later statement is committed on its own. An
// event would then be acknowledged or published without the writes that belong to it. The functions in this file find
// out whether a user's transaction is still open, and must be called before Rheo writes in it.
//
// MariaDB doesn't need them, because its statements can test @@in_transaction without another round trip.

// ErrMySQLTxEnded means that a transaction on MySQL or MariaDB has ended, although the caller is still using it.
var ErrMySQLTxEnded = fmt.Errorf("%w: the server has already ended the transaction, either after a deadlock or "+
	"because a statement such as TRUNCATE or CREATE TABLE committed it; avoid such statements, check the error of each statement, "+
	"roll back, and try again", rheo.ErrUnavailable)

// ExecFunc runs a statement in the user's transaction, and returns the driver's own error.
type ExecFunc func(ctx context.Context, statement string) error

const (
	mysqlCannotPrepare = 1295
	mysqlNoSavepoint   = 1305
	mysqlTxInProgress  = 1568
)

// CheckMySQLTx returns [ErrMySQLTxEnded] if the transaction has ended, or the driver's error if the check fails.
//
// Outside a transaction, a savepoint disappears at once, so releasing it fails. Releasing a savepoint also removes all
// later ones, which is why the check sets a new one every time: it then can't disturb the user's own savepoints.
func CheckMySQLTx(ctx context.Context, exec ExecFunc) error {
	err := exec(ctx, "SAVEPOINT rheo_check")
	if err == nil {
		err = exec(ctx, "RELEASE SAVEPOINT rheo_check")
	}
	number := dberr.FindMySQLNumber(err)
	if number == mysqlNoSavepoint || number == mysqlCannotPrepare {
		return checkWithoutSavepoint(ctx, exec)
	}
	return err
}

// checkWithoutSavepoint sends a statement that is refused inside a transaction and harmless outside. It decides
// whenever the savepoint has failed, which also happens in a healthy transaction if another goroutine has released the
// savepoint, or if the library prepares every statement, as GORM does with PrepareStmt.
//
// This check needs only one round trip, but we don't start with it, because a tracing driver would report the refusal
// as an error in every transaction.
func checkWithoutSavepoint(ctx context.Context, exec ExecFunc) error {
	err := exec(ctx, "SET TRANSACTION READ WRITE")
	if err == nil {
		return ErrMySQLTxEnded
	}
	if dberr.FindMySQLNumber(err) == mysqlTxInProgress {
		return nil
	}
	return err
}

// MarkMySQLTx sets a savepoint at the start of a transaction, and returns a check to call once before the commit.
//
// Use it if autocommit is off. The first statement after a rollback then starts a new transaction, which neither
// [CheckMySQLTx] nor @@in_transaction can tell from the original one. If the library can't set a savepoint, the check
// always succeeds.
func MarkMySQLTx(ctx context.Context, exec ExecFunc) (check func() error, err error) {
	err = exec(ctx, "SAVEPOINT rheo_start")
	if dberr.FindMySQLNumber(err) == mysqlCannotPrepare {
		return func() error { return nil }, nil
	}
	if err != nil {
		return nil, err
	}
	return func() error {
		err := exec(ctx, "RELEASE SAVEPOINT rheo_start")
		if dberr.FindMySQLNumber(err) == mysqlNoSavepoint {
			return ErrMySQLTxEnded
		}
		return err
	}, nil
}

// HasSQLiteTxEnded reports whether SQLite has rolled the transaction back on its own.
func HasSQLiteTxEnded(ctx context.Context, exec ExecFunc) bool {
	ctx = context.WithoutCancel(ctx)
	if exec(ctx, "BEGIN") != nil { // BEGIN fails inside a transaction
		return false
	}
	// If this fails, the caller's rollback ends the empty transaction.
	_ = exec(ctx, "ROLLBACK")
	return true
}
