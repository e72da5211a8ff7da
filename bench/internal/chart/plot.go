package chart

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// The layout of the chart, in pixels.
const (
	leftMargin  = 56
	topMargin   = 70
	plotWidth   = 290
	plotHeight  = 120
	columnWidth = 400
	rowHeight   = 184
	labelHeight = 14
)

type line struct {
	name   string
	values []float64
}

// plot draws one panel.
type plot struct {
	svg           *bytes.Buffer
	left, top     int
	duration      time.Duration
	isLogarithmic bool // the axis then starts at 1
	lines         []line
	highest       float64 // the value at the top
}

func (p *plot) x(at time.Duration) int {
	return p.left + int(plotWidth*at.Seconds()/p.duration.Seconds())
}

func (p *plot) y(value float64) int {
	share := value / p.highest
	if p.isLogarithmic {
		share = math.Log(max(value, 1)) / math.Log(p.highest)
	}
	return p.top + plotHeight - int(share*plotHeight)
}

func (p *plot) write(x, y int, class, text string) {
	fmt.Fprintf(p.svg, `<text x="%d" y="%d" class="%s">%s</text>`+"\n", x, y, class, text)
}

func (p *plot) shade(from, until time.Duration) {
	fmt.Fprintf(p.svg, `<rect x="%d" y="%d" width="%d" height="%d" class="shaded"/>`+"\n", p.x(from), p.top, p.x(until)-p.x(from), plotHeight)
}

func (p *plot) draw(title string) {
	ticks := p.listTicks()
	p.highest = slices.Max(ticks)
	p.write(p.left, p.top-12, "", title)
	for _, value := range ticks {
		fmt.Fprintf(p.svg, `<line x1="%d" x2="%d" y1="%[3]d" y2="%[3]d"/>`+"\n", p.left, p.left+plotWidth, p.y(value))
		p.write(p.left-8, p.y(value)+4, "note end", formatNumber(value))
	}
	const timeTicks = 5
	for i := range timeTicks {
		at := time.Duration(i+1) * p.duration / timeTicks
		p.write(p.x(at), p.y(0)+16, "note end", FormatTime(at))
	}
	p.drawLines()
}

// listTicks returns round values for the vertical axis, the last of which is above all lines.
func (p *plot) listTicks() []float64 {
	highest := 2.0
	for _, l := range p.lines {
		highest = max(highest, slices.Max(l.values))
	}
	if p.isLogarithmic {
		var ticks []float64
		for tick := 1.0; tick < 10*highest; tick *= 10 {
			ticks = append(ticks, tick)
		}
		return ticks
	}
	unit := math.Pow(10, math.Floor(math.Log10(highest)))
	highest = unit * math.Ceil(highest/unit)
	return []float64{0, highest / 2, highest}
}

func (p *plot) drawLines() {
	previousLabel := math.MinInt / 2
	for _, l := range p.lines {
		var points strings.Builder
		interval := p.duration / time.Duration(len(l.values))
		for i, value := range l.values {
			fmt.Fprintf(&points, "%d,%d ", p.x(time.Duration(i+1)*interval), p.y(value))
		}
		fmt.Fprintf(p.svg, `<polyline class="%s" points="%s"/>`+"\n", strings.ToLower(l.name), points.String())
		label := p.y(l.values[len(l.values)-1]) + 4
		distance := label - previousLabel
		if distance > 0 && distance < labelHeight {
			label = previousLabel + labelHeight
		} else if distance <= 0 && distance > -labelHeight {
			label = previousLabel - labelHeight
		}
		p.write(p.left+plotWidth+8, label, "", l.name)
		previousLabel = label
	}
}

func formatNumber(value float64) string {
	switch {
	case value >= 1e6:
		return fmt.Sprintf("%gM", value/1e6)
	case value >= 1e3:
		return fmt.Sprintf("%gk", value/1e3)
	}
	return fmt.Sprintf("%g", value)
}
