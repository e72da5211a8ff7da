package dashboard

import (
	"context"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/respell"
)

// An empty list looks the same whether no event matches or the search has a mistake, such as a number where the events
// have text. This file repeats the search with each of package respell's guesses.

type hint struct {
	Finding string // follows "Some events have"
	URL     string // the corrected search, if there is one
}

// explainNoMatch ignores errors, because a hint is not worth failing for.
func (v *view) explainNoMatch(ctx context.Context, page *streamPage) (hints []hint) {
	const most = 4 // each guess may scan the log
	ctx, cancel := context.WithTimeout(ctx, detailsTimeout)
	defer cancel()
	guesses := page.Search.respell()
	for _, guess := range guesses[:min(len(guesses), most)] {
		found, _ := v.findNewest(ctx, &page.Info, &guess.search, page.Columns, nil)
		if len(found.rows) > 0 {
			h := hint{Finding: guess.Finding}
			if guess.IsReplacement {
				h.URL = (&streamPage{Title: page.Title, Search: guess.search, Columns: page.Columns}).urlOf(listPlace{})
			}
			hints = append(hints, h)
		}
		if ctx.Err() != nil {
			break
		}
	}
	return hints
}

// A guessedSearch differs from the user's search in one value.
type guessedSearch struct {
	respell.Guess
	search search
}

func (s *search) respell() (guesses []guessedSearch) {
	if guess, ok := respell.Condition(rheo.Condition{Field: "key", Op: "=", Value: s.Key}); ok && s.Key != "" {
		other := *s
		other.Key, _ = guess.Value.(string)
		guesses = append(guesses, guessedSearch{guess, other})
	}
	if guess, ok := respell.Condition(rheo.Condition{Field: "type", Op: "=", Value: s.Type}); ok {
		other := *s
		other.Type, _ = guess.Value.(string)
		guesses = append(guesses, guessedSearch{guess, other})
	}
	for i := range s.Conditions {
		parsed, _, _ := s.Conditions[i].parse() // the search is valid
		guess, ok := respell.Condition(parsed)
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
