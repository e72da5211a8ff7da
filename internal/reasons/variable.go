package reasons

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// To compare errors, this file finds the parts that usually identify the event instead of the cause:
//
//	order 1041 of "ann" was refused with status 402
//	      ^^^^    ^^^^^ these are variable; the status is fixed, because it names a cause

// splitVariable splits a line into alternating fixed and variable parts. Quoted text and words that contain a digit are
// variable. The first and last parts are fixed, and may be empty.
func splitVariable(line string) []string {
	var parts []string
	fixedFrom := 0
	for start := 0; start < len(line); {
		end, isVariable := scanToken(line, start)
		if isVariable && !namesCause(line, start, end) {
			parts = append(parts, line[fixedFrom:start], line[start:end])
			fixedFrom = end
		}
		start = end
	}
	return append(parts, line[fixedFrom:])
}

// joinFixed returns the line without its variable parts.
func joinFixed(parts []string) string {
	var b strings.Builder
	for i := 0; i < len(parts); i += 2 {
		b.WriteString(parts[i])
		b.WriteByte(0)
	}
	return b.String()
}

// scanToken returns the end of the quoted text, the word or the single byte at start.
func scanToken(line string, start int) (end int, isVariable bool) {
	c := line[start]
	isApostrophe := c == '\'' && start > 0 && isWordByte(line[start-1])
	if c == '"' || c == '\'' && !isApostrophe {
		length := strings.IndexByte(line[start+1:], c)
		return start + length + 2, length >= 0
	}
	end = start + 1
	for i := start; i < len(line) && (isWordByte(line[i]) || strings.IndexByte("./:@%+-", line[i]) >= 0); i++ {
		if isWordByte(line[i]) {
			end = i + 1
		}
	}
	return end, strings.ContainsAny(line[start:end], digits)
}

const digits = "0123456789"

func isWordByte(c byte) bool {
	return c == '_' || '0' <= c && c <= '9' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
}

// namesCause reports whether a token is a source location, or clearly an HTTP status, as in "status 404" or "404 Not
// Found".
func namesCause(line string, start, end int) bool {
	token := line[start:end]
	if strings.HasSuffix(strings.TrimRight(token, digits), ".go:") {
		return true
	}
	from := start + strings.IndexAny(token, digits)
	if from < start {
		return false
	}
	rest := strings.TrimLeft(line[from:], digits)
	status, _ := strconv.Atoi(line[from : len(line)-len(rest)])
	if status < 100 || status > 599 {
		return false
	}
	if name := http.StatusText(status); name != "" && strings.HasPrefix(rest, " "+name) {
		return true
	}
	isWhole := strings.Trim(line[len(line)-len(rest):max(end, len(line)-len(rest))], `"'`) == ""
	return isWhole && endsWithLabel(line[:from], statusLabels)
}

// statusLabels are the words that introduce an HTTP status, and codeLabels introduce any kind of error code.
var (
	statusLabels = []string{"status", "status code", "status_code", "statuscode", "http"}
	codeLabels   = []string{"status", "code", "error", "errno", "sqlstate"}
)

func endsWithLabel(text string, labels []string) bool {
	text = strings.TrimRight(text, ` :=("'`)
	return slices.ContainsFunc(labels, func(label string) bool {
		return len(text) >= len(label) && strings.EqualFold(text[len(text)-len(label):], label)
	})
}
