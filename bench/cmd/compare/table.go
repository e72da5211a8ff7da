package main

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/rheo-go/rheo/bench"
)

// printTable prints the figures of all subjects, and then how each compares
// with each.
func printTable(out io.Writer, w bench.Workload, rounds int, all []subjectResults) error {
	fmt.Fprintf(out, "\n%d events in batches of %d, callers: %d; median of %d, events/s%s\n",
		w.Events, w.Batch, w.Callers, rounds, describeWorkload(w))
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(table, "subject\tconfirms\tappend\tmin–max\tp50\tp99\tallocs/event\tfull cycle\tmin–max\tallocs/event\tWAL B/event\t")
	for _, f := range all {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%v\t%v\t%.1f\t%s\t%s\t%.1f\t%s\t\n",
			f.subject.Name(), f.subject.Confirms(),
			formatRate(medianFigure(f.appends, bench.Result.PerSecond)), formatSpread(f.appends),
			medianLatency(f.appends, func(r bench.Result) time.Duration { return r.P50 }),
			medianLatency(f.appends, func(r bench.Result) time.Duration { return r.P99 }),
			medianFigure(f.appends, func(r bench.Result) float64 { return r.Allocs }),
			formatRate(medianFigure(f.cycles, bench.Result.PerSecond)), formatSpread(f.cycles),
			medianFigure(f.cycles, func(r bench.Result) float64 { return r.Allocs }),
			formatBytes(medianFigure(f.cycles, func(r bench.Result) float64 { return r.Log })))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	if len(all) < 2 {
		return nil
	}
	fmt.Fprintln(out, "\nratios, line ÷ column: append / full cycle, median of the rounds' ratios")
	table = tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(table, "\t")
	for _, base := range all {
		fmt.Fprintf(table, "%s\t", base.subject.Name())
	}
	fmt.Fprintln(table)
	for _, f := range all {
		fmt.Fprintf(table, "%s\t", f.subject.Name())
		for _, base := range all {
			fmt.Fprintf(table, "%s / %s\t", formatRatio(f.appends, base.appends), formatRatio(f.cycles, base.cycles))
		}
		fmt.Fprintln(table)
	}
	return table.Flush()
}

func describeWorkload(w bench.Workload) string {
	var s string
	if w.History > 0 {
		s = fmt.Sprintf("; behind %d events of history", w.History)
	}
	if w.Backlog {
		s += "; cycles consume when all is appended"
	}
	return s
}

// formatBytes shows what the store has written ahead, if it tells.
func formatBytes(bytes float64) string {
	if bytes == 0 {
		return "–"
	}
	return fmt.Sprintf("%.0f", bytes)
}

// medianFigure returns the median of one figure over the rounds.
func medianFigure(results []bench.Result, figure func(bench.Result) float64) float64 {
	values := make([]float64, len(results))
	for i, r := range results {
		values[i] = figure(r)
	}
	return medianOf(values)
}

func medianLatency(results []bench.Result, figure func(bench.Result) time.Duration) time.Duration {
	ns := medianFigure(results, func(r bench.Result) float64 { return float64(figure(r)) })
	if d := time.Duration(ns); d >= 100*time.Microsecond {
		return d.Round(10 * time.Microsecond)
	}
	return time.Duration(ns).Round(100 * time.Nanosecond)
}

// formatRatio returns the median of the rounds' ratios: each round's two figures were
// taken under like conditions.
func formatRatio(of, to []bench.Result) string {
	values := make([]float64, len(of))
	for i := range of {
		values[i] = of[i].PerSecond() / to[i].PerSecond()
	}
	if r := medianOf(values); r < 10 {
		return fmt.Sprintf("%.2f", r)
	}
	return fmt.Sprintf("%.0f", medianOf(values))
}

// formatSpread returns the slowest and the fastest round; a star marks that a round
// ran out of time, which a slow subject may do.
func formatSpread(results []bench.Result) string {
	low := results[0].PerSecond()
	high := results[0].PerSecond()
	star := ""
	for _, r := range results {
		low = min(low, r.PerSecond())
		high = max(high, r.PerSecond())
		if r.Partial {
			star = "*"
		}
	}
	return formatRate(low) + "–" + formatRate(high) + star
}

// formatRate shows events per second to three digits.
func formatRate(perSecond float64) string {
	switch {
	case perSecond >= 1e6:
		return fmt.Sprintf("%.2f M", perSecond/1e6)
	case perSecond >= 1e5:
		return fmt.Sprintf("%.0f k", perSecond/1e3)
	case perSecond >= 1e3:
		return fmt.Sprintf("%.1f k", perSecond/1e3)
	default:
		return fmt.Sprintf("%.0f", perSecond)
	}
}

// medianOf returns the median; of an even number, the mean of the middle two.
func medianOf(values []float64) float64 {
	slices.Sort(values)
	n := len(values)
	return (values[(n-1)/2] + values[n/2]) / 2
}
