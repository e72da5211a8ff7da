package cli

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/wording"
)

// noteOrder warns that a redrive would break the group's order, and prints the command that keeps it. It prints nothing
// and returns false if the group's dead letters have no order to keep.
//
// That command depends on all of the group's dead letters. If there are more than maxLetters, noteOrder refers to
// "rheo dead-letters" instead, so that redriving one event stays cheap.
func (a *app) noteOrder(ctx context.Context, group *rheo.Group, maxLetters int) (isOrdered bool, err error) {
	info, err := group.Info(ctx)
	if err != nil || info.Config.Ordering == rheo.OrderingNone {
		return false, err
	}
	frontiers := make([]int64, len(info.Partitions))
	for i := range info.Partitions {
		frontiers[i] = info.Partitions[i].Frontier
	}
	warning := wording.RedriveWarning(info.Name, info.Config.StrictOrder)
	var letters []wording.DeadLetter
	for letter, err := range group.DeadLetters(ctx, rheo.Filter{}) {
		if err != nil {
			return false, err
		}
		if len(letters) == maxLetters {
			command := a.formatCommand("dead-letters", quoteWord(info.Stream), quoteWord(info.Name))
			a.printNote("%s this command reads all the dead letters, and tells you how.\n  %s", warning, command)
			return true, nil
		}
		letters = append(letters, wording.DeadLetter{Partition: letter.Partition, Sequence: letter.Sequence, Key: letter.Key})
	}
	name, arguments, flags := wording.RedeliverInOrder(string(info.Config.Ordering), frontiers, letters)
	if name == "" {
		return false, nil
	}
	words := []string{name}
	for _, word := range slices.Concat([]string{info.Stream, info.Name}, arguments) {
		words = append(words, quoteWord(word))
	}
	for i := 0; i < len(flags); i += 2 {
		words = append(words, flags[i], quoteWord(flags[i+1]))
	}
	a.printNote("%s\n  %s", warning, a.formatCommand(words...))
	return true, nil
}

// confirmDisorder asks before a redrive in an ordered group. Unlike other confirmations, it only warns when run from a
// script.
func (a *app) confirmDisorder(ctx context.Context, group *rheo.Group, letters int, confirmed bool) error {
	const maxLetters = 1000
	isOrdered, err := a.noteOrder(ctx, group, maxLetters)
	if err != nil || !isOrdered || confirmed || !a.canAsk {
		return err
	}
	return a.confirm(ctx, "this redrives "+countOf(letters, "dead letter")+" out of order")
}
