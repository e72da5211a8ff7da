package dbpool

import "github.com/rheo-go/rheo/internal/sqliteerr"

// IsDisconnected reports whether a driver's error means that the server could not be reached, or has dropped the
// connection.
func IsDisconnected(err error) bool { return isConnectionError(err) }

// IsContention reports whether a driver's error means that a transaction lost against a concurrent one. It then had
// no effect, and may succeed if it is repeated.
func IsContention(err error) bool {
	const (
		postgresSerialization = "40001"
		postgresDeadlock      = "40P01"
		mysqlRecordChanged    = 1020 // MariaDB's serialization failure
		mysqlDeadlock         = 1213
	)
	state := findSQLState(err)
	number := FindMySQLNumber(err)
	return state == postgresSerialization || state == postgresDeadlock || number == mysqlRecordChanged || number == mysqlDeadlock ||
		sqliteerr.IsLocked(err)
}
