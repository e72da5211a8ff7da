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

// Output for a person is cut or wrapped to fit the terminal. Output into a pipe stays as it is, so that grep sees whole
// lines. This file finds out which of the two an output is.

// terminalWidth is the width that everybody's terminal has.
const terminalWidth = 80

// findFile returns the file behind an input or output, if it has one.
func findFile(stream any) (file *os.File, ok bool) {
	if s, ok := stream.(*sharedWriter); ok {
		stream = s.w
	}
	file, ok = stream.(*os.File)
	return file, ok
}

// findTerminal returns the descriptor of an input or output, if it is a terminal.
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
	width, height, _ = term.GetSize(fd) // some terminals do not know their size
	return cmp.Or(width, terminalWidth), cmp.Or(height, 24)
}

// cutLine cuts a line that does not fit the terminal.
func (a *app) cutLine(s string) string { return cutText(strings.TrimRight(s, " "), a.width) }

// cutText cuts a text that is wider than width, unless that is 0.
func cutText(s string, width int) string {
	if width == 0 || utf8.RuneCountInString(s) <= width {
		return s
	}
	return string([]rune(s)[:width-1]) + "…"
}

var (
	// commandLine matches a line with a command to copy, and shellWord one of its arguments.
	commandLine = regexp.MustCompile(`^ +rheo `)
	shellWord   = regexp.MustCompile(`(?:\\.|'[^']*'|\S)+`)
)

// wrapLines breaks lines that are wider than width, unless that is 0. Indented lines are for copying: it continues our commands with
// a backslash, and does not change others.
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

// fillLines puts as many words on each line as fit. It never breaks a word.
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
