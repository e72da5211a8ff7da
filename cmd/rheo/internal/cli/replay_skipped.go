package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
)

// This file implements "rheo replay --skipped", and the part of "rheo group info" that points to it.

var errPeriodUnrecorded = errors.New("nothing was replayed, because the history lacks the period")

// skippedResult is the JSON output of "rheo replay --skipped".
type skippedResult struct {
	Stream       string               `json:"stream"`
	Group        string               `json:"group"`
	Replayed     int64                `json:"replayed"`
	Period       *rheo.SkippedPeriod  `json:"period,omitempty"`
	OtherPeriods []rheo.SkippedPeriod `json:"other_periods,omitempty"`
}

func (a *app) replaySkipped(ctx context.Context, group *rheo.Group, confirmed bool) error {
	info, err := group.Info(ctx)
	if err != nil {
		return err
	}
	var periods []rheo.SkippedPeriod
	_, err = a.changeInSteps(ctx, "searching", countOnly, func(ctx context.Context) (int64, error) {
		periods, err = group.SkippedPeriods(ctx)
		return 0, err
	})
	if err != nil {
		return err
	}
	result := skippedResult{Stream: info.Stream, Group: info.Name}
	at := slices.IndexFunc(periods, func(p rheo.SkippedPeriod) bool { return p.Events > 0 || len(p.Unrecorded) == 0 })
	a.notePeriods(&info, periods, at)
	if at < 0 && len(periods) > 0 {
		return errPeriodUnrecorded
	}
	if at >= 0 {
		result.Period = &periods[at]
		result.OtherPeriods = slices.Concat(periods[:at], periods[at+1:])
		if runsJobs(ctx, group) {
			a.printNote(finishedJobsRule)
		}
		isLatest := at == 0 && !result.Period.PrecedesGap
		if err := a.confirmPeriod(ctx, result.Period, isLatest, confirmed); err != nil {
			return err
		}
		result.Replayed, err = a.changeInSteps(ctx, "replaying", result.Period.Events, func(ctx context.Context) (int64, error) {
			return group.ReplaySkipped(ctx, *result.Period)
		})
		if err != nil {
			return err
		}
	}
	if result.Replayed > 0 {
		defer a.notePauses(ctx, group, readPauses(ctx, group))
	}
	return a.printResult(result, "%s of stream %s will be delivered to group %s", countOf(result.Replayed, "skipped event"), info.Stream, info.Name)
}

// notePeriods describes the period that is about to be replayed, the others, and what the history lacks. chosen is
// negative if there is nothing to replay.
func (a *app) notePeriods(info *rheo.GroupInfo, periods []rheo.SkippedPeriod, chosen int) {
	if len(periods) == 0 {
		a.printNote("The history has no period in which the filter skipped events that it had selected before and selects now. " +
			"If the filter still lacks a type, bring that back first.")
	}
	for i := range periods {
		p := &periods[i]
		switch {
		case i == chosen:
			a.printNote("%s", describePeriod(p))
		case p.Events > 0:
			a.printNote("There is another period, which a further run would replay. %s", describePeriod(p))
		}
		if len(p.Unrecorded) > 0 {
			a.printNote("%s", a.describeUnrecorded(info, p))
		}
	}
	hasUnrecorded := slices.ContainsFunc(periods, func(p rheo.SkippedPeriod) bool { return len(p.Unrecorded) > 0 })
	if !hasUnrecorded && info.History.LacksFilters {
		a.printNote("The history lacks some of the filter's past, because it was full, the group was copied, or an older version of " +
			"Rheo set the filter. For what the group skipped then, use --type and --since instead.")
	}
}

// confirmPeriod asks before a replay that may not be what the user expects. A repeated event is part of the command's
// contract, so a script goes on, whereas a period that may not be the latest needs --confirm.
func (a *app) confirmPeriod(ctx context.Context, p *rheo.SkippedPeriod, isLatest, confirmed bool) error {
	switch {
	case confirmed || p.Events == 0:
		return nil
	case !isLatest:
		return a.confirm(ctx, "the history lacks a later change of the filter, so this replays an earlier period")
	case p.MayRepeat > 0 && a.canAsk:
		return a.confirm(ctx, "this may repeat up to "+countOf(p.MayRepeat, "event"))
	}
	return nil
}

func describePeriod(p *rheo.SkippedPeriod) string {
	events := countOf(p.Events, "event") + describeTypes(p.Types)
	text := fmt.Sprintf("%s, the filter skipped %s.", describeTimes(p), events)
	switch {
	case p.Events == 0:
		return describeTimes(p) + ", the filter was narrower, but retention has removed any events that it skipped."
	case p.MayRepeat > 0:
		text = fmt.Sprintf("%s, the filter skipped up to %s. The group may have handled %s of them already, which a replay would repeat.",
			describeTimes(p), events, formatNumber(p.MayRepeat))
	}
	if p.IsTrimmed {
		text += " Retention has removed a part of this period."
	}
	return text
}

func (a *app) describeUnrecorded(info *rheo.GroupInfo, p *rheo.SkippedPeriod) string {
	words := []string{"replay", quoteWord(info.Stream), quoteWord(info.Name)}
	if !slices.Contains(p.Unrecorded, "") {
		for _, name := range p.Unrecorded {
			words = append(words, "--type", quoteWord(name))
		}
	}
	return fmt.Sprintf("%s, the filter may have skipped events%s. The history lacks where that began or ended, because it was full "+
		"or an older version of Rheo changed the filter. Choose the time yourself, and expect handled events to be repeated:\n  %s",
		describeTimes(p), describeTypes(p.Unrecorded), a.formatCommand(append(words, "--since", "TIME")...))
}

func describeTimes(p *rheo.SkippedPeriod) string {
	switch {
	case p.Ended.IsZero():
		return "For some time"
	case p.Began.IsZero():
		return "Until " + formatTime(p.Ended)
	}
	return "From " + formatTime(p.Began) + " to " + formatTime(p.Ended)
}

func describeTypes(types []string) string {
	const mostNames = 5
	if len(types) == 0 || len(types) > mostNames || slices.Contains(types, "") {
		return ""
	}
	return " of type " + formatText(strings.Join(types, ", "))
}

// readSkipped returns the periods that have events to replay. It gives up after a few seconds, because the rest of
// "rheo group info" matters more in an incident. In that case the last period is incomplete.
func readSkipped(ctx context.Context, group *rheo.Group, info *rheo.GroupInfo) (periods []rheo.SkippedPeriod, isComplete bool) {
	if len(info.History.Skipped) == 0 { // the filter has never gained anything
		return nil, true
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	periods, err := group.SkippedPeriods(ctx)
	if err != nil {
		return periods, len(periods) == 0
	}
	return slices.DeleteFunc(periods, func(p rheo.SkippedPeriod) bool { return p.Events == 0 && len(p.Unrecorded) == 0 }), true
}

// printSkipped tells of the events that an earlier filter has skipped and the present one selects.
func (a *app) printSkipped(ctx context.Context, group *rheo.Group, info *rheo.GroupInfo) error {
	periods, isComplete := readSkipped(ctx, group, info)
	var recorded, unrecorded []string
	for i := range periods {
		p := &periods[i]
		switch {
		case !isComplete && i == len(periods)-1:
			recorded = append(recorded, describeTimes(p)+", the filter may have skipped events, which take too long to count here.")
		case p.Events > 0:
			recorded = append(recorded, describePeriod(p))
		}
		if len(p.Unrecorded) > 0 {
			unrecorded = append(unrecorded, a.describeUnrecorded(info, p))
		}
	}
	if len(recorded) > 0 {
		recorded = append(recorded, "The filter selects these events again. Unless you purged them on purpose, replay the latest period:\n  "+
			a.formatCommand("replay", quoteWord(info.Stream), quoteWord(info.Name), "--skipped"))
	}
	lines := slices.Concat(recorded, unrecorded)
	if len(lines) == 0 {
		return nil
	}
	return a.printText("\n%s", strings.Join(lines, "\n"))
}
