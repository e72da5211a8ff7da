package diagnosis

import (
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
)

// Most advice ends with the group getting its events. While the group or the events' key is paused, following such
// advice would change nothing, so the advice starts by naming the pause.

func (d *diagnosis) findPauses() reasons.Pauses {
	return reasons.FindPauses(d.g, slices.Concat(d.Limits, d.laterLimits), d.Now)
}

// mayMissPauses reports whether keys may be paused or throttled that findPauses doesn't know about.
func (d *diagnosis) mayMissPauses() bool {
	if d.laterLimits != nil {
		return d.moreLaterLimits
	}
	return d.MoreLimits || d.g.HasLimits && d.Limits == nil
}

// adviseRetry completes a finding about failed events with the given keys, which are empty if they are unknown.
func (d *diagnosis) adviseRetry(f *Finding, keys []string) {
	pauses := d.findPauses().OfKeys(keys...)
	hasUnreadFailures := d.MorePending && int64(len(d.listFailed())) < d.failed
	areAllKeysPaused := len(keys) > 0 && len(pauses.Keys) == len(keys) && !hasUnreadFailures
	if pauses.Group != "" || areAllKeysPaused {
		d.adviseResume(f, pauses)
		return
	}
	if hasUnreadFailures { // they can have any key
		pauses = d.findPauses()
	}
	exception := pauses.String()
	if exception == "" && d.mayMissPauses() {
		exception = "Events of a paused or throttled key wait until it is resumed."
	}
	subject := "the consumers"
	if exception != "" {
		subject = "the other events"
	}
	remedy := "Fix the cause, and " + subject + " will recover by themselves. To skip the remaining backoff:"
	if f.Cause == KeyBlocked {
		remedy = "Fix the cause, and " + subject + " will continue in order by themselves. The command below skips the remaining backoff. " + giveUpAdvice
	}
	f.Advice = joinSentences(exception, remedy)
	f.Command = d.command("retry-now")
}

const giveUpAdvice = `Use "rheo give-up --id" only for an event that can never succeed.`

// adviseResume is the advice for failed events that are all held back by the pauses.
func (d *diagnosis) adviseResume(f *Finding, pauses reasons.Pauses) {
	f.Advice = pauses.String() + " Fix the cause in the meantime. A failed event also has to wait out its backoff."
	if f.Cause == KeyBlocked {
		f.Advice += " " + giveUpAdvice
	}
	switch {
	case pauses.Group != "":
		f.Advice += " To resume the group:"
		f.Command = d.command("group resume")
	case len(pauses.Keys) == 1:
		f.Advice += " To resume the key:"
		f.Command = d.commandToResume(pauses.Keys[0].Key)
	default:
		f.Advice += " To resume the first key:"
		f.Command = d.commandToResume(pauses.Keys[0].Key)
	}
}

// isPaused reports whether a pause or a throttle holds back the event, whatever its own delay is.
func (d *diagnosis) isPaused(e *rheo.PendingEvent) bool {
	return !d.findPauses().OfKeys(e.Key).IsEmpty()
}

func listDistinctKeys(events []*rheo.PendingEvent) []string {
	keys := make([]string, len(events))
	for i, e := range events {
		keys[i] = e.Key
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// describeLetterPauses names the pauses that can hold back dead letters after a redrive. That is all of them, because
// dead letters are read without their keys.
func (d *diagnosis) describeLetterPauses() string { return d.findPauses().String() }

// mentionGroupPause adds the group's pause to the findings whose remedy takes effect only after it. The findings about
// failures already name their pauses, and those about speed don't apply to a paused group.
func (d *diagnosis) mentionGroupPause() {
	if d.g.Paused == "" {
		return
	}
	for i := range d.findings {
		f := &d.findings[i]
		switch f.Cause {
		case BeyondEnd, Blocked, HandlersStuck, OldEvent, Released, Throttled, KeyPaused, FilterConflict:
			f.Advice = joinSentences(d.findPauses().OfGroup().String(), f.Advice)
		}
	}
}
