// Package dberr classifies the errors of the common SQL drivers without importing them.
package dberr

import (
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/rheo-go/rheo/internal/sqliteerr"
)

// IsContention reports whether a driver's error means that a transaction lost against a concurrent one. It then had
// no effect, and may succeed if it is repeated.
func IsContention(err error) bool {
	const (
		postgresSerialization = "40001"
		postgresDeadlock      = "40P01"
		mysqlRecordChanged    = 1020 // MariaDB's serialization failure
		mysqlDeadlock         = 1213
	)
	state := FindSQLState(err)
	number := FindMySQLNumber(err)
	return state == postgresSerialization || state == postgresDeadlock || number == mysqlRecordChanged || number == mysqlDeadlock ||
		sqliteerr.IsLocked(err)
}

// networkError matches the errors of package net, which the core doesn't import because that would need cgo. Errors from
// files and contexts lack one of these methods.
type networkError interface {
	Timeout() bool
	Temporary() bool
	Unwrap() error
}

// IsDisconnected reports whether the server could not be reached, or has refused or closed the connection.
func IsDisconnected(err error) bool {
	const noSuchDatabase = "3D000" // pgx and lib/pq report it like any other failure to connect
	state := FindSQLState(err)
	if err == nil || state == noSuchDatabase {
		return false
	}
	isCause := func(cause error) bool { return errors.Is(err, cause) }
	if slices.ContainsFunc([]error{driver.ErrBadConn, sql.ErrConnDone, io.EOF, io.ErrUnexpectedEOF}, isCause) {
		return true
	}
	var unsent interface{ SafeToRetry() bool } // pgx
	if errors.As(err, new(networkError)) || errors.As(err, &unsent) && unsent.SafeToRetry() {
		return true
	}
	var pq interface{ Fatal() bool } // such as a refused login
	if errors.As(err, &pq) && pq.Fatal() {
		return true
	}
	// These SQLSTATEs are a connection exception, too many connections, and a shutdown or startup.
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(state, prefix) }
	return slices.ContainsFunc([]string{"08", "53300", "57P"}, hasPrefix) || hasConnectionErrorType(err)
}

// IsRefusedByServer reports whether a server is running, and has answered a connection attempt with an error.
func IsRefusedByServer(err error) bool {
	return IsDisconnected(err) && (FindSQLState(err) != "" || FindMySQLNumber(err) != 0)
}

// FindSQLState returns the code of a PostgreSQL error from any driver, or "" if err didn't come from the server.
func FindSQLState(err error) string {
	const codeField = 'C' // in the protocol's ErrorResponse message

	var usual interface{ SQLState() string } // pgx, lib/pq
	if errors.As(err, &usual) {
		return usual.SQLState()
	}
	var withFields interface{ Field(name byte) string } // bun's pgdriver
	if errors.As(err, &withFields) {
		return withFields.Field(codeField)
	}
	var withGet interface{ Get(name byte) string } // old versions of lib/pq
	if errors.As(err, &withGet) {
		return withGet.Get(codeField)
	}
	return ""
}

// FindMySQLNumber returns the number of an error from go-sql-driver/mysql, or 0. It has to use reflection, because the
// error has no method for that.
func FindMySQLNumber(err error) uint64 {
	for ; err != nil; err = errors.Unwrap(err) {
		value := reflect.Indirect(reflect.ValueOf(err))
		if value.Kind() != reflect.Struct || value.Type().Name() != "MySQLError" {
			continue
		}
		number := value.FieldByName("Number")
		if number.CanUint() {
			return number.Uint()
		}
	}
	return 0
}

// hasConnectionErrorType has to use reflection and a message, because pgx's ConnectError and the errors of
// go-sql-driver/mysql have no methods by which to recognize them.
func hasConnectionErrorType(err error) bool {
	const (
		tooManyConnections     = 1040
		accessDenied           = 1045
		nodeNotReady           = 1047 // Galera
		shuttingDown           = 1053
		tooManyUserConnections = 1203
		userLimitReached       = 1226
		idleTimeout            = 4031 // MySQL has closed the connection
	)
	refusals := []uint64{tooManyConnections, accessDenied, nodeNotReady, shuttingDown, tooManyUserConnections, userLimitReached, idleTimeout}
	number := FindMySQLNumber(err)
	if number != 0 {
		return slices.Contains(refusals, number)
	}
	for ; err != nil; err = errors.Unwrap(err) {
		if reflect.TypeOf(err).String() == "*pgconn.ConnectError" || err.Error() == "invalid connection" { // mysql.ErrInvalidConn
			return true
		}
	}
	return false
}
