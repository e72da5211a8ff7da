package fleet

import (
	"bytes"
	"fmt"
)

// The layout of the chart, in pixels.
const (
	chartWidth, chartHeight  = 800, 400
	panelLeft, panelDistance = 250, 182
	panelTop, longestBar     = 72, 110
	barHeight, barDistance   = 15, 19
	shapeDistance            = 72
)

// The chart has its own background, because a page can be dark although the browser prefers light.
const chartStyle = `<style>
text { font: 13px system-ui, sans-serif; fill: #1f2328 } .bold { font-weight: 600 } .note { fill: #59636e } .end { text-anchor: end }
.paper { fill: #fff } .postgres { fill: #0969da } .river { fill: #8c959f }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } .note { fill: #9198a1 } .paper { fill: #0d1117 } .postgres { fill: #4493f8 } }
</style>
`

var chartSystems = []struct{ name, label, class string }{
	{service, "Rheo", "postgres"}, {defaultRiverService, "River, defaults", "river"}, {riverService, "River, tuned", "river"},
}

// drawChart returns an SVG of the service beside River, with a row for each shape and a panel for each quantity.
func drawChart(results map[scene][]result) []byte {
	const title = "100 orders per second, each published in one transaction and handled in another"
	c := &chart{results: results}
	fmt.Fprintf(&c.svg, `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d" role="img">`+"\n",
		chartWidth, chartHeight)
	fmt.Fprintf(&c.svg, "<title>%s</title>\n%s", title, chartStyle)
	fmt.Fprintln(&c.svg, `<rect width="100%" height="100%" rx="6" class="paper"/>`)
	c.write(16, 26, "bold", title)
	for row, s := range shapes {
		top := panelTop + row*shapeDistance
		c.write(16, top+12, "", s.label)
		for i, system := range chartSystems {
			c.write(panelLeft-8, top+i*barDistance+12, "note end", system.label)
		}
	}
	c.drawPanel(0, "latency, median", "%.0f ms", readValue)
	c.drawPanel(1, "latency, p99", "%.0f ms", readP99)
	c.drawPanel(2, "database CPU for an order", "%.1f ms", readCPU)
	c.write(16, chartHeight-30, "note", "Shorter is better. Three processes, except in the last row, with 1 ms of network latency each way.")
	c.write(16, chartHeight-12, "note", "Only Rheo keeps order per key and applies a filter. The tuned River has a FetchCooldown of 5 ms instead of 100.")
	fmt.Fprintln(&c.svg, "</svg>")
	return c.svg.Bytes()
}

type chart struct {
	svg     bytes.Buffer
	results map[scene][]result
}

func (c *chart) write(x, y int, class, text string) {
	fmt.Fprintf(&c.svg, `<text x="%d" y="%d" class="%s">%s</text>`+"\n", x, y, class, text)
}

// drawPanel draws a bar for each shape and system.
func (c *chart) drawPanel(column int, heading, format string, read func(result) float64) {
	left := panelLeft + column*panelDistance
	c.write(left, panelTop-12, "note", heading)
	longest := 1.0
	for _, s := range shapes {
		for _, system := range chartSystems {
			longest = max(longest, medianOf(c.results[s.sceneOf(system.name)], read))
		}
	}
	for row, s := range shapes {
		for i, system := range chartSystems {
			value := medianOf(c.results[s.sceneOf(system.name)], read)
			length := int(value * longestBar / longest)
			y := panelTop + row*shapeDistance + i*barDistance
			fmt.Fprintf(&c.svg, `<rect x="%d" y="%d" width="%d" height="%d" class="%s"/>`+"\n", left, y, length, barHeight, system.class)
			c.write(left+length+6, y+12, "", fmt.Sprintf(format, value))
		}
	}
}
