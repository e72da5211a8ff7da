package dashboard

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// The charts use percentages instead of an SVG viewBox, so that their text keeps its size on every screen.

// bars is a histogram of failures over time.
type bars struct {
	Span  time.Duration
	Total int
	Bars  []bar
}

// Title describes the chart in a sentence.
func (b *bars) Title() string {
	return fmt.Sprintf("%s in the last %s", countOf(b.Total, "event"), formatDuration(b.Span))
}

type bar struct{ X, Y, Width, Height float64 } // X and Width in percent, Y and Height in pixels

const (
	barsHeight = 30
	// recently is the longest span that the histogram covers.
	recently = 24 * time.Hour
)

// countFailures returns a histogram of the last two hours, or of the last day if there are older failures in it.
func countFailures(failures []failure) *bars {
	const parts = 24
	b := &bars{Span: 2 * time.Hour, Total: len(failures)}
	now := time.Now()
	for i := range failures {
		if age := now.Sub(failures[i].At); age > b.Span && age < recently {
			b.Span = recently
		}
	}
	counts := make([]float64, parts)
	most := 1.0
	for i := range failures {
		if part := parts - 1 - int(max(0, now.Sub(failures[i].At))*parts/b.Span); part >= 0 {
			counts[part]++
			most = max(most, counts[part])
		}
	}
	for i, n := range counts {
		height := 1.0
		if n > 0 {
			height = max(3, n/most*barsHeight)
		}
		b.Bars = append(b.Bars, bar{X: round(float64(i) * 100 / parts), Y: round(barsHeight - height), Width: 3, Height: round(height)})
	}
	return b
}

// axisMark is a tick on the axis that shows how far behind each group is.
type axisMark struct {
	X            float64
	Text, Anchor string
	Kind         string // a CSS class; narrow screens hide some kinds
}

var axisOfAges = []axisMark{
	{ageX(0), "now", "end", "now"},
	{ageX(10 * time.Second), "10 s", "middle", "near"},
	{ageX(time.Minute), "1 min", "middle", "minor"},
	{ageX(10 * time.Minute), "10 min", "middle", ""},
	{ageX(time.Hour), "1 h", "middle", "minor"},
	{ageX(24 * time.Hour), "1 day", "middle", ""},
	{ageX(oldestAge), "1 week", "middle", "minor"},
}

const oldestAge = 7 * 24 * time.Hour

// ageX returns an age's position on the logarithmic axis, in percent.
func ageX(age time.Duration) float64 {
	const (
		now   = 97.5
		width = 95.5
	)
	seconds := min(age, oldestAge).Seconds()
	if seconds < 1 {
		return now
	}
	return round(now - width*math.Log10(1+seconds)/math.Log10(1+oldestAge.Seconds()))
}

// round limits a coordinate to two decimals, to keep the HTML small.
func round(x float64) float64 { return math.Round(x*100) / 100 }

type series struct {
	name  string
	value func(point) float64
}

var handledSeries = series{"handled", func(p point) float64 { return p.Handled }}

// findLargest returns the largest value, or 1 if all are 0.
func findLargest(points []point, all ...series) float64 {
	most := 0.0
	for _, s := range all {
		for _, p := range points {
			most = max(most, s.value(p))
		}
	}
	return cmp.Or(most, 1)
}

func drawSpark(points []point) string {
	const (
		width  = 72
		height = 18
	)
	if len(points) < 2 {
		return ""
	}
	top := findLargest(points, handledSeries)
	return drawPath(points, width, height, func(p point) float64 { return p.Handled / top })
}

// drawPath returns an SVG path through the points. scale must map each point to the range 0 to 1.
func drawPath(points []point, width, height float64, scale func(point) float64) string {
	var b strings.Builder
	from := points[0].At
	to := points[len(points)-1].At
	for i, p := range points {
		command := 'L'
		if i == 0 {
			command = 'M'
		}
		x := width * p.At.Sub(from).Seconds() / to.Sub(from).Seconds()
		fmt.Fprintf(&b, "%c%.1f %.1f", command, x, height*(1-scale(p)))
	}
	return b.String()
}

// chart shows one or two lines over the last hour.
type chart struct {
	Title, Description string
	Marks              []mark
	Main, Other        line
	Area               string // the SVG path of the area below the main line
	From, To           time.Time
}

type mark struct {
	Y    float64
	Text string
}

type line struct {
	Path, Name string
	Y          float64 // position of the label
}

const (
	chartTop    = 20
	chartHeight = 112
)

// An axis says how a chart prints its values. roundUp returns the next round value that format prints exactly.
type axis struct {
	format  func(float64) string
	roundUp func(float64) float64
}

var (
	countAxis = axis{
		format:  func(v float64) string { return formatNumber(int64(v)) },
		roundUp: func(v float64) float64 { return roundUp(max(v, 1)) },
	}
	rateAxis = axis{
		format:  formatRate,
		roundUp: func(v float64) float64 { return roundUp(max(v, 0.01)) }, // lower rates are printed per hour
	}
	durationAxis = axis{
		format:  func(v float64) string { return formatWork(time.Duration(v)) },
		roundUp: roundUpDuration,
	}
)

// newChart uses a linear scale, so that steady growth appears as a straight line.
func newChart(title string, points []point, y axis, lines ...series) *chart {
	c := &chart{Title: title, From: points[0].At, To: points[len(points)-1].At}
	middle := y.roundUp(findLargest(points, lines...) / 2)
	top := 2 * middle
	scale := func(v float64) float64 { return v / top }
	marks := []float64{middle, top}
	for _, v := range marks {
		c.Marks = append(c.Marks, mark{round(chartTop + chartHeight*(1-scale(v))), y.format(v)})
	}
	draw := func(s series) line {
		last := s.value(points[len(points)-1])
		path := drawPath(points, 100, chartHeight, func(p point) float64 { return scale(s.value(p)) })
		return line{path, s.name + " " + y.format(last), round(chartTop + chartHeight*(1-scale(last)) - 7)}
	}
	c.Main = draw(lines[0])
	c.Area = fmt.Sprintf("%sL100 %dL0 %dZ", c.Main.Path, chartHeight, chartHeight)
	c.Description = title + ": " + c.Main.Name
	if len(lines) == 1 {
		return c
	}
	c.Other = draw(lines[1])
	const textHeight = 14
	if gap := c.Other.Y - c.Main.Y; math.Abs(gap) < textHeight { // the labels would overlap
		c.Other.Y = c.Main.Y + textHeight
		if gap <= 0 || c.Other.Y > chartTop+chartHeight-textHeight/2 {
			c.Other.Y = c.Main.Y - textHeight
		}
	}
	c.Description += "; " + c.Other.Name
	return c
}

// roundUp rounds v up to 1, 2 or 5 times a power of ten.
func roundUp(v float64) float64 {
	unit := math.Pow(10, math.Floor(math.Log10(v)))
	for _, n := range []float64{1, 2, 5} {
		if v <= n*unit {
			return n * unit
		}
	}
	return 10 * unit
}

// roundUpDuration rounds nanoseconds up, so that both the result and its double are whole numbers of the unit in which
// they are printed.
func roundUpDuration(v float64) float64 {
	for _, step := range []struct{ unit, most time.Duration }{
		{time.Microsecond, time.Second}, {time.Second, 30 * time.Second}, {time.Minute, 30 * time.Minute}, {time.Hour, 20 * time.Hour},
	} {
		if v <= float64(step.most) {
			return min(countAxis.roundUp(v/float64(step.unit))*float64(step.unit), float64(step.most))
		}
	}
	const day = float64(24 * time.Hour)
	return countAxis.roundUp(v/day) * day
}

func newCharts(points []point, isFiltered bool) []*chart {
	if len(points) < 2 {
		return nil
	}
	charts := []*chart{
		newRateChart(points, isFiltered),
		newChart("Unfinished events", points, countAxis, series{"unfinished", func(p point) float64 { return p.Unfinished }}),
	}
	if timed := slices.DeleteFunc(slices.Clone(points), func(p point) bool { return p.HandlerTime == 0 }); len(timed) > 1 {
		charts = append(charts, newChart("Handler time", timed, durationAxis,
			series{"average", func(p point) float64 { return float64(p.HandlerTime) }}))
	}
	return charts
}

// newRateChart compares the rates of handled and arriving events. If the group has a filter, we don't know how many
// arriving events it wants, so we show only the handled rate, provided that the handlers report it.
func newRateChart(points []point, isFiltered bool) *chart {
	const title = "Events per second"
	arriving := series{"arriving", func(p point) float64 { return p.Appended }}
	if !isFiltered {
		return newChart(title, points, rateAxis, handledSeries, arriving)
	}
	reported := selectReported(points)
	if len(reported) > 1 && !points[len(points)-1].IsUnreported {
		return newChart(title, reported, rateAxis, handledSeries)
	}
	finished := series{"handled or skipped", func(p point) float64 { return p.Finished }}
	return newChart(title, points, rateAxis, finished, arriving)
}
