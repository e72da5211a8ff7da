package sqlitetest_test

import (
	"context"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/cutoff"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// A command is a transaction. TestErrorsTellTheTruth disturbs each statement in it.
func TestCutOff(t *testing.T) {
	t.Parallel()
	config := cutoff.Config{Cutter: new(cutoff.Cutter), Clock: new(cutoff.Clock), WithLargeCalls: true}
	o := &sqlitestore.Options{Clock: config.Clock}
	path := newPath(t)
	db := mattnWAL.open(t, path)
	other := newStore(t, db, o)
	if err := other.EnsureSchema(t.Context()); err != nil {
		t.Fatal(err)
	}
	cutPool, faults := openFaulty(t, path)
	faults.observe(func(query string, ran bool) error {
		if query == "BEGIN IMMEDIATE" && !ran {
			config.Cutter.BeforeCommand()
		}
		if query == "COMMIT" && ran && config.Cutter.AfterCommand() != nil {
			return errBrokenDisk
		}
		return nil
	})
	config.Caller = newStore(t, cutPool, o)
	config.Other = other
	config.CountRecords = func(ctx context.Context) (n int, err error) {
		var counts []string
		for _, table := range []string{"events", "ledgers", "waiting", "dead_letters", "scheduled", "limits", "time_marks"} {
			counts = append(counts, "(SELECT count(*) FROM rheo_"+table+")")
		}
		err = db.QueryRowContext(ctx, "SELECT "+strings.Join(counts, " + ")).Scan(&n)
		return n, err
	}
	cutoff.Run(t, config)
}
