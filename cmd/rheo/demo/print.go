package demo

import (
	"fmt"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/wording"
)

// This file prints the parts of a chapter: its title, its text, the command that does the same, and the result.

// printTitle begins a chapter.
func (t *tour) printTitle(text string) {
	t.chapters++
	text = fmt.Sprintf("%d. %s", t.chapters, text)
	if t.bold {
		text = "\x1b[1m" + text + "\x1b[0m"
	}
	fmt.Fprintf(t.Stdout, "\n%s\n", text)
}

func (t *tour) printText(format string, args ...any) {
	for line := range strings.SplitSeq(fmt.Sprintf(format, args...), "\n") {
		fmt.Fprintf(t.Stdout, "   %s\n", line)
	}
}

// printCommand shows how to do it in a shell, and in Go if code is not empty.
func (t *tour) printCommand(shell, code string) {
	for line := range strings.SplitSeq(shell, "\n") {
		if !strings.HasPrefix(line, " ") {
			line = "$ " + line
		}
		fmt.Fprintf(t.Stdout, "     %s\n", line)
	}
	if code != "" {
		fmt.Fprintf(t.Stdout, "     in Go: %s\n", code)
	}
}

// printResult says what has happened.
func (t *tour) printResult(format string, args ...any) {
	text := strings.ReplaceAll(fmt.Sprintf(format, args...), "\n", "\n     ")
	fmt.Fprintf(t.Stdout, "   → %s\n", text)
}

// countOf returns "1 event" or "2 events".
func countOf[N int | int64](n N, thing string) string { return wording.Count(n, thing) }

// formatNumber returns a number with a comma before each three digits.
func formatNumber[N int | int64](n N) string { return wording.Number(n) }

// formatElapsed returns a duration with the precision that a reader needs.
func formatElapsed(d time.Duration) string {
	if d < time.Second {
		return d.Round(time.Millisecond).String()
	}
	return d.Round(100 * time.Millisecond).String()
}
