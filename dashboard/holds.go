package dashboard

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo/dashboard/reasons"
)

// failingRow is a key or a type whose events fail.
type failingRow struct {
	Field, Value string // Field is "key" or "type"
	Reason       string
	HeldSince    time.Time // zero unless a consumer of this process holds it back
}

// listFailing returns the holds of this process, and the keys that fail in any process. Holds are not in the store.
func (d *Dashboard) listFailing(id groupID, pending []pendingEvent) []failingRow {
	const most = 10
	var rows []failingRow
	for _, h := range d.client.Holds() {
		row := failingRow{Field: "key", Value: h.Key, Reason: h.Reason, HeldSince: h.Since}
		if h.Key == "" {
			row.Field, row.Value = "type", h.Type
		}
		if (groupID{h.Stream, h.Group}) == id {
			rows = append(rows, row)
		}
	}
	var keys reasons.Keys
	for i := range pending {
		if e := &pending[i]; e.Consumer == "" {
			keys.Add(e.Key, e.Attempts, e.LastError)
		}
	}
	for _, key := range keys.Failing() {
		if !slices.ContainsFunc(rows, func(r failingRow) bool { return r.Field == "key" && r.Value == key.Key }) {
			rows = append(rows, failingRow{Field: "key", Value: key.Key, Reason: key.Reason})
		}
	}
	return rows[:min(len(rows), most)]
}
