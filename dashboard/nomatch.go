package dashboard

import (
	"context"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/respell"
)

// An empty list looks the same whether no event matches or the search has a mistake, such as a number where the events
// have text. This file repeats the search with package respell's guesses. Only a stream's page tries them all. The other
// lists look for stray quotes and spaces, so that they don't repeat a search that is typed correctly.

type hint struct {
	Things  string // what the list has, such as "dead letters"
	Finding string // follows "Some dead letters have"
	URL     string // the corrected search, if there is one
}

// An emptyList is a list in which a search has found nothing.
type emptyList struct {
	things string
	// hasMatch ignores errors, because a hint is not worth failing for.
	hasMatch func(ctx context.Context, s *search) bool
	urlOf    func(s *search) string
}

func (l emptyList) explain(ctx context.Context, guesses []guessedSearch) (hints []hint) {
	const most = 4 // each guess may scan the log
	ctx, cancel := context.WithTimeout(ctx, detailsTimeout)
	defer cancel()
	for _, guess := range takeFirst(guesses, most) {
		if l.hasMatch(ctx, &guess.search) {
			h := hint{Things: l.things, Finding: guess.Finding}
			if guess.IsReplacement {
				h.URL = l.urlOf(&guess.search)
			}
			hints = append(hints, h)
		}
		if ctx.Err() != nil {
			break
		}
	}
	return hints
}

func (v *view) explainNoMatch(ctx context.Context, page *streamPage) []hint {
	return emptyList{
		things: "events",
		hasMatch: func(ctx context.Context, s *search) bool {
			found, _ := v.findNewest(ctx, &page.Info, s, page.Columns, nil)
			return len(found.rows) > 0
		},
		urlOf: func(s *search) string {
			return (&streamPage{Title: page.Title, Search: *s, Columns: page.Columns}).urlOf(listPlace{})
		},
	}.explain(ctx, page.Search.respell(respell.Condition))
}

func (v *view) explainNoLetters(ctx context.Context, chosen selection) []hint {
	return emptyList{
		things: "dead letters",
		hasMatch: func(ctx context.Context, s *search) bool {
			groups, _ := v.searchLetters(ctx, s)
			return slices.ContainsFunc(groups, func(g groupLetters) bool { return len(chosen.filter(g.failures)) > 0 })
		},
		urlOf: func(s *search) string {
			corrected := chosen
			corrected.Search = *s
			return "letters?" + corrected.query().Encode()
		},
	}.explain(ctx, chosen.Search.respell(respell.Stray))
}

func (v *view) explainNoJobs(ctx context.Context, chosen *jobSearch) []hint {
	correct := func(s *search) *jobSearch {
		corrected := *chosen
		corrected.search = *s
		return &corrected
	}
	return emptyList{
		things: "jobs",
		hasMatch: func(ctx context.Context, s *search) bool {
			found, _, _ := v.findJobs(ctx, correct(s), "")
			return len(found) > 0
		},
		urlOf: func(s *search) string { return correct(s).url("jobs") },
	}.explain(ctx, chosen.search.respell(respell.Stray))
}

func (v *view) explainNoScheduled(ctx context.Context, page *scheduledPage) []hint {
	return emptyList{
		things: "scheduled events",
		hasMatch: func(ctx context.Context, s *search) bool {
			rows, _ := v.readScheduled(ctx, &scheduledPage{Stream: page.Stream, Name: page.Name, Search: *s}, 0, "")
			return len(rows) > 0
		},
		urlOf: func(s *search) string {
			q := s.query(page.Stream)
			q.Set("name", page.Name)
			return "scheduled?" + q.Encode()
		},
	}.explain(ctx, page.Search.respell(respell.Stray))
}

func (v *view) explainNoReplay(ctx context.Context, page *replayPage) []hint {
	return emptyList{
		things: "events",
		hasMatch: func(ctx context.Context, s *search) bool {
			filter, err := v.parseReplay(s)
			if err != nil {
				return false
			}
			found, _ := rheo.Collect(v.client.Stream(page.Stream).Query(ctx, filter, &rheo.QueryOptions{Limit: 1}))
			return len(found) > 0
		},
		urlOf: func(s *search) string { return linkReplay(page.Group, s.query(page.Stream)).URL },
	}.explain(ctx, page.Search.respell(respell.Stray))
}

// A guessedSearch differs from the user's search in one value.
type guessedSearch struct {
	respell.Guess
	search search
}

func (s *search) respell(guessAt func(rheo.Condition) (respell.Guess, bool)) (guesses []guessedSearch) {
	if guess, ok := guessAt(rheo.Condition{Field: "key", Op: "=", Value: s.Key}); ok && s.Key != "" {
		other := *s
		other.Key, _ = guess.Value.(string)
		guesses = append(guesses, guessedSearch{guess, other})
	}
	if guess, ok := guessAt(rheo.Condition{Field: "type", Op: "=", Value: s.Type}); ok {
		other := *s
		other.Type, _ = guess.Value.(string)
		guesses = append(guesses, guessedSearch{guess, other})
	}
	for i := range s.Conditions {
		parsed, _, _ := s.Conditions[i].parse() // the search is valid
		guess, ok := guessAt(parsed)
		if !ok {
			continue
		}
		value := string(rheo.JSON(guess.Value))
		if guess.Op == "in" {
			value = strings.Trim(value, "[]")
		}
		other := *s
		other.Conditions = slices.Clone(s.Conditions)
		other.Conditions[i] = condition{guess.Field, guess.Op, value}
		guesses = append(guesses, guessedSearch{guess, other})
	}
	return guesses
}
