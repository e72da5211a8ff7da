package dashboard

import (
	"slices"

	"github.com/rheo-go/rheo"
)

// processRow is a process that we know from its heartbeat, its leases or both. Without a heartbeat, only its name is
// set.
type processRow struct {
	rheo.ProcessInfo
	Letter   string // its label in the diagrams; empty if it has no events in flight
	InFlight int
}

func (d *Dashboard) listProcesses(g *rheo.GroupInfo, pending []pendingEvent) []processRow {
	var rows []processRow
	for _, p := range g.Processes {
		rows = append(rows, processRow{ProcessInfo: p})
	}
	for i := range pending {
		name := pending[i].Consumer
		if name == "" {
			continue
		}
		at := slices.IndexFunc(rows, func(r processRow) bool { return r.Name == name })
		if at < 0 {
			at = len(rows)
			rows = append(rows, processRow{ProcessInfo: rheo.ProcessInfo{Name: name}})
		}
		rows[at].Letter = d.letters.letterOf(groupID{g.Stream, g.Name}, name)
		rows[at].InFlight++
	}
	return rows
}
