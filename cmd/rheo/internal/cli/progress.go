package cli

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
	"unicode/utf8"
)

// progress is a progress bar for a terminal. A nil *progress shows nothing.
type progress struct {
	w     io.Writer
	label string
	total int64 // 0 if unknown, or countOnly
	done  func() int64
	began time.Time

	stopped chan struct{}
	drawing sync.WaitGroup
}

const (
	progressDelay      = 500 * time.Millisecond // quick operations show no bar
	progressLabelWidth = 30                     // keeps the line within 80 columns
	progressInterval   = 100 * time.Millisecond
)

// Pass countOnly as the total to show a running count instead of a bar.
const countOnly = -1

// showProgress starts a progress bar if stderr is a terminal. The caller must call stop.
func (a *app) showProgress(label string, total int64, done func() int64) *progress {
	if !isTerminal(a.stderr) {
		return nil
	}
	p := &progress{w: a.stderr, label: cutText(formatText(label), progressLabelWidth), total: total, done: done, began: time.Now(), stopped: make(chan struct{})}
	p.drawing.Go(p.draw)
	return p
}

func (p *progress) draw() {
	wait := time.NewTimer(progressDelay)
	defer wait.Stop()
	drawn := 0
	for {
		select {
		case <-wait.C:
			text := p.formatLine()
			fmt.Fprintf(p.w, "\r%s%s", text, strings.Repeat(" ", max(0, drawn-utf8.RuneCountInString(text))))
			drawn = utf8.RuneCountInString(text)
			wait.Reset(progressInterval)
		case <-p.stopped:
			if drawn > 0 {
				fmt.Fprintf(p.w, "\r%s\r", strings.Repeat(" ", drawn))
			}
			return
		}
	}
}

func (p *progress) formatLine() string {
	passed := time.Since(p.began).Round(time.Second)
	if p.total == countOnly && p.done() > 0 {
		return fmt.Sprintf("%s  %s  %v", p.label, formatNumber(p.done()), passed)
	}
	if p.total <= 0 {
		return fmt.Sprintf("%s  %v", p.label, passed)
	}
	const width = 30
	done := min(max(p.done(), 0), p.total)
	full := int(done * width / p.total)
	return fmt.Sprintf("%s  [%s%s] %d%%  %v", p.label, strings.Repeat("#", full), strings.Repeat(".", width-full), done*100/p.total, passed)
}

// stop erases the progress bar.
func (p *progress) stop() {
	if p == nil {
		return
	}
	close(p.stopped)
	p.drawing.Wait()
}
