package dashboard

import (
	"slices"

	"github.com/rheo-go/rheo"
)

// A process is known by its heartbeat, by its leases, or by both. The page of a group has one row for it.

// processRow is a process that runs a group. Without a heartbeat, its ProcessInfo has only the name.
type processRow struct {
	rheo.ProcessInfo
	Letter   string // in the pictures; empty if it has no event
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
