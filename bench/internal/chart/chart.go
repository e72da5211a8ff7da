// Package chart draws the long runs of Rheo and River over time, as an SVG with one panel per measure.
package chart

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// Chart describes how to draw samples of type S.
type Chart[S any] struct {
	Title    string
	Duration time.Duration
	// The time from ShadedFrom to ShadedUntil has a grey background.
	ShadedFrom, ShadedUntil time.Duration
	Panels                  []Panel[S]
}

// Panel shows one measure.
type Panel[S any] struct {
	Title         string
	Value         func(S) float64
	IsLogarithmic bool
}

// Run has one system's samples, which divide the chart's duration evenly.
type Run[S any] struct {
	Name    string // Rheo or River
	Samples []S
}

// Save stores the run in the same folder as file, and draws all the runs in that folder into file. Systems can
// therefore be measured by separate commands.
func (c Chart[S]) Save(file string, run Run[S]) error {
	folder := filepath.Dir(file)
	data, err := json.Marshal(run)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(folder, run.Name+".json"), data, 0o644); err != nil {
		return err
	}
	runs, err := loadRuns[S](folder)
	if err != nil {
		return err
	}
	return os.WriteFile(file, c.draw(runs), 0o644)
}

func loadRuns[S any](folder string) ([]Run[S], error) {
	files, err := filepath.Glob(filepath.Join(folder, "R*.json"))
	if err != nil {
		return nil, err
	}
	runs := make([]Run[S], len(files))
	for i, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal(data, &runs[i]); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	}
	return runs, nil
}

// The chart has its own background, because a page can be dark although the browser prefers light.
const style = `<style>
text { font: 13px system-ui, sans-serif; fill: #1f2328 } .bold { font-weight: 600 } .note { fill: #59636e } .end { text-anchor: end }
.paper { fill: #fff } .shaded { fill: #8c959f; fill-opacity: .14 } line { stroke: #8c959f; stroke-opacity: .3 }
polyline { fill: none; stroke-width: 2.5 } .rheo { stroke: #0969da } .river { stroke: #8c959f }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } .note { fill: #9198a1 } .paper { fill: #0d1117 } .rheo { stroke: #4493f8 } }
</style>
`

func (c Chart[S]) draw(runs []Run[S]) []byte {
	const columns = 2
	rows := (len(c.Panels) + columns - 1) / columns
	var svg bytes.Buffer
	fmt.Fprintf(&svg, `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d" role="img">`+"\n",
		columns*columnWidth, topMargin+rows*rowHeight-30)
	fmt.Fprintf(&svg, "<title>%s</title>\n%s", c.Title, style)
	fmt.Fprintln(&svg, `<rect width="100%" height="100%" rx="6" class="paper"/>`)
	fmt.Fprintf(&svg, `<text x="16" y="26" class="bold">%s</text>`+"\n", c.Title)
	for i, panel := range c.Panels {
		p := plot{
			svg: &svg, duration: c.Duration, isLogarithmic: panel.IsLogarithmic,
			left: leftMargin + i%columns*columnWidth, top: topMargin + i/columns*rowHeight,
		}
		for _, run := range runs {
			l := line{name: run.Name}
			for _, sample := range run.Samples {
				l.values = append(l.values, panel.Value(sample))
			}
			p.lines = append(p.lines, l)
		}
		p.shade(c.ShadedFrom, c.ShadedUntil)
		p.draw(panel.Title)
	}
	fmt.Fprintln(&svg, "</svg>")
	return svg.Bytes()
}

// FormatTime formats a duration in whole minutes if possible, and otherwise in seconds.
func FormatTime(d time.Duration) string {
	if d >= time.Minute && d%time.Minute == 0 {
		return fmt.Sprintf("%d min", d/time.Minute)
	}
	return fmt.Sprintf("%g s", d.Seconds())
}
