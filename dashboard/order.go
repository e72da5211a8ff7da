package dashboard

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/redriveplan"
)

// In an ordered group, a redrive leaves the dead letters that later events have overtaken. Finding them means reading the
// log, so the confirmation only offers the choice, and the response to the redrive reports what was left.

// outOfOrderField is the form field, defined in confirm.html, that has the value "yes" if the user allows any order.
const outOfOrderField = "out-of-order"

// overtakenPage follows a redrive that has left dead letters.
type overtakenPage struct {
	Title, Text      string
	Purpose, Command string // the replay in order
	Button, URL      string // the redrive out of order
	Fields           url.Values
	Back             string
}

func isOrdered(c *rheo.GroupConfig) bool {
	return c.Ordering == rheo.OrderingKey || c.Ordering == rheo.OrderingPartition
}

// findEarliest returns the dead letter to try first in an ordered group, where a later one would overtake the others.
func findEarliest(letters []failure) position {
	return slices.MinFunc(letters, func(a, b failure) int { return cmp.Compare(a.Sequence, b.Sequence) }).position
}

// serveOvertaken responds to a redrive that has left the dead letters in plan.
func (v *view) serveOvertaken(w http.ResponseWriter, r *http.Request, s *selection, result *outcome, plan *redriveplan.Plan) {
	a := actions[redrive]
	left := make([]position, len(plan.Left))
	for i, letter := range plan.Left {
		left[i] = position{letter.Partition, letter.Sequence}
	}
	data := &overtakenPage{
		Title: countOf(len(plan.Left), "dead letter") + " left", Text: plan.Problem + ".",
		Purpose: plan.Purpose, Command: v.Command(plan.Command, plan.Arguments, plan.Flags...),
		Button: "Redrive " + countOf(len(plan.Left), "event") + " out of order", URL: redrive + "?" + s.query().Encode(),
		Fields: newFields(result.group, left), Back: s.returnURL(a),
	}
	if result.done > 0 {
		data.Text = countOf(result.done, a.Thing) + " " + a.Past + ". " + data.Text
	}
	if missed := result.counted - result.done - len(left); missed > 0 {
		data.Text += " Besides these, " + a.describeMissed(missed, result.isCut)
	}
	load := func(*view, context.Context) (any, error) { return data, nil }
	v.status = http.StatusConflict
	v.writePage(w, r, page{name: "overtaken", load: load})
}
