package rheo

import (
	"context"
	"maps"
	"slices"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/store"
)

// The command line and the dashboard ask what a redrive would do before they start it. They call these functions through
// internal_hooks.go. Nothing is locked here, so the redrive itself checks the order again.

// redrivePreview has the selected dead letters of one partition, together with the earlier ones of their lanes.
type redrivePreview struct {
	check      *orderCheck
	letters    []keyedEvent // in log order
	isSelected map[int64]bool
}

// readPreviews calls visit for each partition with selected dead letters, until it returns false. It does nothing if the
// group has no order. The check of a preview has yet to catch up.
func (g *Group) readPreviews(ctx context.Context, selected []DeadLetter, visit func(*redrivePreview) (bool, error)) error {
	info, err := g.readInfo(store.AllowPending(ctx))
	if err != nil || !isOrdered(info.Config.Ordering) {
		return err
	}
	ranges := rangesOf(sortOffsets(offsetsOfLetters(selected)))
	for _, partition := range slices.Sorted(maps.Keys(ranges)) {
		if partition < 0 || partition >= len(info.Partitions) {
			continue
		}
		p, err := g.readPreview(ctx, &info, partition, ranges[partition])
		if err != nil {
			return err
		}
		wantsMore, err := visit(p)
		if err != nil || !wantsMore {
			return err
		}
	}
	return nil
}

func (g *Group) readPreview(ctx context.Context, info *GroupInfo, partition int, selected []store.Range) (*redrivePreview, error) {
	all, err := g.findLetterKeys(ctx, partition, []store.Range{{From: 1, To: selected[len(selected)-1].To}})
	if err != nil {
		return nil, err
	}
	p := &redrivePreview{isSelected: make(map[int64]bool)}
	for _, r := range selected {
		for sequence := r.From; sequence <= r.To; sequence++ {
			p.isSelected[sequence] = true
		}
	}
	lanes := orderCheck{ordering: info.Config.Ordering}
	hasLaterSelected := make(map[string]bool)
	for _, letter := range slices.Backward(all) {
		lane := lanes.laneOf(letter)
		if p.isSelected[letter.sequence] && !lanes.isUnordered(letter) {
			hasLaterSelected[lane] = true
		}
		if p.isSelected[letter.sequence] || hasLaterSelected[lane] {
			p.letters = append(p.letters, letter)
		}
	}
	slices.Reverse(p.letters)
	p.check = newOrderCheck(g, info, partition, p.letters)
	return p, nil
}

// countStranded returns how many other dead letters can be redriven in order now, but not after the selected ones have
// overtaken them. The unit is what the group orders by.
func (g *Group) countStranded(ctx context.Context, selected ...DeadLetter) (count int, unit string, err error) {
	err = g.readPreviews(ctx, selected, func(p *redrivePreview) (bool, error) {
		others := slices.DeleteFunc(slices.Clone(p.letters), func(e keyedEvent) bool { return p.isSelected[e.sequence] })
		if len(others) == 0 {
			return true, nil
		}
		unit = string(p.check.ordering)
		err := p.check.catchUp(ctx)
		for _, letter := range others {
			if p.check.isFree(letter) {
				count++
			}
		}
		return true, err
	})
	return count, unit, g.wrapError("preview a redrive of", err)
}

// findTrial returns the position of one of the selected dead letters that can be redriven in order, preferably one that
// overtakes no other. If all are overtaken, it returns the error that their redrive would. The position is zero if none of
// them is a dead letter of an ordered group.
func (g *Group) findTrial(ctx context.Context, selected ...DeadLetter) (trial store.Place, err error) {
	var left errkind.OvertakenError
	err = g.readPreviews(ctx, selected, func(p *redrivePreview) (bool, error) {
		if err := p.check.catchUp(ctx); err != nil {
			return false, err
		}
		hasEarlier := make(map[string]bool)
		for _, letter := range p.letters {
			lane := p.check.laneOf(letter)
			at := store.Place{Partition: p.check.partition, Sequence: letter.sequence}
			isFree := p.check.isFree(letter)
			switch {
			case !p.isSelected[letter.sequence]:
			case !isFree:
				p.check.addLeft(&left, letter)
			case !hasEarlier[lane]:
				trial = at
				return false, nil
			case trial.Sequence == 0:
				trial = at
			}
			hasEarlier[lane] = hasEarlier[lane] || isFree
		}
		return true, nil
	})
	if err == nil && trial.Sequence == 0 && len(left.Letters) > 0 {
		err = &left
	}
	return trial, g.wrapError("preview a redrive of", err)
}
