package cli

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/respell"
	"github.com/rheo-go/rheo/jobs"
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
	for _, c := range slices.Concat(filter.Where, listEqualities(&filter)) {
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

// listEqualities returns a condition for each value of --id, --key and --type.
func listEqualities(filter *rheo.Filter) (conditions []rheo.Condition) {
	for field, values := range map[string][]string{"id": filter.IDs, "key": filter.Keys, "type": filter.Types} {
		for _, value := range values {
			conditions = append(conditions, rheo.Condition{Field: field, Op: "=", Value: value})
		}
	}
	return conditions
}

// noteRespelled looks for stray quotes and spaces in --id, --key and --type, for a list other than the log, such as the
// dead letters. It asks find for what the corrected flag selects by itself, and ignores errors.
func noteRespelled[T any](a *app, thing string, filter rheo.Filter, find func(rheo.Filter) iter.Seq2[T, error]) {
	for _, c := range listEqualities(&filter) {
		guess, ok := respell.Stray(c)
		if !ok {
			continue
		}
		text, _ := guess.Value.(string)
		corrected := map[string]rheo.Filter{"id": {IDs: []string{text}}, "key": {Keys: []string{text}}, "type": {Types: []string{text}}}
		for _, err := range find(corrected[c.Field]) {
			if err == nil {
				a.printNote("Some %ss have %s To select them, write\n  --%s %s", thing, guess.Finding, c.Field, quoteWord(text))
			}
			break
		}
	}
}

func (a *app) explainNoLetters(ctx context.Context, groups groupList, f *deadLetterFilter) {
	noteRespelled(a, "dead letter", f.event, func(corrected rheo.Filter) iter.Seq2[rheo.DeadLetter, error] {
		return findInEach(groups, func(g *rheo.Group) iter.Seq2[rheo.DeadLetter, error] { return g.DeadLetters(ctx, corrected) })
	})
}

func (a *app) explainNoPending(ctx context.Context, groups groupList, f *pendingSelection) {
	noteRespelled(a, "pending event", rheo.Filter{IDs: f.ids, Keys: f.keys, Types: f.types}, func(corrected rheo.Filter) iter.Seq2[rheo.Event, error] {
		selection := pendingSelection{ids: corrected.IDs, keys: corrected.Keys, types: corrected.Types}
		return findInEach(groups, func(g *rheo.Group) iter.Seq2[rheo.Event, error] {
			return selection.findPending(ctx, g, func(*rheo.PendingEvent) (isWanted bool, whyNot string) { return true, "" })
		})
	})
}

func (a *app) explainNoJobs(ctx context.Context, admin *jobs.Admin, f jobs.Filter) {
	noteRespelled(a, "job", f.Filter, func(corrected rheo.Filter) iter.Seq2[jobs.Record, error] {
		return admin.Query(ctx, jobs.Filter{Filter: corrected, Streams: f.Streams, Group: f.Group})
	})
}

// printOrExplain is like printEvents, but calls explain after an empty list.
func printOrExplain[T any](a *app, events iter.Seq2[T, error], limit int, things string, show func(*eventPrinter, *T) error, explain func()) error {
	isEmpty := true
	err := printEvents(a, events, limit, things, func(p *eventPrinter, event *T) error {
		isEmpty = false
		return show(p, event)
	})
	if err == nil && isEmpty {
		explain()
	}
	return err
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
func refuseUnknownPaths(ctx context.Context, streams []*rheo.Stream, filter rheo.Filter) error {
	for _, c := range filter.Where {
		if c.Op != "!=" {
			continue
		}
		if err := checkWherePath(ctx, streams, c); err != nil {
			return fmt.Errorf("%w; nothing has changed", err)
		}
	}
	return nil
}
