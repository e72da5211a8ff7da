package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/rheo-go/rheo/bench"
)

type outboxOptions struct {
	time     time.Duration // of one measurement; 0 if the outbox is not measured
	chart    string
	subjects []bench.OutboxSubject
}

// chooseOutboxes returns the subjects in the databases that the list names, or all.
func chooseOutboxes(all []bench.OutboxSubject, list string) (chosen []bench.OutboxSubject, err error) {
	databases := map[string]string{"postgres": "PostgreSQL", "mysql": "MySQL", "sqlite": "SQLite"}
	if list == "" {
		return all, nil
	}
	for name := range strings.SplitSeq(list, ",") {
		if databases[name] == "" {
			return nil, fmt.Errorf("%w: --only: with --outbox, name postgres, mysql or sqlite, not %q", errUsage, name)
		}
		chosen = append(chosen, slices.DeleteFunc(slices.Clone(all), func(s bench.OutboxSubject) bool { return s.Database != databases[name] })...)
	}
	return chosen, nil
}

// outboxLine has the results of one subject.
type outboxLine struct {
	bench.OutboxSubject
	rounds [][]bench.OutboxResult // each has a result for each number of writers
}

// median returns the median of a figure over the rounds.
func (l *outboxLine) median(figure func(round int) float64) float64 {
	values := make([]float64, len(l.rounds))
	for round := range values {
		values[round] = figure(round)
	}
	return medianOf(values)
}

func (l *outboxLine) perSecond(column int) float64 {
	return l.median(func(round int) float64 { return l.rounds[round][column].PerSecond })
}

// compareOutboxes measures one order and one event in each transaction. The subjects take turns in each round.
func compareOutboxes(ctx context.Context, o options, out, progress io.Writer) error {
	workloads := make([]bench.OutboxWorkload, len(o.callers))
	for i, writers := range o.callers {
		workloads[i] = bench.OutboxWorkload{Writers: writers, Time: o.outbox.time}
		if o.latency {
			workloads[i].Pause = time.Duration(writers) * time.Second / time.Duration(o.pace.PerSecond)
		}
	}
	lines := make([]outboxLine, len(o.outbox.subjects))
	for round := range o.rounds {
		for i, subject := range o.outbox.subjects {
			fmt.Fprintf(progress, "round %d of %d: %s on %s\n", round+1, o.rounds, subject.Name, subject.Database)
			outbox, err := subject.Open(ctx)
			if errors.Is(err, bench.ErrNotInstalled) {
				fmt.Fprintln(progress, "left out:", err)
				continue
			}
			if err != nil {
				return err
			}
			results, err := outbox.Measure(ctx, workloads...)
			if err := errors.Join(err, outbox.Close()); err != nil {
				return fmt.Errorf("%s on %s: %w", subject.Name, subject.Database, err)
			}
			lines[i] = outboxLine{subject, append(lines[i].rounds, results)}
		}
	}
	lines = slices.DeleteFunc(lines, func(l outboxLine) bool { return l.rounds == nil })
	if err := printOutboxes(out, o.callers, lines); err != nil || o.outbox.chart == "" {
		return err
	}
	return os.WriteFile(o.outbox.chart, drawOutboxes(o.callers, lines), 0o644) //nolint:gosec // everybody may see it
}

// printOutboxes prints a table for each number of writers. The first line of each database is Rheo's.
func printOutboxes(out io.Writer, writers []int, lines []outboxLine) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	for column, n := range writers {
		fmt.Fprintf(table, "\n%s; median of %d; p50 and p99 from the commit to the handler\n", nameWriters(n), len(lines[0].rounds))
		fmt.Fprintln(table, "database\tsubject\torders/s\tRheo ÷ it\tp50\tp99\tmissing\t")
		rheo := lines[0]
		for _, l := range lines {
			if l.Database != rheo.Database {
				rheo = l
			}
			ratio := l.median(func(round int) float64 {
				return rheo.rounds[round][column].PerSecond / l.rounds[round][column].PerSecond
			})
			p50 := l.median(func(round int) float64 { return l.rounds[round][column].P50.Seconds() })
			p99 := l.median(func(round int) float64 { return l.rounds[round][column].P99.Seconds() })
			var missing int64 // in all rounds
			for _, results := range l.rounds {
				missing += results[column].Missing
			}
			fmt.Fprintf(table, "%s\t%s\t%.0f\t%.2f\t%s\t%s\t%d\t\n",
				l.Database, l.Name, l.perSecond(column), ratio, formatMillis(p50), formatMillis(p99), missing)
		}
	}
	return table.Flush()
}

func nameWriters(n int) string {
	if n == 1 {
		return "1 writer"
	}
	return fmt.Sprint(n, " writers")
}

func formatMillis(seconds float64) string {
	if seconds == 0 {
		return "–"
	}
	return fmt.Sprintf("%.1f ms", 1000*seconds)
}
