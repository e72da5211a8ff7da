package cli

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
)

// leaseHolders counts the events in flight, by partition and process.
type leaseHolders map[leaseHolder]int

type leaseHolder struct {
	partition int
	process   string
}

func (h leaseHolders) add(e *rheo.PendingEvent) {
	if e.Consumer != "" {
		h[leaseHolder{e.Partition, e.Consumer}]++
	}
}

// print shows the counts. isPartial means that only some of the group's events were counted.
func (h leaseHolders) print(a *app, isPartial bool) error {
	if len(h) == 0 {
		return nil
	}
	t := newTable(">PARTITION", ">IN FLIGHT", "PROCESS")
	for _, holder := range slices.SortedFunc(maps.Keys(h), func(x, y leaseHolder) int {
		return cmp.Or(x.partition-y.partition, cmp.Compare(x.process, y.process))
	}) {
		t.add(strconv.Itoa(holder.partition), formatNumber(h[holder]), formatText(holder.process))
	}
	title := "processes with events in flight"
	if isPartial {
		title += " (there may be more)"
	}
	if err := a.printText("\n%s:", title); err != nil {
		return err
	}
	return a.printTable(t)
}

// pseudoVersion extracts the commit from a Go pseudo-version, which is too wide for a table.
var pseudoVersion = regexp.MustCompile(`^v.*\d{14}-([0-9a-f]{8}).*`)

// printProcesses lists the group's processes, including idle ones.
func (a *app) printProcesses(info *rheo.GroupInfo) error {
	if len(info.Processes) == 0 {
		if info.HasConsumers || info.InFlight > 0 { // there are consumers, but without heartbeats
			return nil
		}
		return a.printText("\nconsumers: none")
	}
	t := newTable("PROCESS", "BUILD", "RHEO", ">AGE", ">CONCURRENCY", ">SEEN")
	for _, p := range info.Processes {
		lastSeen := p.Idle.Round(time.Second).String() + " ago"
		build := formatText(cmp.Or(p.Build, "-"))
		version := pseudoVersion.ReplaceAllString(p.Version, "$1")
		age := formatAge(p.StartedAt)
		concurrency := formatNumber(p.Concurrency)
		if p.Concurrency == 0 {
			concurrency = "receiver"
		}
		t.add(p.Name, build, version, age, concurrency, lastSeen)
	}
	if err := a.printText("\nconsumers:"); err != nil {
		return err
	}
	if err := a.printTable(t); err != nil {
		return err
	}
	return a.printActivity(info.Processes)
}

func (a *app) printActivity(processes []rheo.ProcessInfo) error {
	atWork := slices.DeleteFunc(slices.Clone(processes), func(p rheo.ProcessInfo) bool {
		return p.Activity == nil || *p.Activity == rheo.Activity{}
	})
	if len(atWork) == 0 {
		return nil
	}
	t := newTable("PROCESS", ">SUCCEEDED", ">FAILED", ">HANDLER TIME", ">OLDEST CALL")
	for _, p := range atWork {
		calls := p.Activity
		t.add(p.Name, formatNumber(calls.Succeeded), formatNumber(calls.Failed),
			formatCallTime(calls.HandlerTime), formatCallTime(calls.OldestCall))
	}
	if err := a.printText("\ntheir calls in the last two to three minutes:"); err != nil {
		return err
	}
	return a.printTable(t)
}

func formatCallTime(d time.Duration) string {
	switch {
	case d == 0:
		return "-"
	case d < time.Millisecond:
		return "<1ms"
	case d < time.Minute:
		return d.Round(time.Millisecond).String()
	}
	return formatDuration(d)
}
