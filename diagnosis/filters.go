package diagnosis

import (
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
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
		d.checkLeftoverTypes()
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

// checkLeftoverTypes finds stored types that no process asks for, as after a rollback. They do no harm until the group
// has events that wait or are dead letters.
func (d *diagnosis) checkLeftoverTypes() {
	leftover := slices.Clone(d.g.Config.Filter.Types)
	for _, p := range d.g.Processes {
		leftover = slices.DeleteFunc(leftover, func(name string) bool {
			return p.Filter == nil || len(p.Filter.Types) == 0 || slices.Contains(p.Filter.Types, name)
		})
	}
	if len(leftover) == 0 || len(d.g.Processes) == 0 || d.g.FilterSetBy != changes.Program || d.g.Retrying+d.g.DeadLetters == 0 {
		return
	}
	d.add(Finding{
		Cause: FilterConflict, Severity: Warning, Summary: "selects types that no process asks for",
		Detail: fmt.Sprintf("Its stored filter has %.200s, so such events are retried and can become dead letters.", rheo.JSON(leftover)),
		Advice: "Deploy a version that handles these types and redrive their events, or retire the types with rheo.Ignore.",
	})
}
