package mysqlstore

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"

	"github.com/go-sql-driver/mysql"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// This file maps driver and server errors to those of package rheo. A lost connection is ErrUnavailable for a read, but
// ErrAmbiguous for a write, which may have committed. Each call therefore passes an intent that says which it is.

type intent int

const (
	reading intent = iota // a lost connection has changed nothing
	writing               // the change may have happened despite a lost connection
)

const (
	codeRowChanged         = 1020
	codeDiskFull           = 1021
	codeTooManyConnections = 1040
	codeDatabaseDenied     = 1044
	codeLoginDenied        = 1045
	codeNoDatabaseSelected = 1046
	codeNodeNotReady       = 1047 // Galera
	codeNoDatabase         = 1049
	codeNoColumn           = 1054
	codeDuplicate          = 1062
	codeSyntax             = 1064
	codeTooBigSelect       = 1104
	codeTableFull          = 1114
	codeHostDenied         = 1130
	codeTableDenied        = 1142
	codeNoTable            = 1146
	codePacketTooLarge     = 1153
	codeUnsafeUpdate       = 1175
	codeUnknownVariable    = 1193
	codeBinlogCacheFull    = 1197
	codeUserConnections    = 1203
	codeLockTimeout        = 1205
	codeDeadlock           = 1213 // also a conflict between Galera nodes
	codeUserLimit          = 1226
	codeManyRows           = 1242
	codeReadOnlyOption     = 1290
	codeInterrupted        = 1317
	codeNoDefault          = 1364
	codeWrongValue         = 1366
	codeTableChanged       = 1412
	codeTooManyStatements  = 1461
	codeStatementLog       = 1665
	codeReadOnlyTx         = 1792
	codeMustChangePassword = 1820
	codeReadOnlyMode       = 1836
	codePasswordExpired    = 1862
	codeQueryTimeout       = 3024 // MySQL
	codeOffline            = 3032 // MySQL
	codeAccountLocked      = 3118 // MySQL
	codeNeedsTLS           = 3159
	codeCheckFailed        = 3819 // MySQL
	codeIdleTimeout        = 4031 // MySQL
	codeUserLocked         = 4151 // MariaDB
)

// errorCode returns the server's error code, or 0 if err didn't come from the server.
func errorCode(err error) uint16 {
	if err == nil {
		return 0
	}
	var server *mysql.MySQLError
	if errors.As(err, &server) {
		return server.Number
	}
	return 0
}

func storeError(ctx context.Context, err error, does intent) error {
	code := errorCode(err)
	switch {
	case err == nil, errors.Is(err, rheo.ErrRefused): // a scanner has already classified a corrupt value
		return err
	case errors.Is(err, sql.ErrTxDone):
		return fmt.Errorf("%w: the transaction has ended: %w", rheo.ErrInvalid, err)
	case errors.Is(err, mysql.ErrCleartextPassword), errors.Is(err, mysql.ErrNativePassword), errors.Is(err, mysql.ErrUnknownPlugin),
		errors.Is(err, mysql.ErrNoTLS):
		return fmt.Errorf("%w: the driver cannot log in; check the connection string: %w", rheo.ErrRefused, err)
	case err.Error() == "sql: database is closed": // database/sql doesn't export this error
		return fmt.Errorf("%w: your pool is closed: %w", rheo.ErrClosed, err)
	case errors.Is(err, mysql.ErrPktTooLarge):
		return fmt.Errorf("%w: raise maxAllowedPacket in the connection string: %w", rheo.ErrRefused, err)
	case code != 0:
		return serverError(err, does)
	case does == writing && !errors.Is(err, driver.ErrBadConn): // ErrBadConn means that nothing was sent
		return storeparts.UnknownError("MySQL", true, err)
	case ctx.Err() != nil:
		return fmt.Errorf("the context ended before MySQL answered: %w", ctx.Err())
	case errors.Is(err, mysql.ErrInvalidConn): // the driver doesn't distinguish a timeout from a lost connection
		return fmt.Errorf("%w: MySQL did not answer: readTimeout has expired, for example during a wait for a lock, or the connection was lost: %w",
			rheo.ErrUnavailable, err)
	}
	return fmt.Errorf("%w: cannot reach MySQL: %w", rheo.ErrUnavailable, err)
}

// explainLostTx adds advice to err if it shows that a user's transaction has lost its connection. On MariaDB, the
// driver reports only "bad connection", and cannot tell whether the server's idle timeout or the network was the cause.
func explainLostTx(err error) error {
	isLost := errors.Is(err, driver.ErrBadConn) || errors.Is(err, mysql.ErrInvalidConn) || errorCode(err) == codeIdleTimeout
	if !isLost || errors.Is(err, errMayHaveIdled) {
		return err
	}
	return fmt.Errorf("%w; %w", err, errMayHaveIdled)
}

var errMayHaveIdled = errors.New("if the transaction was idle for longer than wait_timeout, MySQL has closed its connection, " +
	"so do slow work before the transaction, or raise wait_timeout")

// serverError classifies an error from the server. An unknown code is ErrUnavailable after a read, and ErrAmbiguous
// after a write.
func serverError(err error, does intent) error {
	var server *mysql.MySQLError
	errors.As(err, &server)
	switch server.Number {
	case codeNoDatabase, codeNoDatabaseSelected:
		return fmt.Errorf("%w: the database does not exist; create it, or correct the connection string: %w", rheo.ErrRefused, err)
	case codeNoTable, codeNoColumn:
		return fmt.Errorf("%w: the database does not have Rheo's schema, or an old version of it; call EnsureSchema or run rheo migrate: %w",
			rheo.ErrRefused, err)
	case codeDatabaseDenied, codeTableDenied:
		return fmt.Errorf("%w: the database user lacks a required permission: %w", rheo.ErrRefused, err)
	case codeLoginDenied, codeHostDenied, codeMustChangePassword, codePasswordExpired, codeAccountLocked, codeUserLocked, codeNeedsTLS:
		return fmt.Errorf("%w: MySQL refuses the login; check the user and the password: %w", rheo.ErrRefused, err)
	case codeDiskFull, codeTableFull, codeTooManyConnections, codeUserConnections, codeUserLimit, codeTooManyStatements, codeQueryTimeout,
		codeOffline:
		return storeparts.BusyError("MySQL", err)
	case codePacketTooLarge, codeUnsafeUpdate, codeUnknownVariable, codeBinlogCacheFull, codeNoDefault, codeWrongValue, codeStatementLog,
		codeCheckFailed: // their SQLSTATE is too generic for BlamesCall
		return fmt.Errorf("%w: %w", rheo.ErrRefused, err)
	}
	switch {
	case canRetry(err):
		return fmt.Errorf("%w: conflict with another transaction; roll back yours if you have one, and try again: %w", rheo.ErrUnavailable, err)
	case needsOtherServer(err):
		return fmt.Errorf("%w: the server is read-only, or has lost its cluster: %w", rheo.ErrUnavailable, err)
	case storeparts.BlamesCall(string(server.SQLState[:])):
		return fmt.Errorf("%w: %w", rheo.ErrRefused, err)
	}
	return storeparts.UnknownError("MySQL", does == writing, err)
}

func canRetry(err error) bool {
	code := errorCode(err)
	return code == codeDeadlock || code == codeLockTimeout || code == codeRowChanged || code == codeTableChanged
}

// needsOtherServer reports whether reconnecting may help, because after a failover a new connection reaches the new
// primary.
func needsOtherServer(err error) bool {
	code := errorCode(err)
	return code == codeReadOnlyOption || code == codeReadOnlyTx || code == codeReadOnlyMode || code == codeNodeNotReady
}

// partlyDone returns the error for a call that failed after it had already changed something.
func partlyDone(what string, err error) error {
	return fmt.Errorf("%w: %s: %w", rheo.ErrAmbiguous, what, err)
}

// explainTimeout adds [store.ErrStatementTimeout] to err if the statement hit the server's time limit.
func explainTimeout(err error) error {
	const codeStatementTimeout = 1969 // MariaDB
	if code := errorCode(err); code == codeQueryTimeout || code == codeStatementTimeout {
		return fmt.Errorf("%w: %w", err, store.ErrStatementTimeout)
	}
	return err
}
