package main

import (
	"bytes"
	"fmt"

	"github.com/rheo-go/rheo/bench"
)

// The layout of the chart, in pixels.
const (
	labelWidth  = 215
	columnWidth = 290
	longestBar  = 225
	lineHeight  = 23
)

// The chart has its own background, because a page can be dark although the browser prefers light.
const chartStyle = `<style>
text { font: 13px system-ui, sans-serif; fill: #1f2328 } .bold { font-weight: 600 } .note { fill: #59636e }
.paper { fill: #fff } .rheo { fill: #0969da } .peer { fill: #8c959f } .limit { fill: none; stroke: #8c959f }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } .note { fill: #9198a1 } .paper { fill: #0d1117 } .rheo { fill: #4493f8 } }
</style>
`

// drawOutboxes returns an SVG with a bar for each line and number of writers. All bars have the same scale.
func drawOutboxes(writers []int, lines []outboxLine) []byte {
	const title = "Orders a second, with one event in each transaction and a consumer at work"
	var body bytes.Buffer
	text := func(x, y int, class, content string) {
		fmt.Fprintf(&body, `<text x="%d" y="%d" class="%s">%s</text>`+"\n", x, y, class, content)
	}
	text(16, 26, "bold", title)
	var most float64
	for column, n := range writers {
		text(labelWidth+column*columnWidth, 54, "note", nameWriters(n))
		for _, l := range lines {
			most = max(most, l.perSecond(column))
		}
	}
	y := 44
	for i, l := range lines {
		y += lineHeight
		bar := "peer"
		label := ""
		if i == 0 || lines[i-1].Database != l.Database {
			y += lineHeight / 2
			bar = "rheo"
			label = "bold"
			text(16, y, "note", l.Database)
		} else if l.Name == bench.PlainInsert {
			bar = "limit"
		}
		text(110, y, label, l.Name)
		for column := range writers {
			x := labelWidth + column*columnWidth
			width := int(longestBar * l.perSecond(column) / most)
			fmt.Fprintf(&body, `<rect x="%d" y="%d" width="%d" height="16" rx="2" class="%s"/>`+"\n", x, y-13, width, bar)
			text(x+width+6, y, label, fmt.Sprintf("%.0f", l.perSecond(column)))
		}
	}
	text(16, y+30, "note", fmt.Sprintf("Median of %d rounds. Nobody reads the rows of the plain insert.", len(lines[0].rounds)))
	return fmt.Appendf(nil, `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d" role="img">`+"\n"+
		`<title>%s</title>`+"\n"+`%s<rect width="100%%" height="100%%" rx="6" class="paper"/>`+"\n%s</svg>\n",
		labelWidth+max(2, len(writers))*columnWidth, y+46, title, chartStyle, &body)
}
