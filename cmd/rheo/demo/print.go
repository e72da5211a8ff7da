package demo

import (
	"fmt"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/wording"
)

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

// printCommand shows a step's shell commands and, optionally, the equivalent Go code.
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

func (t *tour) printResult(format string, args ...any) {
	text := strings.ReplaceAll(fmt.Sprintf(format, args...), "\n", "\n     ")
	fmt.Fprintf(t.Stdout, "   → %s\n", text)
}

func countOf[N int | int64](n N, thing string) string { return wording.Count(n, thing) }

func formatNumber[N int | int64](n N) string { return wording.Number(n) }

func formatElapsed(d time.Duration) string {
	if d < time.Second {
		return d.Round(time.Millisecond).String()
	}
	return d.Round(100 * time.Millisecond).String()
}
