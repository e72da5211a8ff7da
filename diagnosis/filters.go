package diagnosis

import (
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/match"
)

// checkFilters finds processes that ask for events that the group's stored filter excludes. Nothing else would reveal
// this, because skipped events count as finished.
func (d *diagnosis) checkFilters() {
	stored, err := d.g.Config.Filter.Predicates()
	if err != nil {
		return
	}
	deprived := d.selectProcesses(func(p rheo.ProcessInfo) bool {
		if p.Filter == nil {
			return false
		}
		wanted, err := p.Filter.Predicates()
		return err == nil && !match.Covers(stored, wanted)
	})
	if len(deprived) == 0 {
		return
	}
	d.add(Finding{
		Cause: FilterConflict, Severity: Warning, Summary: "may be skipping events that its program asks for",
		Detail: fmt.Sprintf("Its stored filter is %.200s, but the filter of %s is %.200s.",
			rheo.JSON(d.g.Config.Filter), d.nameProcesses(deprived...), rheo.JSON(deprived[0].Filter)),
		Advice: fmt.Sprintf("If the stored filter is right, put it into the program. Otherwise deploy the program with Revision %d, "+
			"and replay the events that the group has skipped.", d.g.Config.Revision+1),
	})
}
