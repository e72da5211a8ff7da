package retention

import (
	"bytes"
	"fmt"
	"math"
	"strings"
	"time"
)

// The layout of the chart, in pixels.
const (
	panelLeft     = 70
	panelWidth    = 680
	panelTop      = 70
	panelHeight   = 130
	panelDistance = 180
	rightMargin   = 70
)

// The chart has its own background, because a page can be dark although the browser prefers light.
const chartStyle = `<style>
text { font: 13px system-ui, sans-serif; fill: #1f2328 } .bold { font-weight: 600 } .note { fill: #59636e } .end { text-anchor: end }
.paper { fill: #fff } line { stroke: #8c959f; stroke-opacity: .3 } polyline { fill: none; stroke-width: 2.5 }
.rheo { stroke: #0969da } .river { stroke: #8c959f }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } .note { fill: #9198a1 } .paper { fill: #0d1117 } .rheo { stroke: #4493f8 } }
</style>
`

// drawChart returns an SVG with throughput, delay and size over time.
func drawChart(curves []curve) []byte {
	const width = panelLeft + panelWidth + rightMargin
	const height = panelTop + 3*panelDistance - 10
	title := fmt.Sprintf("PostgreSQL for %s, while events are removed after %s", formatTime(*duration), formatTime(*keep))
	var svg bytes.Buffer
	fmt.Fprintf(&svg, `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d" role="img">`+"\n", width, height)
	fmt.Fprintf(&svg, "<title>%s</title>\n%s", title, chartStyle)
	fmt.Fprintln(&svg, `<rect width="100%" height="100%" rx="6" class="paper"/>`)
	fmt.Fprintf(&svg, `<text x="16" y="26" class="bold">%s</text>`+"\n", title)
	for i, p := range []panel{
		{title: "Events handled a second", value: func(s sample) float64 { return s.PerSecond }},
		{title: "Delay of 99 % of them, in ms", value: func(s sample) float64 { return s.Delay.Seconds() * 1000 }},
		{title: "Size of the database, in MB", value: func(s sample) float64 { return s.Megabytes }},
	} {
		p.svg = &svg
		p.top = panelTop + i*panelDistance
		p.draw(curves)
	}
	fmt.Fprintln(&svg, "</svg>")
	return svg.Bytes()
}

func formatTime(d time.Duration) string {
	if d >= time.Minute && d%time.Minute == 0 {
		return fmt.Sprintf("%d min", d/time.Minute)
	}
	return fmt.Sprintf("%g s", d.Seconds())
}

type panel struct {
	title string
	value func(sample) float64
	svg   *bytes.Buffer
	top   int
	most  float64 // the value at the top
}

func (p *panel) x(at time.Duration) int {
	return panelLeft + int(panelWidth*min(1, at.Seconds()/duration.Seconds()))
}
func (p *panel) y(value float64) int { return p.top + panelHeight - int(value*panelHeight/p.most) }

func (p *panel) write(x, y int, class, text string) {
	fmt.Fprintf(p.svg, `<text x="%d" y="%d" class="%s">%s</text>`+"\n", x, y, class, text)
}

func (p *panel) draw(curves []curve) {
	p.most = 2
	for _, c := range curves {
		for _, s := range c.Samples {
			p.most = max(p.most, p.value(s))
		}
	}
	unit := math.Pow(10, math.Floor(math.Log10(p.most)))
	p.most = unit * math.Ceil(p.most/unit)
	p.write(panelLeft, p.top-10, "", p.title)
	for _, value := range []float64{0, p.most / 2, p.most} {
		fmt.Fprintf(p.svg, `<line x1="%d" x2="%d" y1="%[3]d" y2="%[3]d"/>`+"\n", panelLeft, panelLeft+panelWidth, p.y(value))
		p.write(panelLeft-8, p.y(value)+4, "note end", fmt.Sprintf("%g", value))
	}
	for quarter := range 4 {
		at := time.Duration(quarter+1) * (*duration / 4)
		p.write(p.x(at), p.y(0)+16, "note end", formatTime(at))
	}
	const labelHeight = 14
	previousLabel := math.MinInt / 2
	for _, c := range curves {
		var points strings.Builder
		for _, s := range c.Samples {
			fmt.Fprintf(&points, "%d,%d ", p.x(s.At), p.y(p.value(s)))
		}
		fmt.Fprintf(p.svg, `<polyline class="%s" points="%s"/>`+"\n", strings.ToLower(c.Name), points.String())
		label := p.y(p.value(c.Samples[len(c.Samples)-1])) + 4
		distance := label - previousLabel
		if distance >= 0 && distance < labelHeight {
			label = previousLabel + labelHeight
		} else if distance < 0 && distance > -labelHeight {
			label = previousLabel - labelHeight
		}
		p.write(panelLeft+panelWidth+8, label, "", c.Name)
		previousLabel = label
	}
}
