package longrun

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo/bench/internal/chart"
)

// sample describes one interval of a run.
type sample struct {
	Placed, Billed, Mailed float64 // orders per second
	P50, P99               float64 // milliseconds from an order's arrival to its billing handler
	VisitP99               float64 // milliseconds for the application's own query
	Pages                  float64 // read per order
	WAL                    float64 // kB per order
	CPU                    float64 // of the server, in percent of one core
	Megabytes              float64 // of Rheo's or River's tables
}

func printHeader(name string) {
	fmt.Printf("\n%-6s %6s %6s %6s %7s %7s %7s %6s %6s %5s %6s\n",
		name, "placed", "billed", "mailed", "p50", "p99", "app p99", "pages", "WAL", "CPU", "MB")
}

func (s sample) print(at time.Duration) {
	fmt.Printf("%-6s %6.0f %6.0f %6.0f %7.0f %7.0f %7.1f %6.0f %6.1f %5.0f %6.0f\n",
		chart.FormatTime(at), s.Placed, s.Billed, s.Mailed, s.P50, s.P99, s.VisitP99, s.Pages, s.WAL, s.CPU, s.Megabytes)
}

func describeChart() chart.Chart[sample] {
	title := fmt.Sprintf("%d orders per second on PostgreSQL", *rate)
	if *snapshotLength > 0 {
		title += fmt.Sprintf(", with a snapshot open for %s (shaded)", chart.FormatTime(*snapshotLength))
	}
	return chart.Chart[sample]{
		Title: title, Duration: *duration,
		ShadedFrom: min(*snapshotAt, *duration), ShadedUntil: min(*snapshotAt+*snapshotLength, *duration),
		Panels: []chart.Panel[sample]{
			{Title: "Order to handler, median ms", Value: func(s sample) float64 { return s.P50 }, IsLogarithmic: true},
			{Title: "Order to handler, p99 ms", Value: func(s sample) float64 { return s.P99 }, IsLogarithmic: true},
			{Title: "The application's own query, p99 ms", Value: func(s sample) float64 { return s.VisitP99 }, IsLogarithmic: true},
			{Title: "Orders billed per second", Value: func(s sample) float64 { return s.Billed }},
			{Title: "Database CPU, % of one core", Value: func(s sample) float64 { return s.CPU }},
			{Title: "Pages read per order", Value: func(s sample) float64 { return s.Pages }, IsLogarithmic: true},
			{Title: "WAL per order, kB", Value: func(s sample) float64 { return s.WAL }},
			{Title: "Tables and indexes, MB", Value: func(s sample) float64 { return s.Megabytes }},
		},
	}
}
