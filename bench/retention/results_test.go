package retention

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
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
	data, err := json.Marshal(c)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(folder, c.Name+".json"), data, 0o644); err != nil {
		return err
	}
	curves, err := loadCurves(folder)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(folder, "retention.svg"), drawChart(curves), 0o644)
}

func loadCurves(folder string) ([]curve, error) {
	files, err := filepath.Glob(filepath.Join(folder, "R*.json"))
	if err != nil {
		return nil, err
	}
	curves := make([]curve, len(files))
	for i, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal(data, &curves[i]); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	}
	return curves, nil
}
