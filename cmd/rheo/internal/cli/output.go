package cli

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/wording"
)

// This file prints results, as text or with --json. Keys, payloads and errors are untrusted and may contain terminal
// control sequences, or line breaks that make them look like our advice, so they must go through formatText.

// sharedWriter serializes writes from the event printer, the logger, progress bars and consume --exec commands.
type sharedWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (s *sharedWriter) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.w.Write(p)
}

// swap redirects s to w, and returns the previous writer.
func (s *sharedWriter) swap(w io.Writer) io.Writer {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.w, w = w, s.w
	return w
}

func writeJSON(w io.Writer, value any) error {
	var line strings.Builder
	e := json.NewEncoder(&line)
	e.SetEscapeHTML(false)
	err := e.Encode(value)
	if err == nil {
		_, err = io.WriteString(w, escapeControls(line.String()))
	}
	return outputError(err)
}

// escapeControls replaces terminal control and text direction characters with JSON escapes such as \u009b. It keeps
// newlines and tabs.
func escapeControls(s string) string {
	isUnsafe := func(c rune) bool {
		return (c < ' ' || c > '~') && c != '\n' && c != '\t' && (unicode.IsControl(c) || unicode.Is(unicode.Bidi_Control, c))
	}
	s = strings.ToValidUTF8(s, "\ufffd")
	if !strings.ContainsFunc(s, isUnsafe) {
		return s
	}
	var b strings.Builder
	for _, c := range s {
		if isUnsafe(c) {
			fmt.Fprintf(&b, `\u%04x`, c)
		} else {
			b.WriteRune(c)
		}
	}
	return b.String()
}

func printEach[T any](w io.Writer, values []T) error {
	for i := range values {
		if err := writeJSON(w, values[i]); err != nil {
			return err
		}
	}
	return nil
}

func outputError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot write the output: %w", err)
}

// printResult prints value if --json was given, and the formatted text otherwise.
func (a *app) printResult(value any, format string, args ...any) error {
	if a.json {
		return writeJSON(a.stdout, value)
	}
	return a.printText(format, args...)
}

// printText prints to stdout, wrapping long lines on a terminal.
func (a *app) printText(format string, args ...any) error {
	_, err := fmt.Fprintln(a.stdout, wrapLines(a.formatMessage(format, args), a.width))
	return outputError(err)
}

// printNote is like printText, but prints to stderr.
func (a *app) printNote(format string, args ...any) {
	fmt.Fprintln(a.stderr, wrapLines(a.formatMessage(format, args), a.noteWidth))
}

// formatMessage is like [fmt.Sprintf], but keeps each error on one line.
func (a *app) formatMessage(format string, args []any) string {
	args = slices.Clone(args)
	for i, arg := range args {
		if err, ok := arg.(error); ok {
			args[i] = a.describeError(err)
		}
	}
	return escapeControls(fmt.Sprintf(format, args...))
}

// suggest prints a follow-up command that the user may want to run.
func (a *app) suggest(purpose, command string, args []string, flags ...string) {
	words := []string{command}
	for _, arg := range args {
		words = append(words, quoteWord(arg))
	}
	command = a.formatCommand(append(words, flags...)...)
	if a.noteWidth > 0 && utf8.RuneCountInString(purpose+": "+command) > a.noteWidth {
		a.printNote("%s:\n  %s", purpose, command)
		return
	}
	a.printNote("%s: %s", purpose, command)
}

// eventPrinter prints events as they arrive. With --json, each event is a line of JSON. Otherwise it takes two lines on
// a narrow terminal, but always one in a pipe, so that grepping for a key also shows the ID and payload.
type eventPrinter struct {
	app    *app
	w      io.Writer
	titled bool
	// typeWidth is the width of the longest type so far. It is only tracked on a terminal.
	typeWidth int
	// hasTextLine gives a row's text its own line on a narrow terminal, because a job's ID can leave no room beside it.
	hasTextLine bool
}

type eventRow struct {
	first                    string // the leading columns, which differ between commands
	eventType, key, id, text string
}

// Formats for eventRow.first.
const (
	eventFormat      = "%9s  %8s  %-20s"
	deadLetterFormat = "%s  %-20s  %8s" // starts with formatPlace
)

// formatPlace returns the title and the text of the columns that say where an event is. priority is empty unless the list
// covers several. Both forms have the same width.
func formatPlace(e *rheo.Event, priority string) (title, text string) {
	if priority == "" {
		return "PARTITION  SEQUENCE", fmt.Sprintf("%9d  %8d", e.Partition, e.Sequence)
	}
	return "PRIORITY   SEQUENCE", fmt.Sprintf("%-6s %12s", priority, fmt.Sprintf("%d:%d", e.Partition, e.Sequence))
}

func (p *eventPrinter) printEvent(e *rheo.Event) error {
	if p.app.json {
		return writeJSON(p.w, e)
	}
	titles := eventRow{fmt.Sprintf(eventFormat, "PARTITION", "SEQUENCE", "TIME"), "TYPE", "KEY", "ID", "PAYLOAD"}
	first := fmt.Sprintf(eventFormat, strconv.Itoa(e.Partition), strconv.FormatInt(e.Sequence, 10), formatTime(e.Timestamp))
	return p.printRow(titles, eventRow{first, e.Type, e.Key, e.ID, string(e.Payload)})
}

func (p *eventPrinter) printDeadLetter(d *rheo.DeadLetter, priority string) error {
	if p.app.json {
		return writeJSON(p.w, d)
	}
	title, place := formatPlace(&d.Event, priority)
	titles := eventRow{fmt.Sprintf(deadLetterFormat, title, "FAILED", "ATTEMPTS"), "TYPE", "KEY", "ID", "REASON"}
	first := fmt.Sprintf(deadLetterFormat, place, formatTime(d.FailedAt), strconv.Itoa(d.Attempts))
	return p.printRow(titles, eventRow{first, d.Type, d.Key, d.ID, d.Reason})
}

// printEvents prints up to limit events, or all of them if limit is 0. If there are none, it prints "no " + things.
func printEvents[T any](
	a *app, events iter.Seq2[T, error], limit int, things string, show func(*eventPrinter, *T) error,
) (err error) {
	out := bufio.NewWriterSize(a.stdout, 64<<10)
	defer func() { err = errors.Join(err, outputError(out.Flush())) }()
	printer := &eventPrinter{app: a, w: out}
	printed := 0
	for event, err := range events {
		if err != nil {
			return err
		}
		if err := show(printer, &event); err != nil {
			return err
		}
		printed++
		if printed == limit {
			break
		}
	}
	printer.noteNothing(things)
	return nil
}

// printRow prints a row, preceded by the titles if it is the first.
func (p *eventPrinter) printRow(titles, row eventRow) error {
	if p.app.width > 0 {
		const widestType = 24
		p.typeWidth = min(max(p.typeWidth, utf8.RuneCountInString(row.eventType)), widestType)
	}
	text := p.formatRow(row)
	if !p.titled {
		p.titled = true
		text = p.formatRow(titles) + text
	}
	_, err := io.WriteString(p.w, text)
	return outputError(err)
}

func (p *eventPrinter) formatRow(row eventRow) string {
	const (
		idWidth      = 36  // the length of a generated ID
		oneLineWidth = 160 // leaves room for a short payload
	)
	short := fmt.Sprintf("%s  %-*s  %-16s", row.first, max(16, p.typeWidth), formatText(row.eventType), formatKey(row.key))
	long := fmt.Sprintf("%-*s  %s", idWidth, formatText(row.id), formatText(row.text))
	switch {
	case p.app.width == 0:
		return short + "  " + long + "\n"
	case p.app.width >= oneLineWidth:
		return p.app.cutLine(short+"  "+long) + "\n"
	case p.hasTextLine:
		lines := p.app.cutLine(short) + "\n     " + formatText(row.id) + "\n"
		if row.text != "" {
			lines += p.app.cutLine("     "+formatText(row.text)) + "\n"
		}
		return lines + "\n"
	}
	// The indent aligns the payload with the type.
	return p.app.cutLine(short) + "\n" + p.app.cutLine("     "+long) + "\n\n"
}

func (p *eventPrinter) noteNothing(things string) {
	if !p.titled && !p.app.json {
		fmt.Fprintf(p.app.stderr, "no %s\n", things)
	}
}

func formatNumber[N int | int64 | uint64](n N) string { return wording.Number(int64(n)) }

func countOf[N int | int64](n N, thing string) string { return wording.Count(n, thing) }

// joinWithAnd returns "a", "a and b" or "a, b and c".
func joinWithAnd(texts []string) string {
	last := len(texts) - 1
	if last < 1 {
		return strings.Join(texts, "")
	}
	return strings.Join(texts[:last], ", ") + " and " + texts[last]
}

func formatTime(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format("2006-01-02 15:04:05Z")
}

func formatAge(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return formatDuration(time.Since(t))
}

func formatDuration(d time.Duration) string {
	switch {
	case d < time.Second:
		return max(d, 0).Round(time.Millisecond).String()
	case d < time.Hour:
		return d.Round(time.Second).String()
	case d < 48*time.Hour:
		return strings.TrimSuffix(d.Round(time.Minute).String(), "0s")
	}
	return formatNumber(int64(d.Hours()/24)) + " days"
}

// formatKey is like formatText, but quotes a key that would look like another one.
func formatKey(key string) string { return formatText(wording.Key(key)) }

// formatText makes untrusted text safe to print on one line. It returns "-" for empty text.
func formatText(s string) string {
	if s == "" {
		return "-"
	}
	return wording.JoinLines(s)
}
