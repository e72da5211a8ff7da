package dashboard

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
)

// This file draws a partition as a strip from the frontier (the committed offset) to the last event. Adjacent events in
// the same state form a run:
//
//	| done | retry | 40 done | A | B | 5,000 new |
//	       ^ the frontier: event 101 keeps failing; consumers A and B have events in flight
//
// The runs are derived from the group's pending events.

// strip is the diagram of a group's progress in one partition.
type strip struct {
	rheo.PartitionInfo
	Runs   []run
	Failed *pendingEvent // the first event that is waiting for a retry, if any
}

// A run is a range of events in the same state.
type run struct {
	State    string // done, flight, retry or new
	Count    int64
	First    int64  // the first event's sequence; 0 if several runs were merged
	Letter   string // the consumer's label
	Consumer string
	Attempt  int
	Until    time.Time // the next attempt, or the end of the lease
	Seen     time.Time // when the dashboard first saw the events in flight
	// HeldUp counts the events that are waiting for an earlier event with the same key. They are drawn as notches in an
	// otherwise finished run.
	HeldUp int64

	X, Width float64 // in percent of the strip
}

const (
	frontierX  = 15 // in percent
	maxRuns    = 24
	maxNotches = 12
)

// drawPartitions returns a strip per partition. If the pending events could not be listed, it draws only the counts.
func (d *Dashboard) drawPartitions(g *rheo.GroupInfo, pending []pendingEvent, isListed bool) []strip {
	id := groupID{g.Stream, g.Name}
	// If the list of pending events was truncated, the partitions from that point on are drawn from their counts.
	incomplete := math.MaxInt
	if !isListed {
		incomplete = 0
	} else if len(pending) >= maxFailures {
		incomplete = pending[len(pending)-1].Partition
	}
	strips := make([]strip, len(g.Partitions))
	for i, p := range g.Partitions {
		strips[i].PartitionInfo = p
		if p.Partition >= incomplete {
			strips[i].Runs = summarizeRuns(&p)
			continue
		}
		from, _ := slices.BinarySearchFunc(pending, p.Partition, func(e pendingEvent, n int) int { return e.Partition - n })
		to, _ := slices.BinarySearchFunc(pending, p.Partition+1, func(e pendingEvent, n int) int { return e.Partition - n })
		strips[i].Runs = d.findRuns(id, &p, pending[from:to])
		if at := slices.IndexFunc(pending[from:to], func(e pendingEvent) bool { return isRetry(&e.PendingEvent) }); at >= 0 {
			strips[i].Failed = &pending[from+at]
		}
	}
	placeRuns(strips)
	return strips
}

func summarizeRuns(p *rheo.PartitionInfo) []run {
	runs := []run{
		{State: "retry", Count: p.Retrying - p.Behind - p.PutOff},
		{State: "flight", Count: p.InFlight},
		{State: "new", Count: p.NotReached + p.Behind + p.PutOff},
	}
	return slices.DeleteFunc(runs, func(r run) bool { return r.Count <= 0 })
}

// findRuns returns the runs after the frontier. pending was read slightly later than p, so the two may disagree.
func (d *Dashboard) findRuns(id groupID, p *rheo.PartitionInfo, pending []pendingEvent) []run {
	var runs []run
	add := func(r run) {
		if r.Count <= 0 {
			return
		}
		if last := len(runs) - 1; last >= 0 {
			l := &runs[last]
			if l.State == r.State && l.Consumer == r.Consumer && l.Attempt == r.Attempt && l.State != "retry" {
				l.Count += r.Count
				l.HeldUp += r.HeldUp
				return
			}
		}
		runs = append(runs, r)
	}
	at := p.Frontier
	for i := range pending {
		e := &pending[i]
		if e.Sequence <= at {
			continue
		}
		add(run{State: "done", Count: e.Sequence - at - 1, First: at + 1})
		r := run{State: "new", Count: 1, First: e.Sequence, Until: e.Until, Seen: e.Seen}
		switch {
		case e.Consumer != "":
			r.State = "flight"
			r.Consumer = e.Consumer
			r.Letter = d.letters.letterOf(id, e.Consumer)
			r.Attempt = e.Attempts + 1
		case isRetry(&e.PendingEvent):
			r.State = "retry"
			r.Attempt = e.Attempts + 1
		case e.IsHeldUp:
			r.State = "done"
			r.HeldUp = 1
		}
		add(r)
		at = e.Sequence
	}
	waiting := min(p.NotReached, p.Last-at)
	add(run{State: "done", Count: p.Last - waiting - at, First: at + 1})
	add(run{State: "new", Count: waiting, First: p.Last - waiting + 1})
	for i := range runs {
		if runs[i].HeldUp == runs[i].Count {
			runs[i].State = "new"
		}
	}
	return joinLastRuns(runs, maxRuns)
}

// joinLastRuns leaves runs[:kept] as they are, and merges the rest into one run per state.
func joinLastRuns(runs []run, kept int) []run {
	if len(runs) <= kept {
		return runs
	}
	count := make(map[string]int64)
	for _, r := range runs[kept:] {
		count[r.State] += r.Count - r.HeldUp
		count["new"] += r.HeldUp
	}
	runs = runs[:kept:kept]
	for _, state := range []string{"done", "retry", "flight", "new"} {
		if count[state] > 0 {
			runs = append(runs, run{State: state, Count: count[state]})
		}
	}
	return runs
}

// weight returns a run's width before scaling. It is logarithmic, so that a single event stays visible among thousands.
func (r *run) weight() float64 {
	length := math.Log2(1 + float64(r.Count))
	switch r.State {
	case "done":
		return 1.2 + 1.25*length + 0.5*float64(min(r.HeldUp, maxNotches))
	case "new":
		return 1 + 1.2*length
	}
	return 2 + 1.15*length
}

// placeRuns sets the X and Width of every run, using the same scale for all strips.
func placeRuns(strips []strip) {
	const narrowest = 1.2
	largestScale := 3.2
	if len(strips) == 1 { // a single strip can be wider, since it isn't compared with others
		largestScale = 5
	}
	widest := 1.0
	for i := range strips {
		total := 0.0
		for j := range strips[i].Runs {
			total += strips[i].Runs[j].weight()
		}
		widest = max(widest, total)
	}
	scale := min(largestScale, (100-frontierX)/widest)
	for i := range strips {
		x := float64(frontierX)
		for j := range strips[i].Runs {
			r := &strips[i].Runs[j]
			r.X = round(x)
			r.Width = round(r.weight() * scale)
			if len(strips[i].Runs) < maxRuns/2 {
				r.Width = max(r.Width, narrowest)
			}
			x += r.Width
		}
	}
}

func (r *run) Middle() float64 { return round(r.X + r.Width/2) }

// Notches returns the X positions of the marks for held-up events. The marks indicate how many there are, not where
// they are, and stay near the edges to leave room for the label.
func (r *run) Notches() []float64 {
	if r.State != "done" {
		return nil
	}
	notches := make([]float64, min(r.HeldUp, maxNotches, int64(r.Width/2)+1))
	for i := range notches {
		fromEdge := 0.28 * r.Width * float64(i/2+1) / float64((len(notches)+1)/2)
		notches[i] = round(r.X + fromEdge)
		if i%2 == 1 {
			notches[i] = round(r.X + r.Width - fromEdge)
		}
	}
	return notches
}

// LeaseWidth returns the width of the line that shows the remaining lease. A typical 15-second lease fills the run.
func (r *run) LeaseWidth() float64 {
	const full = 15 * time.Second
	return round(r.Width * min(1, max(0, time.Until(r.Until).Seconds()/full.Seconds())))
}

// Text returns the run's label, or "" if it doesn't fit.
func (r *run) Text() string {
	const (
		narrow = 2
		wide   = 7
	)
	switch {
	case r.State == "retry" && r.Width >= narrow:
		return "↻"
	case r.State == "flight" && r.Width >= narrow:
		return r.Letter
	case (r.State == "done" || r.State == "new") && r.Width >= wide && r.Count > 1:
		if r.State == "done" {
			return formatNumber(r.Count - r.HeldUp)
		}
		return formatNumber(r.Count)
	}
	return ""
}

// More returns a suffix for the label, which only wide screens show.
func (r *run) More() string {
	const wide = 9
	switch {
	case r.Width < wide:
		return ""
	case r.State == "flight" && r.Attempt > 1:
		return fmt.Sprintf(", attempt %d", r.Attempt)
	case r.State == "done":
		return " done"
	}
	return ""
}

func (r *run) Title() string {
	which := countOf(r.Count, "event")
	if r.Count == 1 && r.First > 0 {
		which = "event " + formatNumber(r.First)
	}
	switch {
	case r.HeldUp > 0:
		return fmt.Sprintf("%s done, %s for an earlier one with the same key",
			formatNumber(r.Count-r.HeldUp), countVerb(r.HeldUp, "event", "is waiting", "are waiting"))
	case r.State == "done":
		return which + " done"
	case r.State == "new":
		return which + " not yet delivered"
	case r.State == "retry" && r.Attempt > 0:
		return fmt.Sprintf("%s failed; attempt %d is due %s", which, r.Attempt, formatWait(r.Until))
	case r.State == "retry":
		return which + " waiting for a retry"
	case r.Consumer != "":
		return fmt.Sprintf("%s in flight at %s (%s), attempt %d, %s; the lease ends %s",
			which, formatLine(r.Consumer), r.Letter, r.Attempt, formatSeen(time.Since(r.Seen)), formatWait(r.Until))
	}
	return which + " in flight"
}

func (s *strip) Title() string {
	parts := []string{fmt.Sprintf("Partition %d: done up to event %s", s.Partition, formatNumber(s.Frontier))}
	for _, r := range joinLastRuns(s.Runs, 0) {
		parts = append(parts, r.Title())
	}
	return strings.Join(parts, "; ")
}
