package fleet

import (
	"bytes"
	"fmt"
	"time"
)

// The layout of the chart, in pixels, and its scales.
const (
	panelWidth, panelHeight  = 290, 220
	panelLeft, panelTop      = 60, 70
	panelDistance            = 435
	mostProcesses, mostRates = 20, 2000
)

// The chart has its own background, because a page can be dark although the browser prefers light.
const chartStyle = `<style>
text { font: 13px system-ui, sans-serif; fill: #1f2328 } .bold { font-weight: 600 } .note { fill: #59636e } .end { text-anchor: end }
.paper { fill: #fff } line { stroke: #8c959f; stroke-opacity: .3 } polyline { fill: none; stroke-width: 2.5 }
.postgres { stroke: #0969da } .river { stroke: #8c959f }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } .note { fill: #9198a1 } .paper { fill: #0d1117 } .postgres { stroke: #4493f8 } }
</style>
`

// drawChart returns an SVG of the throughput on PostgreSQL against the number of processes, with a panel for each delay.
func drawChart(results map[scene][]result) []byte {
	const title = "Events a second from a backlog, with ten handlers of 100 ms in each process"
	const width, height = 2*panelDistance + 40, panelTop + panelHeight + 55
	var svg bytes.Buffer
	fmt.Fprintf(&svg, `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d" role="img">`+"\n", width, height)
	fmt.Fprintf(&svg, "<title>%s</title>\n%s", title, chartStyle)
	fmt.Fprintln(&svg, `<rect width="100%" height="100%" rx="6" class="paper"/>`)
	fmt.Fprintf(&svg, `<text x="16" y="26" class="bold">%s</text>`+"\n", title)
	for i, delay := range []time.Duration{time.Millisecond, 10 * time.Millisecond} {
		p := panel{svg: &svg, left: panelLeft + i*panelDistance}
		p.drawAxes(fmt.Sprintf("PostgreSQL is %d ms away", delay.Milliseconds()))
		p.drawLine("River", scene{system: "river", load: backlog, delay: delay, partitions: 1}, results)
		p.drawLine("Rheo", scene{system: "postgres", load: backlog, delay: delay, partitions: 1}, results)
	}
	fmt.Fprintln(&svg, "</svg>")
	return svg.Bytes()
}

type panel struct {
	svg  *bytes.Buffer
	left int
}

func (p panel) x(processes int) int { return p.left + processes*panelWidth/mostProcesses }
func (panel) y(rate float64) int    { return panelTop + panelHeight - int(rate*panelHeight/mostRates) }

func (p panel) write(x, y int, class, text string) {
	fmt.Fprintf(p.svg, `<text x="%d" y="%d" class="%s">%s</text>`+"\n", x, y, class, text)
}

func (p panel) drawAxes(title string) {
	p.write(p.left, panelTop-16, "note", title)
	for rate := 0.0; rate <= mostRates; rate += 500 {
		fmt.Fprintf(p.svg, `<line x1="%d" x2="%d" y1="%[3]d" y2="%[3]d"/>`+"\n", p.x(0), p.x(mostProcesses), p.y(rate))
		p.write(p.left-8, p.y(rate)+4, "note end", fmt.Sprint(rate))
	}
	for _, processes := range []int{2, 5, 10, 20} {
		p.write(p.x(processes)+6, p.y(0)+18, "note end", fmt.Sprint(processes))
	}
	p.write(p.x(mostProcesses)+6, p.y(0)+38, "note end", "processes")
}

func (p panel) drawLine(name string, s scene, results map[scene][]result) {
	var points bytes.Buffer
	var last float64
	for s.processes = 1; s.processes <= mostProcesses; s.processes++ {
		if len(results[s]) > 0 {
			last = quantile(valuesOf(results[s]), 0.5)
			fmt.Fprintf(&points, "%d,%d ", p.x(s.processes), p.y(last))
		}
	}
	fmt.Fprintf(p.svg, `<polyline class="%s" points="%s"/>`+"\n", s.system, points.String())
	p.write(p.x(mostProcesses)+6, p.y(last)+4, "", fmt.Sprintf("%s %.0f", name, last))
}
