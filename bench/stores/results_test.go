package stores

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// turn names the measurements of one system on one store.
type turn struct{ store, system string }

// results has the rate of each round, in events per second.
type results map[turn][]float64

// formatTable returns the table of docs/benchmarks.md, with a row for each store that was measured.
func (r results) formatTable() string {
	var table strings.Builder
	table.WriteString("| Store | Without transactions | With transactions | Floor | Hand-written outbox | Share of the floor |\n")
	table.WriteString("| --- | --- | --- | --- | --- | --- |\n")
	for _, s := range stores {
		var cells []string
		for _, candidate := range systems {
			cells = append(cells, formatRates(r[turn{s.name, candidate.name}]))
		}
		cells = append(cells, formatShare(r[turn{s.name, "tx"}], r[turn{s.name, "floor"}]))
		if strings.Join(cells, "") != "" {
			fmt.Fprintf(&table, "| %s | %s |\n", s.name, strings.Join(cells, " | "))
		}
	}
	return strings.ReplaceAll(table.String(), "  ", " ")
}

func formatRates(rates []float64) string {
	if len(rates) == 0 {
		return ""
	}
	return fmt.Sprintf("%s (%s to %s)", formatRate(findMedian(rates)), formatRate(slices.Min(rates)), formatRate(slices.Max(rates)))
}

// formatRate rounds to two digits, because the rounds differ by more than that.
func formatRate(rate float64) string {
	unit := math.Pow10(max(len(strconv.Itoa(int(rate)))-2, 0))
	rounded := int(math.Round(rate/unit) * unit)
	if rounded < 1000 {
		return strconv.Itoa(rounded)
	}
	return fmt.Sprintf("%d,%03d", rounded/1000, rounded%1000)
}

func formatShare(rates, floor []float64) string {
	if len(rates) == 0 || len(floor) == 0 {
		return ""
	}
	return fmt.Sprintf("%.2f", findMedian(rates)/findMedian(floor))
}

func findMedian(rates []float64) float64 {
	return slices.Sorted(slices.Values(rates))[len(rates)/2]
}

func TestTableShowsMediansAndShareOfFloor(t *testing.T) {
	t.Parallel()
	measured := results{
		{"SQLite", "tx"}:    {1240, 996, 64.4},
		{"SQLite", "floor"}: {2490, 1960, 3000},
		{"Memory", "plain"}: {66_400},
	}
	const want = "| SQLite | | 1,000 (64 to 1,200) | 2,500 (2,000 to 3,000) | | 0.40 |\n" +
		"| Memory | 66,000 (66,000 to 66,000) | | | | |\n"
	if got := measured.formatTable(); !strings.HasSuffix(got, "--- |\n"+want) {
		t.Errorf("got:\n%s\nwant these rows:\n%s", got, want)
	}
}
