//go:build !released

package rolling

import (
	"database/sql"
	"errors"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// applyVersion makes the changes of the settings that this version of the shop brings.
func applyVersion(config *rheo.GroupConfig) {
	config.MaxAttempts = 300
	config.Revision = 1
}

// newSQLiteTransactor returns the transactor that this version recommends for SQLite.
func newSQLiteTransactor(db *sql.DB) rheo.Transactor[*sql.Tx] {
	return sqlitestore.NewTransactor(db)
}

// setStaging does what an operator does on MongoDB after an upgrade, or before a rollback.
func (d *deploy) setStaging(isOn bool) {
	s := mongostore.New(d.database.(*mongoDatabase).db, nil)
	defer func() { noError(d.T, s.Close()) }()
	began := time.Now()
	noError(d.T, s.SetStaging(d.Context(), isOn))
	d.Logf("%s: SetStaging(%t) took %v", began.Format(time.TimeOnly), isOn, time.Since(began).Round(time.Millisecond))
}

// switchGroups does what "rheo switch" does.
func (d *deploy) switchGroups(layout string) {
	began := time.Now()
	switched, err := d.callSwitch(layout)
	noError(d.T, err)
	d.Logf("%s: the switch to %s took %v", began.Format(time.TimeOnly), layout, time.Since(began).Round(time.Millisecond))
	if len(switched) != 2 {
		d.Fatalf("it has switched %v, want both groups", switched)
	}
}

func (d *deploy) callSwitch(layout string) ([]store.GroupName, error) {
	db := d.database.(*sqlDatabase).db
	if d.place.Store == mysqlStore {
		s := mysqlstore.New(db, nil)
		switched, err := s.Switch(d.Context(), mysqlstore.Layout(layout))
		return switched, errors.Join(err, s.Close())
	}
	s := pgstore.NewSQL(db, nil)
	switched, err := s.Switch(d.Context(), pgstore.Layout(layout))
	return switched, errors.Join(err, s.Close())
}
