package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// This file turns a command's error into a message and an exit code. Messages should say what to do next, for example
// by suggesting the closest existing name after a typo.

// A usageError means that the command line is invalid.
type usageError struct{ text string }

func (e *usageError) Error() string { return e.text }

func usagef(format string, args ...any) error { return &usageError{fmt.Sprintf(format, args...)} }

type advisedError struct {
	error
	advice string
}

func (e *advisedError) Unwrap() error { return e.error }

func withAdvice(err error, format string, args ...any) error {
	return &advisedError{err, fmt.Sprintf(format, args...)}
}

func (a *app) reportError(ctx context.Context, cmd *cobra.Command, err error) int {
	if err == nil {
		return exitDone
	}
	if usage, ok := errors.AsType[*usageError](err); ok || !a.began {
		if ok {
			err = usage
		}
		a.printNote("rheo: %s\nSee %s --help.", shortenMessage(a.hidePasswords(err.Error())), cmd.CommandPath())
		return exitUsage
	}
	if errors.Is(context.Cause(ctx), errInterrupted) && errors.Is(err, context.Canceled) {
		err = errInterrupted // print just "interrupted"
	}
	a.printError(err)
	if advised, ok := errors.AsType[*advisedError](err); ok {
		a.printNote("%s", a.hidePasswords(advised.advice))
	}
	return exitFailed
}

func (a *app) printError(err error) { a.printNote("rheo: %s", a.describeError(err)) }

// describeError returns an error as one line. An error can quote a key, a handler's error or a server's reply, whose own
// lines could pose as our advice. To add lines of ours, use withAdvice.
func (a *app) describeError(err error) string {
	text := a.hidePasswords(strings.TrimPrefix(err.Error(), "rheo: "))
	text = lineBreak.ReplaceAllStringFunc(strings.TrimSpace(text), func(found string) string {
		return cmp.Or(strings.TrimSpace(found), ";") + " "
	})
	return formatText(escapeControls(shortenMessage(text)))
}

// lineBreak matches the space between two lines, and the punctuation mark that ends the first, if any.
var lineBreak = regexp.MustCompile(`[.,:;]?\s*\n\s*`)

// messagePart matches a quoted string or a word.
var messagePart = regexp.MustCompile(`"(?:\\.|[^"\\\n])*"|\S+`)

// shortenMessage keeps an error readable when it quotes a huge input. Call hidePasswords first, because it would not
// recognize a truncated password.
func shortenMessage(text string) string {
	const (
		longestPart    = 400
		shownPart      = 100
		longestMessage = 2000
	)
	text = messagePart.ReplaceAllStringFunc(text, func(part string) string {
		if len(part) > longestPart {
			return cutMiddle(part, shownPart)
		}
		return part
	})
	if len(text) > longestMessage {
		return cutMiddle(text, longestMessage/2)
	}
	return text
}

// cutMiddle shortens text to size bytes. It keeps both ends, because the start says what failed and the end says why.
func cutMiddle(text string, size int) string {
	return strings.ToValidUTF8(text[:size/2]+"…"+text[len(text)-size/2:], "")
}

// explainNotFound adds the existing streams or groups to a not-found error, because the cause is often a typo.
func (a *app) explainNotFound(ctx context.Context, c *connection, err error) error {
	if len(a.args) == 0 {
		return err
	}
	covered, listError := resolveStreams(ctx, c.Client, a.args[0])
	if listError != nil {
		return err
	}
	stream := covered[0].Name()
	streams, listError := c.Streams(ctx)
	if listError != nil {
		return err
	}
	var names []string
	for i := range streams {
		names = append(names, streams[i].Name)
	}
	if !slices.Contains(names, stream) {
		return missingNameError("there is no stream", stream, names, a.formatCommand("stream create", quoteWord(stream)))
	}
	if len(a.args) < 2 {
		return err
	}
	group := a.args[1]
	groups, listError := c.Stream(stream).Groups(ctx)
	if listError != nil {
		return err
	}
	names = nil
	for i := range groups {
		names = append(names, groups[i].Name)
	}
	create := a.formatCommand("group create", quoteWord(stream), quoteWord(group))
	return missingNameError(fmt.Sprintf("stream %q has no group", stream), group, names, create)
}

// missingNameError suggests the closest existing name or, if no name is close, the create command.
func missingNameError(problem, name string, existing []string, create string) error {
	if nearest, ok := findNearest(name, existing); ok {
		return fmt.Errorf("%s %q; did you mean %s?", problem, name, quoteWord(nearest))
	}
	quoted := make([]string, len(existing))
	for i := range existing {
		quoted[i] = quoteWord(existing[i])
	}
	return withAdvice(fmt.Errorf("%s %q%s", problem, name, listNames(quoted)), "To create it:\n  %s", create)
}

// listNames continues a message such as `there is no stream "x"` with the names that do exist.
func listNames(names []string) string {
	const most = 10
	switch {
	case len(names) == 0:
		return ", and no other"
	case len(names) > most:
		return fmt.Sprintf("; there are %d others, such as %s", len(names), strings.Join(names[:most], ", "))
	}
	return ", only " + strings.Join(names, ", ")
}
