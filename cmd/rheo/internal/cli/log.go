package cli

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"
)

// logHandler prints each of the library's log records as one readable line: the time, the message, the error, and the
// remaining attributes. It omits the stream and group if the user typed them, and the event's position, because its ID
// is enough.
type logHandler struct {
	app   *app
	attrs []slog.Attr
}

func (a *app) newLogger() *slog.Logger { return slog.New(&logHandler{app: a}) }

func (h *logHandler) Enabled(_ context.Context, level slog.Level) bool {
	return level >= h.app.logLevel
}

func (h *logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &logHandler{h.app, append(slices.Clip(h.attrs), attrs...)}
}

// WithGroup ignores the group, because the library's attribute names are unique without it.
func (h *logHandler) WithGroup(string) slog.Handler { return h }

func (h *logHandler) Handle(_ context.Context, r slog.Record) error {
	var reason, rest []string
	isForPrograms := false
	add := func(attr slog.Attr) bool {
		text := formatText(attr.Value.Resolve().String())
		switch attr.Key {
		case "stream", "group":
			if h.app.logGroups {
				rest = append(rest, attr.Key+" "+text)
			}
		case "partition", "sequence", "outcome":
		// Drop the warning about omitted settings. It is meant for programs, whereas a command names only the settings
		// that it changes.
		case "only_stored":
			isForPrograms = true
		case "reason", "error":
			reason = append(reason, ": ", text)
		default:
			rest = append(rest, strings.ReplaceAll(attr.Key, "_", " ")+" "+text)
		}
		return true
	}
	for _, attr := range h.attrs {
		add(attr)
	}
	r.Attrs(add)
	if isForPrograms {
		return nil
	}
	line := formatClock(r.Time) + " " + r.Message + strings.Join(reason, "")
	if len(rest) > 0 {
		line += " [" + strings.Join(rest, ", ") + "]"
	}
	// A driver's error may quote the URL, including its password.
	_, err := fmt.Fprintln(h.app.stderr, wrapLines(shortenMessage(h.app.hidePasswords(line)), h.app.noteWidth))
	return err
}

func formatClock(t time.Time) string { return t.UTC().Format("15:04:05Z") }
