package retention

import (
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/rheo-go/rheo/bench/internal/chart"
)

// sample describes one interval of a run.
type sample struct {
	At        time.Duration // the end of the interval, since the start
	PerSecond float64       // events that were handled
	Delay     time.Duration // from the append to the handler; 99 % of the events had less
	Megabytes float64       // of the database
}

// curve is the run of one system.
type curve struct {
	Name    string
	Rate    int // at which the writers have tried to append
	Samples []sample
}

// summarize returns the average throughput, the worst delay and the largest size.
func summarize(all []sample) (sum sample) {
	for _, s := range all {
		sum.At = s.At
		sum.PerSecond += s.PerSecond / float64(len(all))
		sum.Delay = max(sum.Delay, s.Delay)
		sum.Megabytes = max(sum.Megabytes, s.Megabytes)
	}
	return sum
}

// print prints a line for each quarter of the run.
func (c curve) print() {
	fmt.Printf("\n%s at %d events a second\n", c.Name, c.Rate)
	fmt.Printf("%8s %10s %12s %12s\n", "until", "events/s", "worst p99", "largest MB")
	var quarters []sample
	for part := range slices.Chunk(c.Samples, samples/4) {
		q := summarize(part)
		fmt.Printf("%8v %10.0f %12v %12.0f\n", q.At.Round(time.Second), q.PerSecond, q.Delay.Round(time.Millisecond), q.Megabytes)
		quarters = append(quarters, q)
	}
	last := quarters[3]
	fmt.Printf("The last quarter has %.2f of the throughput of the first,\n", last.PerSecond/quarters[0].PerSecond)
	fmt.Printf("and %.2f times the size of the second.\n\n", last.Megabytes/quarters[1].Megabytes)
}

// saveCurve adds the curve to the folder, and draws the chart of all curves there.
func saveCurve(folder string, c curve) error {
	return chart.Chart[sample]{
		Title:    fmt.Sprintf("PostgreSQL for %s, while events are removed after %s", chart.FormatTime(*duration), chart.FormatTime(*keep)),
		Duration: *duration,
		Panels: []chart.Panel[sample]{
			{Title: "Events handled per second", Value: func(s sample) float64 { return s.PerSecond }},
			{Title: "Latency at p99, in ms", Value: func(s sample) float64 { return s.Delay.Seconds() * 1000 }},
			{Title: "Size of the database, in MB", Value: func(s sample) float64 { return s.Megabytes }},
		},
	}.Save(filepath.Join(folder, "retention.svg"), chart.Run[sample]{Name: c.Name, Samples: c.Samples})
}
