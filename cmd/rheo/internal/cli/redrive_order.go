package cli

import (
	"context"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/redriveplan"
)

// confirmDisorder asks before a redrive in an ordered group. Unlike other confirmations, it only warns when run from a
// script.
func (a *app) confirmDisorder(ctx context.Context, group *rheo.Group, letters int, confirmed bool) error {
	warning, err := readOrderWarning(ctx, group)
	if err != nil || warning == nil {
		return err
	}
	a.printOrderWarning(warning)
	if confirmed || !a.canAsk {
		return nil
	}
	return a.confirm(ctx, "this redrives "+countOf(letters, "dead letter")+" out of order")
}

// readOrderWarning returns nil if the group's dead letters have no order to keep. It reads a limited number of them, so
// that redriving one event stays cheap.
func readOrderWarning(ctx context.Context, group *rheo.Group) (*redriveplan.Warning, error) {
	const maxLetters = 1000
	plan, err := startRedrivePlan(ctx, group)
	if err != nil || plan == nil {
		return nil, err
	}
	count := 0
	for letter, err := range group.DeadLetters(ctx, rheo.Filter{}) {
		if err != nil {
			return nil, err
		}
		count++
		if count > maxLetters {
			return plan.Fallback(), nil
		}
		plan.Add(letter.Partition, letter.Sequence, letter.Key)
	}
	return plan.Warning(), nil
}

// startRedrivePlan returns nil for an unordered group.
func startRedrivePlan(ctx context.Context, group *rheo.Group) (*redriveplan.Plan, error) {
	info, err := group.Info(ctx)
	if err != nil {
		return nil, err
	}
	return redriveplan.New(&info), nil
}

func (a *app) printOrderWarning(w *redriveplan.Warning) {
	words := []string{w.Command}
	for _, argument := range w.Arguments {
		words = append(words, quoteWord(argument))
	}
	for i := 0; i < len(w.Flags); i += 2 {
		words = append(words, w.Flags[i], quoteWord(w.Flags[i+1]))
	}
	a.printNote("%s\n  %s", w.Text, a.formatCommand(words...))
}
