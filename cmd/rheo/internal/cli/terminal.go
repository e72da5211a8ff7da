package cli

import (
	"cmp"
	"os"
	"regexp"
	"runtime"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"
)

// Output to a terminal is truncated or wrapped to fit. Output to a pipe is left alone, so that grep sees whole lines.

// terminalWidth is the narrowest terminal that we support.
const terminalWidth = 80

// findFile returns the *os.File behind a reader or writer, if any.
func findFile(stream any) (file *os.File, ok bool) {
	if s, ok := stream.(*sharedWriter); ok {
		stream = s.w
	}
	file, ok = stream.(*os.File)
	return file, ok
}

func findTerminal(stream any) (fd int, ok bool) {
	file, ok := findFile(stream)
	if !ok {
		return 0, false
	}
	fd = int(file.Fd())
	return fd, term.IsTerminal(fd)
}

func isTerminal(stream any) bool {
	_, ok := findTerminal(stream)
	return ok
}

// measureTerminal returns 0, 0 if the output is not a terminal.
func measureTerminal(output any) (width, height int) {
	fd, ok := findTerminal(output)
	if !ok {
		return 0, 0
	}
	width, height, _ = term.GetSize(fd) // some terminals don't report their size
	return cmp.Or(width, terminalWidth), cmp.Or(height, 24)
}

func (a *app) cutLine(s string) string { return cutText(strings.TrimRight(s, " "), a.width) }

// cutText truncates s to width. A width of 0 means unlimited.
func cutText(s string, width int) string {
	if width == 0 || utf8.RuneCountInString(s) <= width {
		return s
	}
	return string([]rune(s)[:width-1]) + "…"
}

var (
	// commandLine matches a line that suggests a command, and shellWord matches one of its arguments.
	commandLine = regexp.MustCompile(`^ +rheo `)
	shellWord   = regexp.MustCompile(`(?:\\.|'[^']*'|\S)+`)
)

// wrapLines wraps text to width, where 0 means unlimited. Indented lines are meant to be copied, so rheo commands are
// continued with a backslash and other indented lines are left alone.
func wrapLines(text string, width int) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		indent := line[:len(line)-len(strings.TrimLeft(line, " \t"))]
		switch {
		case width == 0 || utf8.RuneCountInString(line) <= width:
		case indent == "":
			lines[i] = strings.Join(fillLines(strings.Fields(line), width), "\n")
		case commandLine.MatchString(line) && runtime.GOOS != "windows":
			separator := " \\\n  " + indent
			lines[i] = indent + strings.Join(fillLines(shellWord.FindAllString(line, -1), width-len(separator)), separator)
		}
	}
	return strings.Join(lines, "\n")
}

// fillLines packs words into lines of the given width, without breaking any word.
func fillLines(words []string, width int) []string {
	var lines []string
	for _, word := range words {
		if last := len(lines) - 1; last >= 0 && utf8.RuneCountInString(lines[last]+" "+word) <= width {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return lines
}
