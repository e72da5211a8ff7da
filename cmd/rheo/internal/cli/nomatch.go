package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/respell"
)

// An empty result looks the same whether no event matches or the filter has a mistake, so this file tries the common
// mistakes. For example, if payload.id = "7" finds nothing, it reports how many events have payload.id = 7.

// mostCounted limits how many events we count for a suggestion.
const mostCounted = 1000

// countSome returns a phrase such as "3 events have", or "" if nothing matches. It ignores errors, because a suggestion
// is not worth failing for.
func countSome(ctx context.Context, streams []*rheo.Stream, filter rheo.Filter) string {
	n := 0
	for _, stream := range streams {
		found, _ := countAll(findStored(ctx, stream, filter, mostCounted))
		n = min(n+found, mostCounted)
	}
	switch n {
	case 0:
		return ""
	case 1:
		return "1 event has"
	case mostCounted:
		return "At least " + countOf(n, "event") + " have"
	}
	return countOf(n, "event") + " have"
}

// explainNoMatch tells the user if a filter matched nothing because of stray quotes or spaces, a mix-up of strings and
// numbers, or a path that no event has.
func (a *app) explainNoMatch(ctx context.Context, stream *rheo.Stream, filter rheo.Filter) {
	a.explainNoMatchIn(ctx, []*rheo.Stream{stream}, filter)
}

// explainNoMatchIn is like explainNoMatch for a command that has searched several streams.
func (a *app) explainNoMatchIn(ctx context.Context, streams []*rheo.Stream, filter rheo.Filter) {
	conditions := slices.Clone(filter.Where)
	for field, values := range map[string][]string{"id": filter.IDs, "key": filter.Keys, "type": filter.Types} {
		for _, value := range values {
			conditions = append(conditions, rheo.Condition{Field: field, Op: "=", Value: value})
		}
	}
	for _, c := range conditions {
		if guess, ok := respell.Condition(c); ok {
			if count := countSome(ctx, streams, rheo.Filter{Where: []rheo.Condition{guess.Condition}}); count != "" {
				a.printNote("%s %s", count, describeGuess(&guess))
				continue
			}
		}
		if err := checkWherePath(ctx, streams, c); err != nil {
			text := a.describeError(err)
			a.printNote("%s%s", strings.ToUpper(text[:1]), text[1:])
		}
	}
}

// describeGuess returns the text to print after "3 events have".
func describeGuess(guess *respell.Guess) string {
	if !guess.IsReplacement {
		return guess.Finding
	}
	condition := guess.Field + " " + guess.Op + " " + string(rheo.JSON(guess.Value))
	return guess.Finding + " To select it, write\n  --where " + quoteWord(condition)
}

// checkWherePath returns an error if the streams have events, but none contains the condition's payload path.
func checkWherePath(ctx context.Context, streams []*rheo.Stream, c rheo.Condition) error {
	var p path
	if rest, ok := strings.CutPrefix(c.Field, "payload."); !ok || p.Set(rest) != nil {
		return nil //nolint:nilerr // the call with the condition says what is wrong
	}
	found, err := findFirst(ctx, streams, rheo.Filter{Where: []rheo.Condition{{Field: c.Field, Op: "exists"}}})
	if err != nil || len(found) > 0 {
		return err
	}
	found, err = findFirst(ctx, streams, rheo.Filter{})
	if len(found) == 0 {
		return err
	}
	document, _ := decodeJSON(found[0].Payload)
	return fmt.Errorf("no event has %s%s", c.Field, describeFields(document, p, "the first payload"))
}

// findFirst returns at most one event.
func findFirst(ctx context.Context, streams []*rheo.Stream, filter rheo.Filter) (found []rheo.Event, err error) {
	for _, stream := range streams {
		found, err = rheo.Collect(findStored(ctx, stream, filter, 1))
		if err != nil || len(found) > 0 {
			break
		}
	}
	return found, err
}

// refuseUnknownPaths protects commands that change events, because != with a misspelled path would select every event.
func refuseUnknownPaths(ctx context.Context, stream *rheo.Stream, filter rheo.Filter) error {
	for _, c := range filter.Where {
		if c.Op != "!=" {
			continue
		}
		if err := checkWherePath(ctx, []*rheo.Stream{stream}, c); err != nil {
			return fmt.Errorf("%w; nothing has changed", err)
		}
	}
	return nil
}
