package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"text/tabwriter"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/bench"
)

// orderingLine has the figures of a backlog with some clients, one of each kind for each round.
type orderingLine struct {
	*bench.Backlog
	clients             int
	none, key, ratio    []float64
	noneShare, keyShare []float64
}

// peerLine has the rates of another library, one for each round.
type peerLine struct {
	bench.Subject
	rates []float64
}

// compareOrdering measures groups without order and with order per key in turns, beside other libraries on the same PostgreSQL server.
func compareOrdering(ctx context.Context, o options, postgres, redis bench.Server, out, progress io.Writer) (err error) {
	dir, err := os.MkdirTemp("", "rheo-bench-")
	if err != nil {
		return err
	}
	backlogs, err := bench.OpenBacklogs(ctx, dir, postgres, redis, o.workload.Events)
	defer func() {
		for _, b := range backlogs {
			err = errors.Join(err, b.Close())
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	if err != nil {
		return err
	}
	var lines []*orderingLine
	for _, b := range backlogs {
		if b.Keys > 0 && b.MaxClients > 1 {
			lines = append(lines, &orderingLine{Backlog: b, clients: 1})
		}
		lines = append(lines, &orderingLine{Backlog: b, clients: b.MaxClients})
	}
	peers := []*peerLine{{Subject: bench.River{Server: postgres}}, {Subject: bench.WatermillSQL{Server: postgres}}}
	peerEvents := max(1, o.workload.Events/5) // they take longer
	for round := range o.rounds {
		fmt.Fprintf(progress, "round %d of %d\n", round+1, o.rounds)
		for _, line := range lines {
			if err := line.measureRound(ctx); err != nil {
				return err
			}
		}
		for _, peer := range peers {
			rate, err := bench.MeasureBacklog(ctx, peer, dir, peerEvents)
			if err != nil {
				return err
			}
			peer.rates = append(peer.rates, rate)
		}
	}
	fmt.Fprintf(out, "\nevents/s of a backlog of %d, for other libraries of %d; median of %d\n", o.workload.Events, peerEvents, o.rounds)
	return printOrdering(out, lines, peers)
}

func (l *orderingLine) measureRound(ctx context.Context) error {
	none, noneShare, err := l.Measure(ctx, rheo.OrderingNone, l.clients)
	if err != nil {
		return err
	}
	key, keyShare, err := l.Measure(ctx, rheo.OrderingKey, l.clients)
	l.none = append(l.none, none)
	l.key = append(l.key, key)
	l.ratio = append(l.ratio, key/none)
	l.noneShare = append(l.noneShare, noneShare)
	l.keyShare = append(l.keyShare, keyShare)
	return err
}

func printOrdering(out io.Writer, lines []*orderingLine, peers []*peerLine) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(table, "store\tkeys\tclients\tno order\tper key\tratio (range)\tsmallest share\t")
	for _, l := range lines {
		fmt.Fprintf(table, "%s\t%d\t%d\t%s\t%s\t%.2f (%.2f-%.2f)\t%.2f / %.2f\t\n", l.Store, l.Keys, l.clients,
			formatRate(medianOf(l.none)), formatRate(medianOf(l.key)), medianOf(l.ratio), slices.Min(l.ratio), slices.Max(l.ratio),
			medianOf(l.noneShare), medianOf(l.keyShare))
	}
	for _, peer := range peers {
		fmt.Fprintf(table, "%s on postgres: %s\n", peer.Name(), formatRate(medianOf(peer.rates)))
	}
	return table.Flush()
}
