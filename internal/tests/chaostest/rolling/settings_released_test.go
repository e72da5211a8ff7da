//go:build released

package rolling

import (
	"database/sql"
	"os"
	"testing"

	"github.com/rheo-go/rheo"
)

// applyVersion makes the changes of the settings that this version of the shop brings.
func applyVersion(config *rheo.GroupConfig) {
	config.MaxAttempts = 200
}

// newSQLiteTransactor returns the transactor that this version recommends for SQLite.
func newSQLiteTransactor(db *sql.DB) rheo.Transactor[*sql.Tx] {
	return rheo.NewTransactor(db, db.BeginTx, nil)
}

// In a release, this file is compiled with only the files shop*_test.go.
func TestMain(*testing.M) { os.Exit(shopMain()) }
