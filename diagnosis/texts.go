package diagnosis

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/wording"
)

func (d *diagnosis) describeWaiting() string {
	if d.work.late == 0 {
		return d.describeUnfinished()
	}
	scheduled := "A scheduled event has been due for " + wording.Duration(d.work.late) + "."
	if d.g.Unfinished == d.g.InFlight {
		return scheduled
	}
	return d.describeUnfinished() + " " + scheduled
}

func (d *diagnosis) describeLastProgress() string {
	switch {
	case !d.hasEvidence || d.lastProgress.IsZero():
		return ""
	case d.areOthersSucceeding():
		return "Other events are still succeeding."
	}
	return "The last known success was " + wording.Duration(d.Now.Sub(d.lastProgress)) + " ago."
}

func (d *diagnosis) describeUnfinished() string {
	waiting := d.g.Unfinished - d.g.InFlight
	if waiting <= 0 {
		return "No events are waiting."
	}
	text := wording.CountVerb(waiting, "event", "is waiting", "are waiting")
	if d.hasFilter() && d.g.NotReached >= max(fewEvents, waiting/10) {
		text += ", including any that the filter will skip"
	}
	if d.age < time.Second {
		return text + "."
	}
	return text + "; the oldest is " + wording.Duration(d.age) + " old."
}

func joinSentences(sentences ...string) string {
	return strings.Join(slices.DeleteFunc(sentences, func(s string) bool { return s == "" }), " ")
}

func (d *diagnosis) command(name string, flag ...string) *Command {
	c := &Command{Name: name, Args: []string{cmp.Or(d.nameAlone, d.g.Stream), d.g.Name}}
	if len(flag) == 2 {
		c.Flag = flag[0]
		c.Value = flag[1]
	}
	return c
}

func (d *diagnosis) formatTime(t time.Time) string {
	if d.FormatTime != nil {
		return d.FormatTime(t)
	}
	return t.UTC().Format("2006-01-02 15:04:05Z")
}
