//go:build !released

package rolling

import (
	"errors"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/pgstore"
)

// applyVersion makes the changes of the settings that this version of the shop brings.
func applyVersion(config *rheo.GroupConfig) {
	config.MaxAttempts = 300
	config.Revision = 1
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
	if d.place.Driver == "mysql" {
		s := mysqlstore.New(d.db, nil)
		switched, err := s.Switch(d.Context(), mysqlstore.Layout(layout))
		return switched, errors.Join(err, s.Close())
	}
	s := pgstore.NewSQL(d.db, nil)
	switched, err := s.Switch(d.Context(), pgstore.Layout(layout))
	return switched, errors.Join(err, s.Close())
}
