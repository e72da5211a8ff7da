package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/rheo-go/rheo/bench"
)

// compareTransactions measures handlers that finish their event in a transaction, as many at the same time as there are callers. The
// subjects take turns in each round. It prints the median over the rounds.
func compareTransactions(ctx context.Context, o options, server bench.Server, out, progress io.Writer) (err error) {
	subjects, err := bench.OpenTxSubjects(ctx, server)
	defer func() {
		for _, s := range subjects {
			err = errors.Join(err, s.Close())
		}
	}()
	if err != nil {
		return err
	}
	for _, handlers := range o.callers {
		rates := make([][]float64, len(subjects))
		for round := range o.rounds {
			for i, s := range subjects {
				fmt.Fprintf(progress, "%d handlers, round %d of %d: %s\n", handlers, round+1, o.rounds, s.Name())
				rate, err := s.Measure(ctx, bench.TxWorkload{Work: o.work, Handlers: handlers})
				if err != nil {
					return err
				}
				rates[i] = append(rates[i], rate)
			}
		}
		if err := printTransactions(out, o.work, handlers, subjects, rates); err != nil {
			return err
		}
	}
	return nil
}

// printTransactions prints the rate of each subject, and its ratio to each other one: row ÷ column, as the median of the rounds.
func printTransactions(out io.Writer, work time.Duration, handlers int, subjects []*bench.TxSubject, rates [][]float64) error {
	fmt.Fprintf(out, "\n%d handlers of %v at the same time; median of %d\n", handlers, work, len(rates[0]))
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(table, "÷\tevents/s\t")
	for _, s := range subjects {
		fmt.Fprintf(table, "%s\t", s.Name())
	}
	fmt.Fprintln(table)
	for i, s := range subjects {
		fmt.Fprintf(table, "%s\t%s\t", s.Name(), formatRate(medianOf(slices.Clone(rates[i]))))
		for base := range subjects {
			ratios := make([]float64, len(rates[i]))
			for round := range ratios {
				ratios[round] = rates[i][round] / rates[base][round]
			}
			fmt.Fprintf(table, "%.2f\t", medianOf(ratios))
		}
		fmt.Fprintln(table)
	}
	return table.Flush()
}
