package cli

import (
	"fmt"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard/reasons"
)

// When the events of one key or type keep failing, consumers hold the others of that kind back; see [rheo.Hold]. From
// outside, such a group only looks slow. This file tells people what is held back, and what to do.

// describeHolds says in one sentence, without its end, what the consumers of a group hold back. There must be a hold.
func describeHolds(holds reasons.Holds) string {
	return fmt.Sprintf("holds back %s since %s", holds.Subject(), formatTime(holds.Since()))
}

// printHoldLines prints a line for each of the groups whose consumers hold events back.
func (a *app) printHoldLines(groups ...rheo.GroupInfo) error {
	for i := range groups {
		g := &groups[i]
		if len(g.Holds) == 0 {
			continue
		}
		if err := a.printText("group %s of stream %s %s", g.Name, g.Stream, describeHolds(reasons.MergeHolds(g.Holds))); err != nil {
			return err
		}
	}
	return nil
}

// printHolds prints what the consumers of a group hold back, why, and what to do.
func (a *app) printHolds(g *rheo.GroupInfo) error {
	if len(g.Holds) == 0 {
		return nil
	}
	holds := reasons.MergeHolds(g.Holds)
	t := newTable("HELD BACK", ">FOR", ">PROCESSES", "REASON")
	for i := range holds.List {
		h := &holds.List[i]
		t.add(formatText(strings.TrimPrefix(h.Subject(), "the ")), formatAge(h.Since), formatNumber(len(h.Processes)), formatText(h.Reason))
	}
	if err := a.printText("\nthe group %s, because they keep failing:", describeHolds(holds)); err != nil {
		return err
	}
	if err := a.printTable(t); err != nil {
		return err
	}
	if err := a.printText("fix the cause; consumers try a few events, and go on by themselves"); err != nil {
		return err
	}
	args := []string{g.Stream, g.Name}
	a.suggest("to end the wait at once", "retry-now", args)
	switch first := &holds.List[0]; first.Kind {
	case rheo.HoldKey:
		a.suggest("if a key is gone for good", "give-up", args, "--key", quoteWord(first.Key))
	case rheo.HoldType:
		a.suggest("if nobody will handle a type", "give-up", args, "--type", quoteWord(first.Type))
	default:
		a.suggest("to stop trying the failed events", "give-up", args)
	}
	return nil
}
