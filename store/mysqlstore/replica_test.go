package mysqlstore_test

import (
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

// A commit waits for a semi-synchronous replica only if it has changed a row. So each call must change one, also if an interrupted call
// has done its work.
func TestRepeatedCallsChangeARow(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	ctx, event := t.Context(), rheo.Event{ID: "1"}
	for name, call := range map[string]func() error{
		"EnsureStream": func() error { _, err := p.client.EnsureStream(ctx, "orders", nil); return err },
		"EnsureGroup":  func() error { _, err := p.stream.EnsureGroup(ctx, "g", nil); return err },
		"Resume":       func() error { return p.stream.Group("g").Resume(ctx) },
		"RetryNow":     func() error { _, err := p.stream.Group("g").RetryNow(ctx); return err },
		"Append":       func() error { _, err := p.stream.Append(ctx, event); return err },
		"Erase":        func() error { _, err := p.stream.Erase(ctx, rheo.Filter{Keys: []string{"ada"}}); return err },
		"AppendTx": func() error {
			tx := beginTx(t, p.db)
			noError(t, p.stream.AppendTx(ctx, mysqlstore.SQLTx(tx), event))
			return tx.Commit()
		},
	} {
		const state = "SELECT CONCAT(SUM(changes), ' ', (SELECT COUNT(*) FROM rheo_pending), ' ', " +
			"(SELECT COALESCE(SUM(version), 0) FROM rheo_limits WHERE group_id = -2)) FROM rheo_streams"
		noError(t, call())
		before := queryValue[string](t, p.db, state)
		noError(t, call())
		if queryValue[string](t, p.db, state) == before {
			t.Errorf("a repeated %s changes no row", name)
		}
	}
}
